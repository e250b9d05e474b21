//! Detaching and resuming over a network that loses replies.

use leasehold::{ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};

use super::fixture::{Fixture, LONG_TTL, Test, test};

pub(super) const TESTS: &[Test] =
    &[test("lost_replies_do_not_consume_ticket", lost_replies_do_not_consume_ticket)];

fn lost_replies_do_not_consume_ticket(fixture: &Fixture<'_>) {
    fixture.warm_up();
    // Loads the script, so that the replies that are lost are those of executed transfers.
    block_on(fixture.other.lock("warm").acquire_blocking().expect("acquire").detach())
        .expect("detach");
    let lose_replies =
        || fixture.proxy.add_trigger(Direction::ToServer, "transfer", Action::DropReply, 2);
    let lease = fixture.client.lock("x").ttl(LONG_TTL).acquire_blocking().expect("acquire");

    let first = lose_replies();
    let ticket = block_on(lease.detach()).expect("detach");
    let second = lose_replies();
    let resumed = block_on(fixture.client.resume(&ticket)).expect("resume");
    assert_eq!([first, second].map(|trigger| fixture.proxy.stats().fired(trigger)), [2, 2]);

    assert_eq!(resumed.fencing_token().unwrap(), lease.fencing_token().unwrap());
    assert_eq!(
        block_on(fixture.other.resume(&ticket)).expect_err("the ticket is already used").kind(),
        ErrorKind::Lost
    );
    block_on(resumed.extend(LONG_TTL)).expect("extend");
    assert_eq!(block_on(resumed.release()), ReleaseStatus::Released);
    assert_eq!(fixture.lock_value("x"), "");
}
