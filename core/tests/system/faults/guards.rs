//! The guard of a Redis resource, in a real server.

use std::time::Duration;

use leasehold::block_on;
use leasehold::fencing::redis::{SCRIPT, STALE};
use leasehold_testkit::server::Reply;

use super::scene::{Scene, Test, test};

pub(super) const TESTS: &[Test] = &[
    test("refuse_what_comes_after_its_time", late),
    test("take_no_fence_that_no_lock_has", bounds),
];

fn late(scene: &Scene<'_>) {
    let guarded = |fence: u64, command: &[&str]| {
        let fence = fence.to_string();
        let call = ["EVAL", SCRIPT, "2", "{stock}:fence", "{stock}:left", &fence];
        scene.server.admin(&[&call[..], command].concat())
    };
    let sell = |fence: u64| guarded(fence, &["DECRBY", "{stock}:left", "3"]);
    let lock = || scene.client.lock("stock");
    let first = lock().ttl(Duration::from_millis(100)).auto_renew(false).acquire_blocking();
    let first = first.expect("free");
    assert_eq!(
        guarded(first.fencing_token(), &["SET", "{stock}:left", "10"]),
        Reply::Status("OK".to_owned())
    );
    assert_eq!(sell(first.fencing_token()), Reply::Integer(7));
    let second = lock().acquire_blocking().expect("its lease has ended");
    assert_eq!(sell(second.fencing_token()), Reply::Integer(4));
    let refused = sell(first.fencing_token());
    assert!(matches!(&refused, Reply::Error(text) if text.starts_with(STALE)), "{refused:?}");
    assert_eq!(scene.server.admin(&["GET", "{stock}:left"]).text(), "4");
    assert_eq!(sell(second.fencing_token()), Reply::Integer(1), "the holder goes on");
    // A command that fails is the script's failure, and its fence counts.
    let wrong = guarded(second.fencing_token() + 1, &["LPUSH", "{stock}:left", "x"]);
    assert!(matches!(&wrong, Reply::Error(text) if text.contains("WRONGTYPE")), "{wrong:?}");
    for bare in [guarded(second.fencing_token() + 2, &[]), sell(0)] {
        assert!(matches!(bare, Reply::Error(_)), "{bare:?}");
    }
    block_on(second.release());
}

/// One that was stored would shut all out for ever, or let all in.
fn bounds(scene: &Scene<'_>) {
    let set = |fence: &str| {
        let call = ["EVAL", SCRIPT, "2", "{stock}:fence", "{stock}:left", fence];
        scene.server.admin(&[&call[..], &["SET", "{stock}:left", "1"]].concat())
    };
    for wrong in
        ["", "x", "0", "-1", "nan", "inf", "-inf", "9007199254740992", "18446744073709551615"]
    {
        let refused = set(wrong);
        let said = matches!(&refused, Reply::Error(text) if text.contains("token from 1 to"));
        assert!(said, "{wrong:?}: {refused:?}");
    }
    let left = scene.server.admin(&["EXISTS", "{stock}:fence", "{stock}:left"]);
    assert_eq!(left, Reply::Integer(0));
    for fence in ["1", "9007199254740991"] {
        assert_eq!(set(fence), Reply::Status("OK".to_owned()));
    }
}
