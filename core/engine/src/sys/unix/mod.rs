//! The services of Linux, Android, macOS and iOS.

pub(crate) mod boot;
pub mod fork;
pub(crate) mod home;
