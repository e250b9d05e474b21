//! Process control for running a command under a lock.
//!
//! The command must not keep running after the process that renews its lease has been killed.

#![allow(unsafe_code)]

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;
