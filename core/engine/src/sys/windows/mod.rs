//! The services of Windows.

pub(crate) mod boot;
pub(crate) mod directory;
pub(crate) mod exit;
pub(crate) mod home;
pub(crate) mod sigpipe;
