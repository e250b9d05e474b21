//! The fencing script that protects a Redis resource, on a real server.

use std::time::Duration;

use leasehold::block_on;
use leasehold::fencing::redis::{SCRIPT, STALE};
use leasehold_testkit::server::Reply;

use super::fixture::{Fixture, Test, test};

pub(super) const TESTS: &[Test] = &[
    test("stale_token_is_rejected", stale_token_is_rejected),
    test("invalid_token_is_rejected", invalid_token_is_rejected),
];

fn stale_token_is_rejected(fixture: &Fixture<'_>) {
    let fenced = |token: u64, command: &[&str]| {
        let token = token.to_string();
        let call = ["EVAL", SCRIPT, "2", "{stock}:fence", "{stock}:left", &token];
        fixture.server.admin(&[&call[..], command].concat())
    };
    let sell = |token: u64| fenced(token, &["DECRBY", "{stock}:left", "3"]);
    let lock = || fixture.client.lock("stock");
    let first = lock().ttl(Duration::from_millis(100)).renew(false).acquire_blocking();
    let first = first.expect("acquire");
    assert_eq!(
        fenced(first.fencing_token().unwrap(), &["SET", "{stock}:left", "10"]),
        Reply::Status("OK".to_owned())
    );
    assert_eq!(sell(first.fencing_token().unwrap()), Reply::Integer(7));
    let second = lock().acquire_blocking().expect("the first lease expires");
    assert_eq!(sell(second.fencing_token().unwrap()), Reply::Integer(4));
    let reply = sell(first.fencing_token().unwrap());
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(STALE)), "{reply:?}");
    assert_eq!(fixture.server.admin(&["GET", "{stock}:left"]).text(), "4");
    assert_eq!(
        sell(second.fencing_token().unwrap()),
        Reply::Integer(1),
        "the current holder can still write"
    );
    // If the command fails, the script fails too, but the token is still recorded.
    let wrong_type = fenced(second.fencing_token().unwrap() + 1, &["LPUSH", "{stock}:left", "x"]);
    assert!(
        matches!(&wrong_type, Reply::Error(text) if text.contains("WRONGTYPE")),
        "{wrong_type:?}"
    );
    for invalid in [fenced(second.fencing_token().unwrap() + 2, &[]), sell(0)] {
        assert!(matches!(invalid, Reply::Error(_)), "{invalid:?}");
    }
    block_on(second.release());
}

/// If an invalid token were stored, it would reject or accept every later write.
fn invalid_token_is_rejected(fixture: &Fixture<'_>) {
    let set = |token: &str| {
        let call = ["EVAL", SCRIPT, "2", "{stock}:fence", "{stock}:left", token];
        fixture.server.admin(&[&call[..], &["SET", "{stock}:left", "1"]].concat())
    };
    for invalid in
        ["", "x", "0", "-1", "nan", "inf", "-inf", "9007199254740992", "18446744073709551615"]
    {
        let reply = set(invalid);
        let is_rejected = matches!(&reply, Reply::Error(text) if text.contains("token from 1 to"));
        assert!(is_rejected, "{invalid:?}: {reply:?}");
    }
    let existing = fixture.server.admin(&["EXISTS", "{stock}:fence", "{stock}:left"]);
    assert_eq!(existing, Reply::Integer(0));
    for token in ["1", "9007199254740991"] {
        assert_eq!(set(token), Reply::Status("OK".to_owned()));
    }
}
