//! The services of Windows.

pub(crate) mod datagram;
pub(crate) mod file;
pub(crate) mod lock_file;
pub(crate) mod volume;
