//! The services of Linux, Android, macOS and iOS.

pub(crate) mod boot;
pub(crate) mod exit;
pub mod fork;
pub(crate) mod home;
pub(crate) mod sigpipe;
