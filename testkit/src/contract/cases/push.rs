//! A hand-off is told to the client that waits, and to no other.

use leasehold::store::{AcquireRequest, HandOffNotice, LeaseRef, ReleaseResponse};
use leasehold::sys::AttemptId;

use crate::contract::case::cases;
use crate::contract::{Case, GRACE, Scene, Seat, TTL};

pub(super) const CASES: &[Case] = cases![
    now:
        a_release_is_told_to_the_waiters_client_only,
        a_hand_off_within_one_client_is_told,
        a_grant_at_once_is_not_pushed,
        an_eviction_is_told_to_the_waiter,
        each_hand_off_is_told_once,
        a_waiter_whose_client_is_gone_is_passed_over,
        a_grant_names_the_neighbours_and_keeps_their_fences,
        one_that_holds_for_others_has_no_neighbours;
    later:
        an_expiry_seen_by_another_is_told_to_the_waiter;
];

fn pushes(scene: &Scene<'_>) -> bool {
    scene.capabilities().push
}

/// The one grant of `inbox`, which must be of `ask`'s attempt.
fn told(scene: &Scene<'_>, seat: Seat, ask: &AcquireRequest) -> HandOffNotice {
    let mut grants = scene.inbox(seat).wait_for(1);
    assert_eq!(grants.len(), 1, "one hand-off, one push: {grants:?}");
    assert_eq!(grants[0].attempt_id, ask.attempt_id, "the push is of the waiting attempt");
    let holder = scene.view(ask.name.as_str()).holder.expect("handed over");
    assert_eq!(grants[0].fencing_token, holder.fencing_token, "and carries its fence");
    assert_eq!(grants[0].provisional_until.is_some(), scene.capabilities().local_clock);
    grants.remove(0)
}

fn a_release_is_told_to_the_waiters_client_only(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let (holder, waiter) = (scene.ask("tell"), scene.patient("tell"));
    let behind = scene.patient("tell");
    scene.grant_from(Seat::First, &holder);
    scene.queue_from(Seat::Second, &waiter);
    scene.queue_from(Seat::First, &behind);
    scene.release(&holder);
    told(scene, Seat::Second, &waiter);
    assert!(scene.inbox(Seat::First).grants().is_empty(), "the other client waits on");
}

fn a_hand_off_within_one_client_is_told(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let (holder, waiter) = (scene.ask("own"), scene.patient("own"));
    scene.grant(&holder);
    scene.queue(&waiter);
    scene.release(&holder);
    told(scene, Seat::First, &waiter);
}

fn a_grant_at_once_is_not_pushed(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let (free, holder) = (scene.patient("free"), scene.ask("later"));
    let waiter = scene.patient("later");
    scene.grant(&free);
    scene.grant(&free);
    scene.grant(&holder);
    scene.queue(&waiter);
    scene.release(&holder);
    // The push that comes shows that none came before it.
    told(scene, Seat::First, &waiter);
}

fn an_eviction_is_told_to_the_waiter(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let (holder, waiter) = (scene.ask("evict"), scene.patient("evict"));
    scene.grant(&holder);
    scene.queue_from(Seat::Second, &waiter);
    scene.evict("evict", None);
    told(scene, Seat::Second, &waiter);
}

fn each_hand_off_is_told_once(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let holder = scene.ask("many");
    scene.grant(&holder);
    let waiters: Vec<AcquireRequest> = (0..20).map(|_| scene.patient("many")).collect();
    for waiter in &waiters {
        scene.queue_from(Seat::Second, waiter);
    }
    let mut last = holder;
    for (index, waiter) in waiters.iter().enumerate() {
        scene.release(&last);
        let grants = scene.inbox(Seat::Second).wait_for(index + 1);
        assert_eq!(grants.len(), index + 1, "one push for each hand-off");
        assert_eq!(grants[index].attempt_id, waiter.attempt_id);
        last = waiter.clone();
    }
}

fn a_waiter_whose_client_is_gone_is_passed_over(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let (holder, gone, live) = (scene.ask("crash"), scene.patient("crash"), scene.patient("crash"));
    scene.grant_from(Seat::First, &holder);
    scene.queue_from(Seat::Second, &gone);
    scene.queue_from(Seat::First, &live);
    scene.rig().end(Seat::Second);
    scene.release(&holder);
    let grants = scene.inbox(Seat::First).wait_for(1);
    assert_eq!(
        grants[0].attempt_id, live.attempt_id,
        "the live waiter holds, with no claim waited for"
    );
    scene.grant(&live);
}

/// Those who may hold the tenure in turn: they stand directly behind, in one client, and leave the queue with
/// the tenure. A store may name none; one that names some names no other.
fn a_grant_names_the_neighbours_and_keeps_their_fences(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let holder = scene.ask("near");
    scene.grant(&holder);
    let mut of_one = || of_one_client(scene, "near");
    let near: Vec<AcquireRequest> = (0..4).map(|_| of_one()).collect();
    let late: Vec<AcquireRequest> = (0..2).map(|_| of_one()).collect();
    let far = scene.patient("near");
    for ask in &near {
        scene.queue_from(Seat::Second, ask);
    }
    scene.queue_from(Seat::First, &far);
    for ask in &late {
        scene.queue_from(Seat::Second, ask);
    }
    scene.release(&holder);
    let grant = told(scene, Seat::Second, &near[0]);
    let behind: Vec<_> = near[1..].iter().map(|ask| ask.attempt_id).collect();
    assert!(grant.behind.is_empty() || grant.behind == behind, "{:?}", grant.behind);

    // They keep their places until the tenure is given back, and then all leave together.
    assert_eq!(scene.view("near").waiter_count, 6);
    let turns = grant.behind.len();
    let all: Vec<LeaseRef> = near[1..=turns].iter().chain([&near[0]]).map(LeaseRef::of).collect();
    let released = scene.release_many(&all);
    assert_eq!(
        released,
        [vec![ReleaseResponse::Dequeued; turns], vec![ReleaseResponse::Released]].concat()
    );
    if turns > 0 {
        let next = told(scene, Seat::First, &far);
        assert!(
            next.fencing_token > grant.fencing_token + turns as u64,
            "{next:?} after {grant:?}"
        );
        assert!(next.behind.is_empty(), "the next is another client's: {next:?}");
        assert_eq!(scene.view("near").waiter_count, 2);
    }
}

/// In the order `throughput` it hands the lock on by itself, with fences that it has asked for.
fn one_that_holds_for_others_has_no_neighbours(scene: &mut Scene<'_>) {
    if !pushes(scene) || !scene.capabilities().queue {
        return;
    }
    let holder = scene.ask("many");
    scene.grant(&holder);
    let [mut first, next] = [(); 2].map(|()| of_one_client(scene, "many"));
    first.wait.as_mut().expect("it waits").token_count = 8;
    for ask in [&first, &next] {
        scene.queue_from(Seat::Second, ask);
    }
    scene.release(&holder);
    assert_eq!(told(scene, Seat::Second, &first).behind, []);
}

/// One that stands beside the others of its client.
fn of_one_client(scene: &mut Scene<'_>, name: &str) -> AcquireRequest {
    let mut ask = scene.patient(name);
    let mut bytes = *ask.attempt_id.as_bytes();
    bytes[..4].fill(0xEE);
    ask.attempt_id = AttemptId::from_bytes(bytes);
    ask
}

fn an_expiry_seen_by_another_is_told_to_the_waiter(scene: &mut Scene<'_>) {
    if !pushes(scene) {
        return;
    }
    let (holder, waiter) = (scene.ask("seen"), scene.patient("seen"));
    scene.grant(&holder);
    scene.queue_from(Seat::Second, &waiter);
    scene.pass(TTL + GRACE);
    let newcomer = scene.ask("seen");
    assert!(matches!(scene.acquire(&newcomer), leasehold::store::AcquireResponse::Busy { .. }));
    told(scene, Seat::Second, &waiter);
}
