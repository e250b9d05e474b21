//! Who comes to a lock that others of its client wait for, in virtual time: it asks the store together with
//! those who come after it, so that they stand side by side and may hand the lock on among themselves.

use std::time::Duration;

use crate::common::{Acquire, Stage, granted, is_waiting, millis, waiting};
use leasehold::{Client, Lease, Lock};

/// For so long one waits for others to come.
const TOGETHER: Duration = millis(1);
/// And for so long while its own client hands the lock on.
const IN_TURN: Duration = millis(10);

fn hot(client: &Client) -> Lock {
    client.lock("hot")
}

/// A lock that the other client holds, and one of ours that waits for it.
fn one_waits() -> (Stage, Lease, Acquire) {
    let stage = Stage::far();
    let holder = stage.world.run(hot(&stage.other).acquire()).expect("free");
    let first = waiting(&stage, hot(&stage.client));
    assert_eq!(stage.view("hot").waiter_count, 1, "the first asks at once");
    (stage, holder, first)
}

#[test]
fn who_comes_after_its_own_asks_with_those_that_follow() {
    let (stage, holder, mut first) = one_waits();
    let mut second = waiting(&stage, hot(&stage.client));
    let mut other = waiting(&stage, hot(&stage.other));
    let mut third = waiting(&stage, hot(&stage.client));
    assert_eq!(stage.view("hot").waiter_count, 2, "the first, and the one that is alone");
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut second) && is_waiting(&stage, &mut third));
    assert_eq!(stage.view("hot").waiter_count, 4);

    stage.world.run(holder.release());
    stage.world.run(granted(&stage, &mut first).release());
    stage.world.run(granted(&stage, &mut other).release());
    let second = granted(&stage, &mut second);
    let stored = || stage.holder("hot").expect("held").fencing_token;
    let before = stored();
    stage.world.run(second.release());
    let third = granted(&stage, &mut third);
    assert_eq!((stored(), third.fencing_token()), (before, before + 1), "not side by side");
}

/// Other languages keep the object of a lease for as long as they like.
#[test]
fn a_lease_that_was_given_back_keeps_nobody_waiting() {
    let (stage, holder, mut first) = one_waits();
    let mut second = waiting(&stage, hot(&stage.client));
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut second));
    let mut other = waiting(&stage, hot(&stage.other));
    stage.world.run(holder.release());
    let first = granted(&stage, &mut first);
    stage.world.run(first.release());
    let second = granted(&stage, &mut second);
    assert_eq!(second.fencing_token(), first.fencing_token() + 1, "not from hand to hand");
    stage.world.run(second.release());
    let _other = granted(&stage, &mut other);
    let _third = waiting(&stage, hot(&stage.client));
    assert_eq!(
        stage.view("hot").waiter_count,
        1,
        "it waits for others to come, and nobody is there"
    );
}

/// There is nobody left to stand beside, so it is time to ask.
#[test]
fn who_waits_for_others_to_come_goes_once_its_own_had_their_turn() {
    let (stage, holder, mut first) = one_waits();
    let mut other = waiting(&stage, hot(&stage.other));
    let mut second = waiting(&stage, hot(&stage.client));
    assert_eq!(stage.view("hot").waiter_count, 2);
    stage.world.run(holder.release());
    let first = granted(&stage, &mut first);
    assert!(is_waiting(&stage, &mut second));
    assert_eq!(stage.view("hot").waiter_count, 2, "no time has passed, and it asked");
    stage.world.run(first.release());
    stage.world.run(granted(&stage, &mut other).release());
    stage.world.run(granted(&stage, &mut second).release());
}

/// The lock of [`one_waits`], which one of ours had and gave to the next; another client waits for it.
fn handed_on() -> (Stage, Lease, Acquire) {
    let (stage, holder, mut first) = one_waits();
    let mut second = waiting(&stage, hot(&stage.client));
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut second));
    let other = waiting(&stage, hot(&stage.other));
    stage.world.run(holder.release());
    stage.world.run(granted(&stage, &mut first).release());
    let second = granted(&stage, &mut second);
    (stage, second, other)
}

/// That takes no time where each has it for a moment, and a limit that is near would wake a thread each time.
#[test]
fn while_its_own_hand_the_lock_on_who_comes_waits_for_the_last_of_them() {
    let (stage, last, mut other) = handed_on();
    let mut third = waiting(&stage, hot(&stage.client));
    let there = stage.view("hot").waiter_count;
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut third));
    assert_eq!(stage.view("hot").waiter_count, there, "it asked before the last of them was done");
    stage.world.run(last.release());
    let _other = granted(&stage, &mut other);
    assert!(is_waiting(&stage, &mut third));
    assert_eq!(stage.view("hot").waiter_count, 1, "no time has passed, and it asked");
}

#[test]
fn it_does_not_wait_for_long_where_the_last_of_them_keeps_the_lock() {
    let (stage, _last, _other) = handed_on();
    let mut third = waiting(&stage, hot(&stage.client));
    let there = stage.view("hot").waiter_count;
    stage.world.advance(IN_TURN);
    assert!(is_waiting(&stage, &mut third));
    assert_eq!(stage.view("hot").waiter_count, there + 1);
}

/// The last holder asks anew when its release is answered, not before.
#[test]
fn it_waits_on_for_the_answer_to_their_release_but_not_for_long() {
    for answered in [true, false] {
        let (stage, last, _other) = handed_on();
        let mut again = waiting(&stage, hot(&stage.client));
        let mut release = Box::pin(last.release());
        assert!(stage.world.poll_once(release.as_mut()).is_pending());
        assert!(is_waiting(&stage, &mut again));
        assert_eq!(stage.view("hot").waiter_count, 0, "the other holds it, and nobody has asked");
        if answered {
            stage.world.run(release);
        } else {
            stage.world.advance(IN_TURN);
        }
        assert!(is_waiting(&stage, &mut again));
        assert_eq!(stage.view("hot").waiter_count, 1, "answered: {answered}");
    }
}

/// Or another client's ask comes between its own and theirs.
#[test]
fn who_came_before_they_had_the_lock_waits_for_that_answer_too() {
    let (stage, holder, mut first) = one_waits();
    let mut second = waiting(&stage, hot(&stage.client));
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut second));
    let _other = waiting(&stage, hot(&stage.other));
    let mut early = waiting(&stage, hot(&stage.client));
    stage.world.run(holder.release());
    stage.world.run(granted(&stage, &mut first).release());
    let last = granted(&stage, &mut second);
    let mut release = Box::pin(last.release());
    assert!(stage.world.poll_once(release.as_mut()).is_pending());
    assert!(is_waiting(&stage, &mut early));
    assert_eq!(stage.view("hot").waiter_count, 0, "the other holds it, and nobody has asked");
    stage.world.run(release);
    assert!(is_waiting(&stage, &mut early));
    assert_eq!(stage.view("hot").waiter_count, 1);
}

/// Or it stands apart in its turn, and so does one of them for ever.
#[test]
fn the_last_holder_asks_with_them_though_one_of_its_own_stands_apart() {
    let (stage, last, _other) = handed_on();
    let mut apart = waiting(&stage, hot(&stage.client));
    stage.world.advance(IN_TURN);
    assert!(is_waiting(&stage, &mut apart));
    let mut again = waiting(&stage, hot(&stage.client));
    stage.world.run(last.release());
    let _last_again = waiting(&stage, hot(&stage.client));
    assert!(is_waiting(&stage, &mut again));
    assert_eq!(stage.view("hot").waiter_count, 3, "no time has passed, and both asked");
    let _later = waiting(&stage, hot(&stage.client));
    assert_eq!(stage.view("hot").waiter_count, 3, "it is too late to go with them");
}

/// There it would miss the next run, whose end would find nobody in the queue.
#[test]
fn it_does_not_wait_for_that_answer_where_its_own_are_next() {
    let (stage, holder, mut first) = one_waits();
    let mut second = waiting(&stage, hot(&stage.client));
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut second));
    stage.world.run(holder.release());
    stage.world.run(granted(&stage, &mut first).release());
    let last = granted(&stage, &mut second);
    let (_next, mut behind) =
        (waiting(&stage, hot(&stage.client)), waiting(&stage, hot(&stage.client)));
    let mut release = Box::pin(last.release());
    assert!(stage.world.poll_once(release.as_mut()).is_pending());
    stage.world.advance(TOGETHER);
    assert!(is_waiting(&stage, &mut behind));
    assert_eq!(stage.view("hot").waiter_count, 1, "the next holds it, and this one has asked");
}

/// A wait that is shorter than these ends in time, with no place in the queue.
#[test]
fn a_short_wait_is_not_kept_from_its_end() {
    let (stage, _holder, _first) = one_waits();
    let start = stage.world.now();
    let wait = TOGETHER / 2;
    let error = stage.world.run(hot(&stage.client).wait(wait).acquire()).expect_err("held");
    assert_eq!(error.kind(), leasehold::ErrorKind::Timeout);
    assert!(stage.world.now().since(start) <= wait + millis(50));
    assert_eq!(stage.view("hot").waiter_count, 1);
}
