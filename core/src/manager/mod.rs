//! Configuration-driven locks. One configuration maps each lock name to a store, a lock type and
//! options.

mod config;
mod health;
mod lock_config;
#[allow(clippy::module_inception, reason = "one type per file")]
mod manager;
mod metrics_config;
mod operations_config;
mod parse;
mod retry_config;
mod sharding;
mod variables;

pub use config::{Config, Permissions, StoreConfig};
pub use health::StoreHealth;
pub use lock_config::{LockConfig, LockType};
pub use manager::{Manager, RevokeResult, StoreLockInfo};
pub use metrics_config::MetricsConfig;
pub use operations_config::{OperationsConfig, Policy};
pub use retry_config::RetryConfig;

pub use leasehold_engine::internal::LockUsage;
