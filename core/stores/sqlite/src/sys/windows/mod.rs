//! The services of Windows.

pub(crate) mod connection;
pub(crate) mod datagram;
pub(crate) mod file;
pub(crate) mod lock_file;
pub(crate) mod owner;
pub(crate) mod volume;
