//! Long queues.

use leasehold::raw::AcquireRequest;

use crate::cases;
use crate::contract::{Case, Fixture};

pub(super) const CASES: &[Case] = cases![
    [Queue]:
        many_waiters_are_granted_in_order;
];

fn many_waiters_are_granted_in_order(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("thousand");
    let mut last_token = fixture.grant(&holder);
    let waiters: Vec<AcquireRequest> =
        (0..crate::scaled(150, 1000)).map(|_| fixture.long_waiter("thousand")).collect();
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    assert_eq!(fixture.inspect("thousand").waiter_count, waiters.len() as u64);
    let mut last = holder;
    for waiter in waiters {
        fixture.release(&last);
        let token = fixture.grant(&waiter);
        assert!(token > last_token, "token {token} after {last_token}");
        (last, last_token) = (waiter, token);
    }
    fixture.release(&last);
    assert_eq!(fixture.holder_token("thousand"), None);
}
