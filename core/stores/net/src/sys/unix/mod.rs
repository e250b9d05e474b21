//! The services of Linux, Android, macOS and iOS.

pub(crate) mod certificates;
pub mod socket;
