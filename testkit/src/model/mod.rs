//! Model-based testing of stores with random histories.
//!
//! A history is a list of [`Op`]s, which include clock changes. [`run_history`] applies it to a
//! [`SystemUnderTest`]: either the lock state machine alone or a complete store. After each
//! operation, [`Spec`] checks the response and the visible state against a reference model.

mod generator;
mod op;
mod reference;
mod rules_sut;
mod spec;
mod store_sut;
mod sut;

pub use generator::{HistoryStrategy, histories};
pub use op::{AcquireOp, ModeMix, Op};
pub use rules_sut::RulesSut;
pub use spec::Spec;
pub use store_sut::StoreSut;
pub use sut::{HolderSnapshot, LockSnapshot, Outcome, SystemUnderTest, attempt_of, run_history};
