//! What lies where our data would lie and is none of ours.

use std::time::Duration;

use leasehold::store::{ForceReleaseOptions, ForceReleaseResult};
use leasehold::{ErrorKind, Lease, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::server::Reply;

use super::scene::{LONG, SHORT, Scene, Test, now, test};

pub(super) const TESTS: &[Test] = &[
    test("are_left_alone_and_nothing_is_held_beside_them", beside),
    test("that_are_missing_free_no_lock_under_its_readers", forgotten),
    test("that_have_no_fence_left_keep_no_other_lock", used_up),
    test("that_took_a_lock_s_place_hold_up_no_release", replaced),
    test("that_are_missing_end_no_state_before_its_tenure", outlived),
    test("end_no_lease_of_another_lock", renewed),
    test("that_are_data_are_not_evicted", data),
    test("that_are_foreign_are_deleted_only_on_request", foreign),
    test("that_are_internal_cannot_be_locked", internal),
    test("that_took_the_place_of_readers_leave_an_end_to_the_queue", readers),
];

/// The queue went with the readers, and a waiter makes it anew. And a stranger's lock has no fence: the last one is
/// of a tenure that was given back.
fn readers(scene: &Scene<'_>) {
    let reader = scene.client.rwlock("read").read().ttl(LONG).acquire_blocking().expect("free");
    scene.server.admin(&["DEL", "read"]);
    scene.strangers("read");
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| scene.other.rwlock("read").read().ttl(LONG).acquire_blocking());
        scene.await_waiting("read", 1);
        let queue = scene.keys("read").queue;
        let left = scene.server.admin(&["PTTL", &queue]).integer();
        assert!(left > 0, "the queue is kept for ever");
        let why = ForceReleaseOptions {
            foreign: true,
            ..ForceReleaseOptions::because("it is in the way")
        };
        let evicted = block_on(scene.client.force_release("read", &why)).expect("an answer");
        assert!(
            matches!(evicted, ForceReleaseResult::Released { fencing_token: 0, .. }),
            "{evicted:?}"
        );
        drop(waits.join().expect("no panic").expect("granted"));
    });
    assert!(matches!(block_on(reader.release()), ReleaseStatus::Lost(_)));
}

/// Puts a list where the lock has its state.
fn spoil(scene: &Scene<'_>, name: &str) {
    let state = scene.keys(name).state;
    scene.server.admin(&["DEL", &state]);
    assert_eq!(scene.server.admin(&["LPUSH", &state, "mine"]), Reply::Integer(1));
}

/// Whoever waits for a lock at the key of a hash finds it held for ever, and may want to end that.
fn data(scene: &Scene<'_>) {
    scene.server.admin(&["HSET", "invoice", "total", "42"]);
    let why = ForceReleaseOptions::because("it is held for ever");
    let refused = block_on(scene.client.force_release("invoice", &why)).expect_err("it is no lock");
    assert_eq!(refused.kind(), ErrorKind::StoreFailed, "{refused}");
    assert!(refused.message().contains("does not hold a lock of this dialect"), "{refused}");
    assert_eq!(scene.server.admin(&["HLEN", "invoice"]), Reply::Integer(1));
}

/// Another library's lock and an application's string look the same.
fn foreign(scene: &Scene<'_>) {
    let dual = "?prefix=new:&dual=plain";
    for (query, name) in [("", "plain"), ("", "once-shared"), (dual, "dual"), ("?lua=no", "no-lua")]
    {
        let client = super::scene::connect(&(scene.server.url() + query));
        if name == "once-shared" {
            let reader = client.rwlock(name).read().acquire_blocking().expect("free");
            scene.server.admin(&["DEL", name]);
            drop(reader);
        }
        scene.server.admin(&["SET", name, "data"]);
        let refused = block_on(client.force_release(name, &ForceReleaseOptions::because("stuck")))
            .expect_err(name);
        assert_eq!(refused.kind(), ErrorKind::InvalidInput, "{refused}");
        assert!(refused.message().contains("`foreign`"), "{refused}");
        assert_eq!(scene.server.admin(&["GET", name]).text(), "data");
        let confirmed =
            ForceReleaseOptions { foreign: true, ..ForceReleaseOptions::because("stuck") };
        block_on(client.force_release(name, &confirmed)).expect(name);
        assert_eq!(scene.server.admin(&["EXISTS", name]), Reply::Integer(0), "{name}");
    }
}

/// A prefix can supply the reserved beginning that a name alone may not have.
fn internal(scene: &Scene<'_>) {
    let state = scene.keys("victim").state;
    for (split, options) in [(0, ""), (5, ""), (10, ""), (10, "&lua=no")] {
        let (prefix, name) = state.split_at(split);
        let url = format!("{}?prefix={prefix}{options}", scene.server.url());
        let error = super::scene::connect(&url).lock(name).acquire_blocking().expect_err(name);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    }
}

/// Leases that fall due together are renewed in one request.
fn renewed(scene: &Scene<'_>) {
    let take = |what: &str, count: u32| -> Vec<Lease> {
        let lock = |index| scene.client.lock(format!("{what} {index}")).ttl(SHORT);
        (0..count).map(|index| lock(index).acquire_blocking().expect("free")).collect()
    };
    // Those that are kept would end before the others.
    let (well, spoilt) = (take("well", 40), take("spoilt", 5));
    for lease in &spoilt {
        spoil(scene, lease.name().as_str());
    }
    for lease in &spoilt {
        assert_eq!(block_on(lease.lost()), LostReason::StoreUnreachable);
    }
    assert_eq!(well.iter().filter(|lease| lease.is_held()).count(), well.len());
}

/// The lock's key was taken away, and is a hash by now: the tenure is over, and its release says so at once.
fn replaced(scene: &Scene<'_>) {
    let lease = scene.client.lock("replaced").ttl(LONG).acquire_blocking().expect("free");
    scene.server.admin(&["DEL", "replaced"]);
    scene.server.admin(&["HSET", "replaced", "theirs", "1"]);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Lost(LostReason::Superseded));
    assert_eq!(scene.server.admin(&["HLEN", "replaced"]), Reply::Integer(1));
}

/// The last tenure's end was noted by a release that found nothing held. The state must outlive the next one,
/// which is much longer.
fn outlived(scene: &Scene<'_>) {
    const HOURS: Duration = Duration::from_secs(7200);
    let lease = scene.client.lock("long").ttl(LONG).acquire_blocking().expect("free");
    scene.server.admin(&["DEL", "long"]);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Lost(LostReason::Expired));
    let lease = scene.client.lock("long").ttl(HOURS).acquire_blocking().expect("free");
    let state = scene.keys("long").state;
    let left = scene.server.admin(&["PTTL", &state]).integer();
    assert!(left > 7_200_000, "it ends in {left} ms");
    block_on(lease.release());
}

/// Of several locks the last has no fence left, which is found out when the others are granted already.
fn used_up(scene: &Scene<'_>) {
    let lock = |name: &str| scene.client.lock(name).ttl(LONG);
    block_on(lock("zero").acquire_blocking().expect("free").release());
    let state = scene.keys("zero").state;
    scene.server.admin(&["HSET", &state, "last_token", "9007199254740991"]);
    // Alike, and each with a description of its own.
    for note in ["", "other"] {
        let all = [lock("first").note(note), lock("zero")];
        let refused =
            block_on(scene.client.multi_lock(all).acquire()).expect_err("no fence is left");
        assert!(refused.message().contains("2^53"), "{refused}");
        scene.await_free("first");
    }
}

/// Two readers, and the server forgets who they are: the lock is not free before the last of them has ended.
fn forgotten(scene: &Scene<'_>) {
    let read =
        |ttl| scene.client.rwlock("forgot").read().ttl(ttl).auto_renew(false).acquire_blocking();
    let (short, long) = (read(SHORT).expect("free"), read(LONG).expect("they share it"));
    let holders = scene.keys("forgot").state;
    assert_eq!(scene.server.admin(&["DEL", &holders]), Reply::Integer(1));
    let (ttl, begun) = (SHORT + SHORT / 10 + Duration::from_millis(600), now());
    block_on(short.lost());
    while now().since(begun) < ttl {
        let writes = scene.other.rwlock("forgot").write();
        assert!(block_on(writes.try_acquire()).expect("an answer").is_none(), "beside a reader");
        assert!(long.is_held());
    }
}

/// A lock whose state is a list: nobody can take it, alone or with others, and what a script did before it
/// found out is undone.
fn beside(scene: &Scene<'_>) {
    let lock = |name: &str| scene.client.lock(name).ttl(LONG);
    spoil(scene, "odd");

    let all = ["first", "odd", "last"].map(lock);
    let refused = block_on(scene.client.multi_lock(all).acquire()).expect_err("one has no state");
    assert_eq!(refused.kind(), ErrorKind::StoreFailed, "{refused}");
    let refused = lock("odd").acquire_blocking().expect_err("it has no state");
    assert_eq!(refused.kind(), ErrorKind::StoreFailed, "{refused}");
    let each =
        block_on(scene.client.multi_lock(["first", "odd", "last"].map(lock)).try_acquire_each());
    let mut each = each.expect("asked for each");
    assert!(each.remove(2).expect("well").is_some() && each.remove(0).expect("well").is_some());
    assert_eq!(each.remove(0).expect_err("no state").kind(), ErrorKind::StoreFailed);
    scene.await_free("first");
    scene.await_free("last");

    // A heartbeat is one request for all waiters.
    let held = block_on(scene.other.lock("first").acquire()).expect("free");
    let other = block_on(scene.other.lock("spoilt").acquire()).expect("free");
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| lock("first").acquire_blocking().map(drop));
        let spoilt = scope.spawn(|| lock("spoilt").acquire_blocking().map(drop));
        for name in ["first", "spoilt"] {
            scene.await_waiting(name, 1);
        }
        spoil(scene, "spoilt");
        let refused = spoilt.join().expect("no panic").expect_err("its state is gone");
        assert_eq!(refused.kind(), ErrorKind::StoreFailed, "{refused}");
        block_on(held.release());
        waits.join().expect("no panic").expect("the other's keys are well");
    });
    drop(other);

    scene.await_free("first");
    for name in ["first", "odd", "last"] {
        assert_eq!(scene.token(name), "", "{name} is held, for nobody");
    }
    let state = scene.keys("odd").state;
    assert_eq!(scene.server.admin(&["LLEN", &state]), Reply::Integer(1));
    scene.assert_free("first");
}
