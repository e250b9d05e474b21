//! The stores that are not yet crates of their own.

#[cfg(feature = "zookeeper")]
pub(crate) mod zookeeper;
