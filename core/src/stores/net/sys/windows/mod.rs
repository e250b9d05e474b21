//! The services of Windows.

pub(crate) mod certificates;
pub(crate) mod socket;
