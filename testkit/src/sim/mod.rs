//! A deterministic simulator. It runs the production client against a simulated Redis server that
//! executes the real Lua scripts, in virtual time and under injected faults.
//!
//! One run is called a *schedule* and is determined by its seed. Times are nanoseconds of *global
//! time* since the start of the schedule, unless they are described as *local* (on a node's
//! drifting clock) or their name ends in a unit.

mod checker;
mod clock;
mod coverage;
mod fault;
mod mix;
mod net;
#[cfg(feature = "records")]
pub mod records;
pub mod redis;
mod schedule;
mod scheduler;
#[cfg(test)]
mod slow;
mod sweep;
mod workload;

pub use sweep::{SeedSweep, SweepSummary, replay};

const MS: u64 = 1_000_000;
const SECOND: u64 = 1000 * MS;
