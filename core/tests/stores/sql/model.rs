//! Random histories against the specification. They cover the shortcuts, which copy its transitions.

use std::time::Duration;

use leasehold_testkit::contract::SqlHarness;
use leasehold_testkit::model::{
    ModeMix, Op, RulesSut, StoreSut, SystemUnderTest, histories, run_history,
};
use leasehold_testkit::server::SqlServer;
use leasehold_testkit::{cases, property, scaled};

use super::Case;

pub(super) const CASES: &[Case] =
    cases![two_clients_satisfy_the_specification, one_client_satisfies_the_specification];

/// A database has one clock, which counts microseconds.
fn for_a_database(mut op: Op) -> Option<Op> {
    match &mut op {
        Op::StepWallClock(_) => return None,
        Op::Advance(duration) => *duration = Duration::from_micros(duration.as_micros() as u64),
        _ => {}
    }
    Some(op)
}

fn for_each_history(check: impl Fn(Vec<Op>) -> Result<(), String>) {
    for mix in [ModeMix::Exclusive, ModeMix::ReadWrite, ModeMix::Permits, ModeMix::All] {
        property(scaled(4, 250) as u32, &histories(mix, 30..80), |history: &Vec<Op>| {
            check(history.iter().cloned().filter_map(for_a_database).collect())
        });
    }
}

/// The specification does not know which client sends a request, so no hand-off is direct.
fn two_clients_satisfy_the_specification(server: &SqlServer) {
    for_each_history(|mut history| {
        for op in &mut history {
            if let Op::Acquire(requests, _) = op {
                let waits = requests.iter_mut().flat_map(|request| &mut request.wait);
                waits.for_each(|wait| wait.direct_handoff = false);
            }
        }
        let harness = SqlHarness::new(server);
        let mut store = StoreSut::new(&harness, RulesSut::default().timestamp());
        run_history(&mut store, &history).map(drop)
    });
}

fn one_client_satisfies_the_specification(server: &SqlServer) {
    for_each_history(|history| {
        let harness = SqlHarness::new(server);
        let store = StoreSut::new(&harness, RulesSut::default().timestamp());
        run_history(&mut store.with_one_client(), &history).map(drop)
    });
}
