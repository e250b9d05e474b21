//! The services of Linux, Android, macOS and iOS.

pub(crate) mod boot;
#[cfg(feature = "net")]
pub(crate) mod certificates;
#[cfg(feature = "sqlite")]
pub(crate) mod datagram;
#[cfg_attr(not(all(feature = "sqlite", feature = "postgres")), allow(dead_code))]
pub(crate) mod file;
pub(crate) mod fork;
#[cfg(feature = "sqlite")]
pub(crate) mod home;
#[cfg(feature = "sqlite")]
pub(crate) mod lock_file;
#[cfg(feature = "net")]
#[cfg_attr(not(any(feature = "redis", feature = "postgres")), allow(dead_code))]
pub(crate) mod socket;
#[cfg(feature = "sqlite")]
pub(crate) mod volume;
