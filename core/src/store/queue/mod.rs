//! The queue protocol, which memory, SQLite and Redis share.

pub mod rules;
