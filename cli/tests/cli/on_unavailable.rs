//! `run --on-unavailable`.

use rustix::fs::{FlockOperation, flock};

use crate::support::Fixture;

#[test]
fn fail_ends_an_unlimited_wait_when_the_store_stops_responding() {
    let fixture = Fixture::new();
    let _holder = fixture.client().lock("x").acquire_blocking().unwrap();
    let waiter = fixture.start_locked("x", &["--on-unavailable", "fail"], "echo ran");
    fixture.wait_for_waiters("x", 1);
    let writer_lock = std::fs::File::open(fixture.path("locks.db-flock")).unwrap();
    flock(&writer_lock, FlockOperation::LockExclusive).unwrap();
    let output = waiter.finish();
    assert_eq!((output.code(), output.stdout_text()), (Some(69), ""), "{output:?}");
}
