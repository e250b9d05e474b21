//! A TCP proxy that injects network faults between a client and a real server. It can hold, delay,
//! discard or cut the traffic in either direction.
//!
//! The proxy does not parse any protocol. Tests select connections and moments by byte patterns.
//! One thread owns all connections, so a change applies to all bytes read after the call returns.

mod connection;
mod control;
mod engine;
mod fault;
mod pipe;
mod rules;
mod stats;

pub use control::Proxy;
pub use fault::{Action, Direction, Fault, Selector};
pub use stats::{ByteCounts, ConnectionStats, Stats};
