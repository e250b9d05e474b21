//! `run --min-hold`: the lock outlives a short program.

use std::time::Duration;

use leasehold::sys::{BootClock, Clock};

use crate::support::Place;

#[test]
fn a_short_job_started_three_times_runs_once() {
    let place = Place::new();
    let runs = [(); 3].map(|()| place.under("x", &["--min-hold", "1h"], "echo ran").finish());
    let outcomes = runs.each_ref().map(|ended| (ended.code(), ended.text()));
    assert_eq!(outcomes, [(Some(0), "ran"), (Some(75), ""), (Some(75), "")], "{runs:?}");
    // The default ttl of 30 s was raised to an hour.
    let lock = place.show("x");
    assert!(lock["holders"][0]["store_ttl_ms"].as_u64().unwrap() > 3_000_000, "{lock}");
}

#[test]
fn the_lock_is_free_after_min_hold() {
    let place = Place::new();
    let start = BootClock.now();
    let first = place.under("x", &["--min-hold", "2s", "--ttl", "1h"], "true").finish();
    assert_eq!(first.code(), Some(0), "{first:?}");
    // An explicit wait overrides the implied `--wait 0`.
    let next = place.under("x", &["--min-hold", "10ms", "--wait", "1m"], "echo ran").finish();
    assert_eq!((next.code(), next.text()), (Some(0), "ran"), "{next:?}");
    assert!(BootClock.now().since(start) >= Duration::from_secs(2));
}

#[test]
fn a_program_that_fails_keeps_the_lock() {
    let place = Place::new();
    assert_eq!(place.under("x", &["--min-hold", "1h"], "exit 3").finish().code(), Some(3));
    assert!(!place.free("x"));
}

#[test]
fn a_program_that_cannot_be_started_releases_the_lock() {
    let place = Place::new();
    let ended = place.run(["run", "x", "--min-hold", "1h", "--", "/no/such/program"]);
    assert_eq!(ended.code(), Some(127), "{ended:?}");
    assert!(place.free("x"));
}
