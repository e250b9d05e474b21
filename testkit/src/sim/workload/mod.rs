//! The simulated applications that use the locks.

mod cluster;
mod cohort;
mod lock_op;
mod plan;
mod worker;

pub(crate) use cluster::Cluster;
