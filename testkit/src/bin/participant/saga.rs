//! `participant URL saga ID STOP FAIL LOG` runs the saga `order`, with the steps `a`, `b` and `c`.
//!
//! Each task appends `STEP KEY` to the file LOG, where STEP is `a` for an action and `-a` for a
//! compensation. The action of step FAIL fails. The process prints `stopped` and hangs when it
//! reaches STOP, which is `during:STEP` or `after:STEP`.

use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use leasehold::recipes::{SagaFailure, SagaStep};
use leasehold::{Client, block_on};

use super::{RunResult, lines};

pub(crate) fn run(client: &Client, id: &str, stop: &str, fail: &str, log: &str) -> RunResult {
    let steps = ["a", "b", "c"].map(|name| SagaStep::new(name).locks([format!("{id}:{name}")]));
    let saga = client.saga("order", steps).ttl(Duration::from_secs(5));
    let mut log = OpenOptions::new().create(true).append(true).open(log)?;
    let stop_at = |point: String| {
        if point == stop {
            println!("stopped");
            lines().for_each(drop);
        }
    };
    let run = block_on(saga.start(id, Some(id.as_bytes())))?;
    while let Some(task) = block_on(run.next())? {
        let label = format!("{}{}", if task.is_compensation() { "-" } else { "" }, task.step());
        writeln!(log, "{label} {}", task.idempotency_key())?;
        stop_at(format!("during:{label}"));
        let outcome = if label == fail {
            Err(SagaFailure::permanent("declined"))
        } else {
            Ok(Some(label.clone().into_bytes()))
        };
        block_on(task.report(outcome))?;
        stop_at(format!("after:{label}"));
    }
    Ok(())
}
