//! Detaching and resuming over a network that loses replies.

use leasehold::{ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};

use super::scene::{LONG, Scene, Test, test};

pub(super) const TESTS: &[Test] = &[test("lost_replies_do_not_use_up_a_ticket", lost_replies)];

fn lost_replies(scene: &Scene<'_>) {
    scene.warm();
    // Loads the script, so that the replies that are lost are those of executed transfers.
    block_on(scene.other.lock("warm").acquire_blocking().expect("free").detach())
        .expect("a ticket");
    let lose_replies =
        || scene.proxy.add_trigger(Direction::ToServer, "transfer", Action::DropReply, 2);
    let lease = scene.client.lock("x").ttl(LONG).acquire_blocking().expect("free");

    let first = lose_replies();
    let ticket = block_on(lease.detach()).expect("a ticket");
    let second = lose_replies();
    let resumed = block_on(scene.client.resume(&ticket)).expect("resumed");
    assert_eq!([first, second].map(|trap| scene.proxy.stats().fired(trap)), [2, 2]);

    assert_eq!(resumed.fencing_token(), lease.fencing_token());
    assert_eq!(block_on(scene.other.resume(&ticket)).expect_err("used").kind(), ErrorKind::Lost);
    block_on(resumed.extend(LONG)).expect("renewed");
    assert_eq!(block_on(resumed.release()), ReleaseStatus::Released);
    assert_eq!(scene.token("x"), "");
}
