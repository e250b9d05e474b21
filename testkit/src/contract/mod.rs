//! The contract of a store.
//!
//! Every store must pass [`UNIVERSAL_CASES`]. A queue backend must also pass the cases of the queue
//! protocol: implement [`Rig`] for it and pass it to [`trials`].

mod case;
mod cases;
mod inbox;
mod rig;
mod rigs;
mod scene;
mod trials;
mod universal;

pub use case::Case;
pub use cases::{all, of_a_bare_lock};
pub use inbox::Inbox;
pub use rig::{Rig, Seat};
pub use rigs::{
    MINIMAL_ACL, MemoryRig, RedisRig, SimRedisRig, SqliteRig, Way, dialect_acl, sim_redis,
};
pub use scene::{ALIVE, CLAIM, GRACE, HEARTBEAT, Scene, TTL};
pub use trials::{Make, passed, required, trials};
pub use universal::{UNIVERSAL_CASES, UniversalCase};
