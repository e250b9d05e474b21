//! Locks by name: one configuration says for each name which store it lives in, which kind of lock it
//! is, and with which settings it is taken.

mod config;
mod health;
mod lock_config;
#[allow(clippy::module_inception, reason = "one type per file")]
mod manager;
mod parse;

pub use config::{Config, Permissions, StoreConfig};
pub use health::StoreHealth;
pub use lock_config::{LockConfig, LockType};
pub use manager::{Manager, RevokeResult, StoreLockInfo};

pub use crate::lease::LockUsage;
