//! The holder is asked first: it hears of the request, once, and only it does.

use std::sync::Arc;
use std::time::Duration;

use leasehold::store::{ForceReleaseOptions, ForceReleaseResult, MAX_LISTED};
use leasehold::{
    ErrorKind, LostReason, ReleaseStatus, RequestReleaseOptions, RequestReleaseResult,
};

use super::scene::{LONG, SHORT, Scene, TTL, ask, asking, heard, hears_nothing, line};

pub(super) const CASES: &[super::Case] = super::cases![
    alone:
        a_holder_hears_and_gives_back,
        a_holder_that_holds_on_is_not_touched,
        then_it_may_be_evicted,
        what_was_evicted_is_not_given_back,
        a_request_from_before_it_listened_is_heard,
        a_late_request_is_no_later_tenures,
        of_two_requests_neither_ends_the_other,
        all_readers_and_all_permits_are_asked,
        one_that_is_not_shown_may_hold_on,
        a_writer_that_was_a_reader_hears,
        a_reader_that_writes_now_still_holds,
        a_writer_that_reads_now_hears,
        of_two_requests_at_once_both_are_heard,
        the_next_request_is_heard_like_the_first,
        readers_are_not_the_writer_before_them,
        nobody_is_asked_where_nobody_holds,
        listening_ends_with_the_lease,
        listening_ends_with_one_of_several_leases,
        a_listener_is_called_for_each_request,
        a_dropped_request_ends_with_its_grace,
        the_longest_name_can_be_asked_for,
        wrong_requests_are_refused;
    processes:
        another_process_hears_and_gives_back,
        a_killed_holder_is_over_in_time;
];

async fn a_holder_hears_and_gives_back(scene: &Scene) {
    let lease = scene.held("asked").await;
    let asking = asking(&scene.clients[1], "asked", LONG);
    let request = heard(&lease).await;
    assert_eq!(
        (request.reason.as_str(), request.requester.pid),
        ("it is needed", std::process::id())
    );
    assert_eq!(request.requester.language, "rust");
    assert!(
        request.grace_period > LONG - Duration::from_secs(60) && request.grace_period <= LONG,
        "{request:?}"
    );
    assert!(lease.is_held(), "nothing happens by itself");
    assert_eq!(lease.release().await, ReleaseStatus::Released);
    let RequestReleaseResult::Released { fencing_token: fence, client_info: profile } =
        asking.await.expect("no panic").expect("an answer")
    else {
        panic!("it was given back");
    };
    assert_eq!((fence, profile.pid), (lease.fencing_token(), std::process::id()));
    scene.nothing_left().await;
}

async fn a_holder_that_holds_on_is_not_touched(scene: &Scene) {
    let lease = scene.held("kept").await;
    let asking = asking(&scene.clients[1], "kept", SHORT);
    heard(&lease).await;
    let RequestReleaseResult::StillHeld { fencing_token: fence, others, .. } =
        asking.await.expect("no panic").expect("an answer")
    else {
        panic!("it is held");
    };
    assert_eq!((fence, others), (lease.fencing_token(), vec![]));
    assert!(lease.is_held());
    // It is heard of once, and not at all when its grace is over.
    hears_nothing(&lease).await;
    lease.release().await;
    let next = scene.held("kept").await;
    hears_nothing(&next).await;
    next.release().await;
    scene.nothing_left().await;
}

async fn then_it_may_be_evicted(scene: &Scene) {
    let lease = scene.held("taken").await;
    let found = scene.clients[1].request_release("taken", &ask(SHORT)).await.expect("an answer");
    let RequestReleaseResult::StillHeld { fencing_token: fence, .. } = found else {
        panic!("{found:?}")
    };
    let why = ForceReleaseOptions {
        fencing_token: Some(fence),
        ..ForceReleaseOptions::because("it was asked")
    };
    let evicted = scene.clients[1].force_release("taken", &why).await.expect("an answer");
    assert!(
        matches!(evicted, ForceReleaseResult::Released { fencing_token: fence, .. } if fence == lease.fencing_token())
    );
    assert_eq!(lease.lost().await, LostReason::Revoked);
}

/// No renewal has told the holder: the release does, for what was done under the lock may have been done by two.
async fn what_was_evicted_is_not_given_back(scene: &Scene) {
    let why = ForceReleaseOptions::because("it hangs");
    let lost = ReleaseStatus::Lost(LostReason::Revoked);
    let lease = scene.held("ended").await;
    scene.clients[1].force_release("ended", &why).await.expect("an answer");
    let next = scene.clients[1].lock("ended").ttl(TTL).await.expect("free");
    assert_eq!(lease.release().await, lost);
    assert_eq!((lease.release().await, lease.lost_reason()), (lost, Some(LostReason::Revoked)));
    assert!(next.is_held());
    assert_eq!(next.release().await, ReleaseStatus::Released);

    let all = ["kept", "ended", "also"].map(|name| scene.clients[0].lock(name).ttl(TTL));
    let all = scene.clients[0].multi_lock(all).acquire().await.expect("free");
    scene.clients[1].force_release("ended", &why).await.expect("an answer");
    assert_eq!(all.release().await, [ReleaseStatus::Released, lost, ReleaseStatus::Released]);

    let run = scene.clients[0].lock("ended").ttl(TTL).with_lock(async |_| {
        scene.clients[1].force_release("ended", &why).await.expect("an answer");
    });
    assert_eq!(run.await.expect_err("it was ended").kind(), ErrorKind::Lost);
}

async fn a_request_from_before_it_listened_is_heard(scene: &Scene) {
    let owner = scene.clients[0].new_owner().expect("an owner");
    let lock = scene.clients[0].lock("before").ttl(TTL).owner(owner);
    // A second lease of the same tenure says when the request is there.
    let (probe, lease) =
        (lock.clone().await.expect("granted"), lock.clone().await.expect("granted"));
    let asking = asking(&scene.clients[1], "before", LONG);
    heard(&probe).await;
    let request = heard(&lease).await;
    assert_eq!(request.reason, "it is needed");
    probe.release().await;
    lease.release().await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}

async fn a_late_request_is_no_later_tenures(scene: &Scene) {
    let first = scene.held("late").await;
    // While this one is on its way, the tenure that it is for ends and another begins.
    let asking = asking(&scene.clients[1], "late", LONG);
    heard(&first).await;
    let old = first.fencing_token();
    first.release().await;
    let next = scene.held("late").await;
    hears_nothing(&next).await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(
        matches!(found, RequestReleaseResult::Released { fencing_token: fence, .. } if fence == old),
        "{found:?}"
    );
    // And one that names the old tenure asks nobody.
    let late = RequestReleaseOptions { fencing_token: Some(old), ..ask(LONG) };
    let found = scene.clients[1].request_release("late", &late).await.expect("an answer");
    assert_eq!(found, RequestReleaseResult::NotHeld);
    hears_nothing(&next).await;
    assert!(next.is_held());
}

async fn of_two_requests_neither_ends_the_other(scene: &Scene) {
    let owner = scene.clients[0].new_owner().expect("an owner");
    let lock = scene.clients[0].lock("two").ttl(TTL).owner(owner);
    let (probe, lease) =
        (lock.clone().await.expect("granted"), lock.clone().await.expect("granted"));
    let patient = asking(&scene.clients[1], "two", LONG);
    heard(&probe).await;
    let hurry = RequestReleaseOptions { reason: "it is late".to_owned(), ..ask(SHORT) };
    let (found, second) = tokio::join!(scene.clients[2].request_release("two", &hurry), async {
        heard(&probe).await
    });
    let found = found.expect("an answer");
    assert!(matches!(found, RequestReleaseResult::StillHeld { .. }), "{found:?}");
    assert!(second.reason == hurry.reason && second.grace_period <= SHORT, "{second:?}");
    // The patient one still stands, for whoever begins to listen now, and as it was.
    let first = heard(&lease).await;
    assert!(first.reason == "it is needed" && first.grace_period > LONG / 2, "{first:?}");
    probe.release().await;
    lease.release().await;
    let found = patient.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}

async fn all_readers_and_all_permits_are_asked(scene: &Scene) {
    let read = |client: usize| scene.clients[client].rwlock("read").read().ttl(TTL);
    let readers = [read(0).await.expect("granted"), read(1).await.expect("granted")];
    let asking_readers = asking(&scene.clients[2], "read", LONG);
    for reader in &readers {
        heard(reader).await;
        reader.release().await;
    }
    let found = asking_readers.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");

    let permit = |client: usize| scene.clients[client].semaphore("permits", 3).permits(1).ttl(TTL);
    let permits = [permit(0).await.expect("granted"), permit(1).await.expect("granted")];
    let asking_permits = asking(&scene.clients[2], "permits", LONG);
    heard(&permits[0]).await;
    permits[0].release().await;
    heard(&permits[1]).await;
    assert!(!asking_permits.is_finished(), "one of them is still held");
    permits[1].release().await;
    let found = asking_permits.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");

    let permits = [permit(0).await.expect("granted"), permit(1).await.expect("granted")];
    let found = scene.clients[2].request_release("permits", &ask(SHORT)).await.expect("an answer");
    let RequestReleaseResult::StillHeld { fencing_token: fence, others, .. } = found else {
        panic!("{found:?}")
    };
    let mut numbers = permits.each_ref().map(|permit| permit.fencing_token());
    numbers.sort_unstable();
    assert_eq!((fence, others), (numbers[0], vec![numbers[1]]));
    scene.nothing_left().await;
}

/// A view has a hundred holders. Who was among them when it was asked may be behind others soon after.
async fn one_that_is_not_shown_may_hold_on(scene: &Scene) {
    let pool = |ttl| scene.clients[0].semaphore("pool", 1_000).permits(1).ttl(ttl);
    let mut held = vec![pool(LONG).await.expect("granted")];
    for _ in 1..MAX_LISTED {
        held.push(pool(TTL).await.expect("granted"));
    }
    let view = scene.clients[0].inspect("pool").await.expect("an answer");
    let last = view.others.last().expect("a hundred").fencing_token;
    let one = RequestReleaseOptions { fencing_token: Some(last), ..ask(4 * SHORT) };
    let crowd = async {
        let asked =
            held.iter().find(|lease| lease.fencing_token() == last).expect("it is among them");
        heard(asked).await;
        let mut crowd = Vec::new();
        for _ in 0..3 * MAX_LISTED {
            crowd.push(pool(TTL).await.expect("granted"));
        }
        crowd
    };
    let (found, crowd) = tokio::join!(scene.clients[1].request_release("pool", &one), crowd);
    let found = found.expect("an answer");
    assert!(
        matches!(found, RequestReleaseResult::StillHeld { fencing_token: fence, .. } if fence == last),
        "{found:?}"
    );
    for lease in crowd.iter().chain(&held) {
        lease.release().await;
    }
    scene.nothing_left().await;
}

/// With the upgrade the fence changes, and with it where requests are looked for.
async fn a_writer_that_was_a_reader_hears(scene: &Scene) {
    let lease = scene.clients[0].rwlock("upgraded").read().ttl(TTL).await.expect("granted");
    let asking = {
        let mut listening = Box::pin(heard(&lease));
        // It listens as a reader when it becomes a writer.
        assert!(tokio::time::timeout(SHORT / 4, &mut listening).await.is_err());
        lease.upgrade().await.expect("the only reader");
        let asking = asking(&scene.clients[1], "upgraded", LONG);
        listening.await;
        asking
    };
    lease.release().await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(
        matches!(found, RequestReleaseResult::Released { fencing_token: fence, .. } if fence == lease.fencing_token())
    );
}

async fn a_reader_that_writes_now_still_holds(scene: &Scene) {
    let lease = scene.clients[0].rwlock("writes").read().ttl(TTL).await.expect("granted");
    let asking = asking(&scene.clients[1], "writes", SHORT * 2);
    heard(&lease).await;
    lease.upgrade().await.expect("the only reader");
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(
        matches!(found, RequestReleaseResult::StillHeld { fencing_token: fence, .. } if fence == lease.fencing_token())
    );
}

async fn a_writer_that_reads_now_hears(scene: &Scene) {
    let lease = scene.clients[0].rwlock("downgraded").write().ttl(LONG).await.expect("granted");
    let mut listening = Box::pin(heard(&lease));
    // It listens as a writer when it becomes a reader.
    assert!(tokio::time::timeout(SHORT / 4, &mut listening).await.is_err());
    lease.downgrade().await.expect("a writer");
    let asking = asking(&scene.clients[1], "downgraded", LONG);
    listening.await;
    lease.release().await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}

async fn of_two_requests_at_once_both_are_heard(scene: &Scene) {
    let owner = scene.clients[0].new_owner().expect("an owner");
    let lock = scene.clients[0].lock("both").ttl(TTL).owner(owner);
    let (probe, lease) =
        (lock.clone().await.expect("granted"), lock.clone().await.expect("granted"));
    let patient = asking(&scene.clients[1], "both", LONG);
    let more = asking(&scene.clients[2], "both", LONG * 2);
    // Both are there before it looks for the first time.
    heard(&probe).await;
    heard(&probe).await;
    let mut graces = [heard(&lease).await.grace_period, heard(&lease).await.grace_period];
    graces.sort_unstable();
    assert!(graces[0] <= LONG && graces[1] > LONG, "{graces:?}");
    probe.release().await;
    lease.release().await;
    for asking in [patient, more] {
        let found = asking.await.expect("no panic").expect("an answer");
        assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
    }
}

/// Though the holder did not look while there was none.
async fn the_next_request_is_heard_like_the_first(scene: &Scene) {
    let owner = scene.clients[0].new_owner().expect("an owner");
    let lock = scene.clients[0].lock("next").ttl(TTL).owner(owner);
    let (probe, lease) =
        (lock.clone().await.expect("granted"), lock.clone().await.expect("granted"));
    let short = ask(SHORT);
    let (found, _) = tokio::join!(scene.clients[1].request_release("next", &short), heard(&lease));
    assert!(matches!(found, Ok(RequestReleaseResult::StillHeld { .. })), "{found:?}");
    let asking = asking(&scene.clients[1], "next", LONG);
    heard(&probe).await;
    heard(&lease).await;
    probe.release().await;
    lease.release().await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}

/// They have its fence.
async fn readers_are_not_the_writer_before_them(scene: &Scene) {
    let lock = |client: usize| scene.clients[client].rwlock("read later");
    let writer = lock(0).write().ttl(TTL).await.expect("granted");
    let asking = asking(&scene.clients[1], "read later", LONG);
    heard(&writer).await;
    writer.release().await;
    let reader = lock(2).read().ttl(TTL).await.expect("granted");
    hears_nothing(&reader).await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(
        matches!(found, RequestReleaseResult::Released { fencing_token: fence, .. } if fence == writer.fencing_token())
    );
}

async fn nobody_is_asked_where_nobody_holds(scene: &Scene) {
    let free = scene.clients[1].request_release("free", &ask(LONG)).await.expect("an answer");
    assert_eq!(free, RequestReleaseResult::NotHeld);
    let lease = scene.held("other").await;
    let another =
        RequestReleaseOptions { fencing_token: Some(lease.fencing_token() + 1), ..ask(LONG) };
    let found = scene.clients[1].request_release("other", &another).await.expect("an answer");
    assert_eq!(found, RequestReleaseResult::NotHeld);
    scene.nothing_left().await;
}

async fn listening_ends_with_the_lease(scene: &Scene) {
    let lease = Arc::new(scene.held("ended").await);
    let listening = tokio::spawn({
        let lease = Arc::clone(&lease);
        async move { lease.release_requests().await }
    });
    lease.release().await;
    assert_eq!(listening.await.expect("no panic").expect("no error"), None);
    assert_eq!(lease.release_requests().await.expect("no error"), None);

    let lost = scene.clients[0].lock("lost").ttl(SHORT).auto_renew(false).await.expect("granted");
    assert_eq!(lost.release_requests().await.expect("no error"), None);
    assert_eq!(lost.lost_reason(), Some(LostReason::Expired));

    let client = scene.alone();
    let lease = client.lock("shut").ttl(TTL).await.expect("granted");
    let listening = tokio::spawn(async move { lease.release_requests().await });
    assert!(client.close(LONG).await);
    assert_eq!(listening.await.expect("no panic").expect("no error"), None);
}

async fn listening_ends_with_one_of_several_leases(scene: &Scene) {
    let owner = scene.clients[0].new_owner().expect("an owner");
    let lock = scene.clients[0].lock("entered").ttl(TTL).owner(owner);
    let (outer, inner) =
        (lock.clone().await.expect("granted"), Arc::new(lock.clone().await.expect("granted")));
    let listening = tokio::spawn({
        let inner = Arc::clone(&inner);
        async move { inner.release_requests().await }
    });
    inner.release().await;
    assert_eq!(listening.await.expect("no panic").expect("no error"), None);
    let asking = asking(&scene.clients[1], "entered", LONG);
    heard(&outer).await;
    outer.release().await;
    asking.await.expect("no panic").expect("an answer");
}

async fn a_listener_is_called_for_each_request(scene: &Scene) {
    let lease = scene.held("called").await;
    let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
    // Each of them hears of all.
    for tell in [tell.clone(), tell] {
        lease.on_release_requested(move |request| {
            let _ = tell.send(request.reason);
        });
    }
    for round in 0..3 {
        let asked = RequestReleaseOptions { reason: format!("round {round}"), ..ask(LONG) };
        let asking = {
            let client = scene.clients[1].clone();
            tokio::spawn(async move { client.request_release("called", &asked).await })
        };
        for _ in 0..2 {
            assert_eq!(told.recv().await, Some(format!("round {round}")));
        }
        asking.abort();
    }
    lease.release().await;
    // The listener goes with the lease.
    if let Some(late) = told.recv().await {
        panic!("{late} after the release");
    }
}

async fn a_dropped_request_ends_with_its_grace(scene: &Scene) {
    let lease = scene.held("dropped").await;
    let asking = asking(&scene.clients[1], "dropped", Duration::from_secs(2));
    heard(&lease).await;
    asking.abort();
    assert!(asking.await.is_err_and(|error| error.is_cancelled()));
    scene.nothing_left().await;
    assert!(lease.is_held());
}

async fn the_longest_name_can_be_asked_for(scene: &Scene) {
    let name = "ä".repeat(512);
    let lease = scene.held(&name).await;
    let asking = asking(&scene.clients[1], &name, LONG);
    heard(&lease).await;
    lease.release().await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}

async fn wrong_requests_are_refused(scene: &Scene) {
    let lease = scene.held("wrong").await;
    let long = "x".repeat(257);
    let table = [
        ("", ask(LONG), "the lock name"),
        ("wrong", ask(Duration::ZERO), "365 days, got 0ns"),
        ("wrong", ask(Duration::MAX), "the grace period must be"),
        ("wrong", RequestReleaseOptions { reason: long, ..ask(LONG) }, "the reason has 257 bytes"),
    ];
    for (name, request, words) in table {
        let error = scene.clients[1].request_release(name, &request).await.expect_err(words);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
        assert!(error.message().contains(words), "{error}");
    }
    hears_nothing(&lease).await;
}

async fn another_process_hears_and_gives_back(scene: &Scene) {
    let (mut holder, granted) = line(scene.holder("far"), "granted").await;
    let fence: u64 = granted.split(' ').next().expect("a fence").parse().expect("a number");
    holder.send_line("listen");
    let (holder, _) = line(holder, "listening").await;
    let asking = asking(&scene.clients[1], "far", LONG);
    let (mut holder, asked) = line(holder, "asked").await;
    assert_eq!(asked, format!("{} it is needed", std::process::id()));
    holder.send_line("release");
    let (_holder, _) = line(holder, "released Released").await;
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(
        matches!(found, RequestReleaseResult::Released { fencing_token: other, .. } if other == fence)
    );
}

async fn a_killed_holder_is_over_in_time(scene: &Scene) {
    let (mut holder, _) = line(scene.holder_for("killed", "1000"), "granted").await;
    let asking = asking(&scene.clients[1], "killed", LONG);
    holder.kill();
    let found = asking.await.expect("no panic").expect("an answer");
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}
