//! Records lock operations for the linearizability checker in `testkit/porcupine`.

mod recorder;

pub use recorder::{History, LeaseRecorder};
