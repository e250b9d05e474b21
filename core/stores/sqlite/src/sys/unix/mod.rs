//! The services of Linux, Android, macOS and iOS.

pub(crate) mod connection;
pub(crate) mod datagram;
pub(crate) mod file;
pub(crate) mod lock_file;
pub(crate) mod owner;
pub(crate) mod volume;
