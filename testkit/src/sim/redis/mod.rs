//! An in-memory Redis server whose clock the simulator controls.
//!
//! The differential tests in `testkit/tests/sim_redis` compare its replies with those of a real
//! server.

mod commands;
mod db;
mod engine;
mod lua;
mod number;
mod reply;
mod server;
mod value;

pub use db::{Db, Entry};
pub use engine::{Command, Engine, Handler, WriteRejection};
pub use lua::sha1hex;
pub use reply::{Reply, take_request};
pub use server::{Output, Server};
pub use value::{Hash, Sorted, Value};
