//! The services of Linux, Android, macOS and iOS.

pub(crate) mod boot;
pub(crate) mod directory;
pub(crate) mod exit;
pub mod fork;
pub(crate) mod home;
pub mod ownership;
pub(crate) mod sigpipe;
