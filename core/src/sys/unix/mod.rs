//! The services of Linux and macOS.

pub(crate) mod fork;
#[cfg(feature = "sqlite")]
pub(crate) mod home_dir;
pub(super) mod native;
