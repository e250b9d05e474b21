//! The services of Windows.

pub(crate) mod certificates;
pub mod socket;
