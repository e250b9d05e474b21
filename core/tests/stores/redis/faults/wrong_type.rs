//! A lock's keys are missing, have the wrong type, or hold data that leasehold did not write.

use std::time::Duration;

use leasehold::{
    ErrorKind, ForceReleaseOptions, ForceReleaseResult, Lease, LostReason, ReleaseStatus, block_on,
};
use leasehold_testkit::server::Reply;

use super::fixture::{Fixture, LONG_TTL, SHORT_TTL, Test, connect, now, test};

pub(super) const TESTS: &[Test] = &[
    test("corrupt_state_fails_only_its_own_lock", corrupt_state_fails_only_its_own_lock),
    test("missing_state_does_not_free_read_lock", missing_state_does_not_free_read_lock),
    test("shortened_state_ends_no_lease", shortened_state_ends_no_lease),
    test("token_exhaustion_rolls_back_multi_lock", token_exhaustion_rolls_back_multi_lock),
    test("release_of_replaced_key_reports_loss", release_of_replaced_key_reports_loss),
    test("state_outlives_lease_after_key_deletion", state_outlives_lease_after_key_deletion),
    test("corrupt_state_does_not_fail_other_renewals", corrupt_state_does_not_fail_other_renewals),
    test("force_release_keeps_application_data", force_release_keeps_application_data),
    test("force_release_of_foreign_key_needs_option", force_release_of_foreign_key_needs_option),
    test("key_with_application_data_fails_at_once", key_with_application_data_fails_at_once),
    test("errors_about_a_string_suggest_a_prefix", errors_about_a_string_suggest_a_prefix),
    test("internal_keys_cannot_be_locked", internal_keys_cannot_be_locked),
    test(
        "queue_expires_after_foreign_lock_replaces_readers",
        queue_expires_after_foreign_lock_replaces_readers,
    ),
];

/// A foreign lock replaces a read lock. The queue that a waiter then creates must have an expiry.
/// The foreign lock has no fencing token, so a force release must not report the previous lease's
/// token.
fn queue_expires_after_foreign_lock_replaces_readers(fixture: &Fixture<'_>) {
    let reader =
        fixture.client.rwlock("read").read().ttl(LONG_TTL).acquire_blocking().expect("acquire");
    fixture.server.admin(&["DEL", "read"]);
    fixture.set_foreign_lock("read");
    std::thread::scope(|scope| {
        let waiter =
            scope.spawn(|| fixture.other.rwlock("read").read().ttl(LONG_TTL).acquire_blocking());
        fixture.wait_for_waiters("read", 1);
        let queue = fixture.keys("read").queue;
        let remaining_ms = fixture.server.admin(&["PTTL", &queue]).integer();
        assert!(remaining_ms > 0, "the queue has no expiry");
        let options = ForceReleaseOptions::because("stuck").foreign(true);
        let result =
            block_on(fixture.client.force_release("read", &options)).expect("request succeeds");
        assert!(
            matches!(result, ForceReleaseResult::Released { fencing_token: None, .. }),
            "{result:?}"
        );
        drop(waiter.join().expect("join").expect("acquire"));
    });
    assert!(matches!(block_on(reader.release()), ReleaseStatus::Lost(_)));
}

/// Only a string, or a hash of Redisson's, can be another library's lock.
fn key_with_application_data_fails_at_once(fixture: &Fixture<'_>) {
    let keys: [(&[&str], bool, bool); 7] = [
        (&["HSET", "user", "name", "Ada"], false, true),
        (&["HSET", "session", "name", "Ada"], true, true),
        (&["HSET", "cart", "a:1", "1", "b:1", "1"], true, true),
        (&["LPUSH", "list", "item"], true, true),
        (&["ZADD", "scores", "1", "Ada"], false, true),
        (&["HSET", "redisson", "client:17", "1"], true, false),
        (&["HSET", "redisson-readers", "mode", "read", "client:17", "1"], true, false),
    ];
    for (command, expires, is_data) in keys {
        let name = command[1];
        fixture.server.admin(command);
        if expires {
            fixture.server.admin(&["EXPIRE", name, "600"]);
        }
        for dialect in ["plain", "redisson"] {
            let client = connect(&format!("{}?dialect={dialect}", fixture.server.url()));
            if !is_data {
                assert!(block_on(client.lock(name).try_acquire()).expect(name).is_err());
                continue;
            }
            let locks = client.multi_lock([client.lock("free"), client.lock(name)]);
            for result in
                [client.lock(name).acquire_blocking().err(), locks.acquire_blocking().err()]
            {
                let error = result.expect(name);
                assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
                assert!(error.message().contains(name) && error.message().contains("?prefix="));
            }
        }
        assert_eq!(fixture.server.admin(&["EXISTS", name, "free"]), Reply::Integer(1));
    }
}

fn errors_about_a_string_suggest_a_prefix(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("price").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    fixture.server.admin(&["SET", "price", "42"]);
    let lost = block_on(lease.extend(LONG_TTL)).expect_err("the key was overwritten");
    assert_eq!(lost.lost_reason(), Some(LostReason::Overwritten));
    assert!(lost.message().contains("?prefix="), "{lost}");
    // The message omits the holder if the server takes more than 50 ms.
    crate::common::eventually("the timeout names the fix", || {
        let busy = fixture.other.lock("price").wait(Duration::ZERO).acquire_blocking();
        busy.expect_err("the key looks like a lock").message().contains("?prefix=")
    });
}

/// Replaces the lock's state hash with a list.
fn corrupt_state(fixture: &Fixture<'_>, name: &str) {
    let state = fixture.keys(name).state;
    fixture.server.admin(&["DEL", &state]);
    assert_eq!(fixture.server.admin(&["LPUSH", &state, "data"]), Reply::Integer(1));
}

/// A hash at the lock's key looks like a lock that is held forever, so an operator may try to
/// force-release it.
fn force_release_keeps_application_data(fixture: &Fixture<'_>) {
    fixture.server.admin(&["HSET", "invoice", "total", "42"]);
    let options = ForceReleaseOptions::because("stuck");
    let error = block_on(fixture.client.force_release("invoice", &options))
        .expect_err("the key is not a lock");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    assert!(error.message().contains("does not hold a lock of this dialect"), "{error}");
    assert_eq!(fixture.server.admin(&["HLEN", "invoice"]), Reply::Integer(1));
}

/// Another library's lock and an application's string look the same.
fn force_release_of_foreign_key_needs_option(fixture: &Fixture<'_>) {
    let dual = "?prefix=new:&dual=plain";
    for (query, name) in [("", "plain"), ("", "once-shared"), (dual, "dual")] {
        let client = connect(&(fixture.server.url() + query));
        if name == "once-shared" {
            let reader = client.rwlock(name).read().acquire_blocking().expect("acquire");
            fixture.server.admin(&["DEL", name]);
            drop(reader);
        }
        fixture.server.admin(&["SET", name, "data"]);
        let error = block_on(client.force_release(name, &ForceReleaseOptions::because("stuck")))
            .expect_err(name);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        assert!(error.message().contains("`foreign`"), "{error}");
        assert_eq!(fixture.server.admin(&["GET", name]).text(), "data");
        let confirmed = ForceReleaseOptions::because("stuck").foreign(true);
        block_on(client.force_release(name, &confirmed)).expect(name);
        assert_eq!(fixture.server.admin(&["EXISTS", name]), Reply::Integer(0), "{name}");
    }
}

/// A name cannot start with the reserved `leasehold:`, but a prefix and a name together could.
fn internal_keys_cannot_be_locked(fixture: &Fixture<'_>) {
    let state = fixture.keys("victim").state;
    for split in [0, 5, 10] {
        let (prefix, name) = state.split_at(split);
        let url = format!("{}?prefix={prefix}", fixture.server.url());
        let error = connect(&url).lock(name).acquire_blocking().expect_err(name);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    }
}

/// Leases that are due at the same time are renewed in one batch.
fn corrupt_state_does_not_fail_other_renewals(fixture: &Fixture<'_>) {
    let acquire = |label: &str, count: u32| -> Vec<Lease> {
        let lock = |index| fixture.client.lock(format!("{label} {index}")).ttl(SHORT_TTL);
        (0..count).map(|index| lock(index).acquire_blocking().expect("acquire")).collect()
    };
    // The healthy leases are acquired first, so without renewal they would expire first.
    let (healthy, corrupted) = (acquire("healthy", 40), acquire("corrupted", 5));
    for lease in &corrupted {
        corrupt_state(fixture, lease.name().as_str());
    }
    for lease in &corrupted {
        assert_eq!(block_on(lease.lost()), LostReason::StoreUnreachable);
    }
    assert_eq!(healthy.iter().filter(|lease| lease.is_held()).count(), healthy.len());
}

/// The lock's key is replaced by a hash. The release reports the loss immediately.
fn release_of_replaced_key_reports_loss(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("replaced").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    fixture.server.admin(&["DEL", "replaced"]);
    fixture.server.admin(&["HSET", "replaced", "foreign-owner", "1"]);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Lost(LostReason::Overwritten));
    assert_eq!(fixture.server.admin(&["HLEN", "replaced"]), Reply::Integer(1));
}

/// A release that finds the key missing records the end of the lease in the state. The state must
/// still outlive the next, much longer lease.
fn state_outlives_lease_after_key_deletion(fixture: &Fixture<'_>) {
    const TWO_HOURS: Duration = Duration::from_secs(7200);
    let lease = fixture.client.lock("long").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    fixture.server.admin(&["DEL", "long"]);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Lost(LostReason::Expired));
    let lease = fixture.client.lock("long").ttl(TWO_HOURS).acquire_blocking().expect("acquire");
    let state = fixture.keys("long").state;
    let remaining_ms = fixture.server.admin(&["PTTL", &state]).integer();
    assert!(remaining_ms > 7_200_000, "the state expires in {remaining_ms} ms");
    block_on(lease.release());
}

/// A lock's clock is read from its state's ttl, which a tool that caps ttls may have changed.
fn shortened_state_ends_no_lease(fixture: &Fixture<'_>) {
    let locks = [fixture.client.lock("written"), fixture.client.rwlock("read").read()];
    for lock in locks {
        let lease = lock.ttl(LONG_TTL).acquire_blocking().expect("acquire");
        let name = lease.name().as_str();
        let state = fixture.keys(name).state;
        // The first try converts a thin lock to the full form.
        for _ in 0..2 {
            fixture.server.admin(&["PEXPIRE", &state, "30000"]);
            assert!(block_on(fixture.other.lock(name).try_acquire()).expect("a response").is_err());
            assert!(fixture.server.admin(&["PTTL", &state]).integer() > 60_000);
        }
        block_on(lease.extend(LONG_TTL)).expect("still held");
    }
}

/// The last lock has no fencing tokens left, which the script finds after granting the others.
fn token_exhaustion_rolls_back_multi_lock(fixture: &Fixture<'_>) {
    let lock = |name: &str| fixture.client.lock(name).ttl(LONG_TTL);
    block_on(lock("zero").acquire_blocking().expect("acquire").release());
    fixture.server.admin(&["SET", &fixture.keys("zero").last_token, "9007199254740991"]);
    // Test with identical and with different client info.
    for note in ["", "other"] {
        let locks = [lock("first").note(note), lock("zero")];
        let error = block_on(fixture.client.multi_lock(locks).acquire())
            .expect_err("fencing tokens are exhausted");
        assert!(error.message().contains("2^53"), "{error}");
        fixture.wait_until_free("first");
    }
}

/// The server loses its record of two readers. The lock must stay held until the last one's lease
/// ends.
fn missing_state_does_not_free_read_lock(fixture: &Fixture<'_>) {
    let read =
        |ttl| fixture.client.rwlock("shared").read().ttl(ttl).renew(false).acquire_blocking();
    let (short, long) =
        (read(SHORT_TTL).expect("acquire"), read(LONG_TTL).expect("readers share the lock"));
    let state = fixture.keys("shared").state;
    assert_eq!(fixture.server.admin(&["DEL", &state]), Reply::Integer(1));
    let (ttl, start) = (SHORT_TTL + SHORT_TTL / 10 + Duration::from_millis(600), now());
    block_on(short.lost());
    while now().since(start) < ttl {
        let write_lock = fixture.other.rwlock("shared").write();
        assert!(
            block_on(write_lock.try_acquire()).expect("request succeeds").is_err(),
            "a writer was granted while a reader holds the lock"
        );
        assert!(long.is_held());
    }
}

/// A lock whose state is a list cannot be acquired, alone or in a multi-lock. Grants that the
/// script made before it failed are rolled back.
fn corrupt_state_fails_only_its_own_lock(fixture: &Fixture<'_>) {
    let lock = |name: &str| fixture.client.lock(name).ttl(LONG_TTL);
    corrupt_state(fixture, "wrong-type");

    let locks = ["first", "wrong-type", "last"].map(lock);
    let error = block_on(fixture.client.multi_lock(locks).acquire())
        .expect_err("one lock's state is corrupt");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    let error = lock("wrong-type").acquire_blocking().expect_err("the state is corrupt");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    let results = block_on(
        fixture.client.multi_lock(["first", "wrong-type", "last"].map(lock)).try_acquire_each(),
    );
    let mut results = results.expect("try_acquire_each");
    assert!(
        results.remove(2).expect("a healthy lock").is_some()
            && results.remove(0).expect("a healthy lock").is_some()
    );
    assert_eq!(results.remove(0).expect_err("the state is corrupt").kind(), ErrorKind::StoreFailed);
    fixture.wait_until_free("first");
    fixture.wait_until_free("last");

    // The heartbeats of all waiters are sent in one batch.
    let held = block_on(fixture.other.lock("first").acquire()).expect("acquire");
    let other = block_on(fixture.other.lock("corrupted").acquire()).expect("acquire");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| lock("first").acquire_blocking().map(drop));
        let failing_waiter = scope.spawn(|| lock("corrupted").acquire_blocking().map(drop));
        for name in ["first", "corrupted"] {
            fixture.wait_for_waiters(name, 1);
        }
        corrupt_state(fixture, "corrupted");
        let error = failing_waiter.join().expect("join").expect_err("the state is corrupt");
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
        block_on(held.release());
        waiter.join().expect("join").expect("the healthy lock is granted");
    });
    drop(other);

    fixture.wait_until_free("first");
    for name in ["first", "wrong-type", "last"] {
        assert_eq!(fixture.lock_value(name), "", "{name} is orphaned");
    }
    let state = fixture.keys("wrong-type").state;
    assert_eq!(fixture.server.admin(&["LLEN", &state]), Reply::Integer(1));
    fixture.assert_free("first");
}
