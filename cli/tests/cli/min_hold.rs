//! `run --min-hold`: the lock outlives a short program.

use std::time::Duration;

use leasehold::raw::{BootClock, Clock};

use crate::support::Fixture;

#[test]
fn a_short_job_started_three_times_runs_once() {
    let fixture = Fixture::new();
    let runs =
        [(); 3].map(|()| fixture.start_locked("x", &["--min-hold", "1h"], "echo ran").finish());
    let outcomes = runs.each_ref().map(|output| (output.code(), output.stdout_text()));
    assert_eq!(outcomes, [(Some(0), "ran"), (Some(75), ""), (Some(75), "")], "{runs:?}");
    // The default ttl of 30 s was raised to an hour.
    let lock = fixture.show("x");
    assert!(lock["holders"][0]["store_ttl_ms"].as_u64().unwrap() > 3_000_000, "{lock}");
}

#[test]
fn the_lock_is_free_after_min_hold() {
    let fixture = Fixture::new();
    let start = BootClock.now();
    let first = fixture.start_locked("x", &["--min-hold", "2s", "--ttl", "1h"], "true").finish();
    assert_eq!(first.code(), Some(0), "{first:?}");
    // An explicit wait overrides the implied `--wait 0`.
    let next =
        fixture.start_locked("x", &["--min-hold", "10ms", "--wait", "1m"], "echo ran").finish();
    assert_eq!((next.code(), next.stdout_text()), (Some(0), "ran"), "{next:?}");
    assert!(BootClock.now().since(start) >= Duration::from_secs(2));
}

#[test]
fn a_program_that_fails_keeps_the_lock() {
    let fixture = Fixture::new();
    assert_eq!(fixture.start_locked("x", &["--min-hold", "1h"], "exit 3").finish().code(), Some(3));
    assert!(!fixture.is_free("x"));
}

#[test]
fn a_program_that_cannot_be_started_releases_the_lock() {
    let fixture = Fixture::new();
    let output = fixture.run(["run", "x", "--min-hold", "1h", "--", "/no/such/program"]);
    assert_eq!(output.code(), Some(127), "{output:?}");
    assert!(fixture.is_free("x"));
}
