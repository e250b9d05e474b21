//! The wait-for graph, which deadlock detection reads.

use leasehold::raw::AcquireRequest;
use leasehold::raw::queue::AcquireResponse;
use leasehold::{LockMode, Owner};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, HANDOFF_TTL, WAITER_TTL};

pub(super) const CASES: &[Case] = cases![
    [DeadlockDetection]:
        owner_has_one_edge_per_wait,
        granted_or_cancelled_wait_has_no_edge,
        edges_cover_readers_and_permits,
        wait_without_owner_has_no_edge;
    [DeadlockDetection, Clock]:
        expired_waiter_has_no_edge,
        edge_points_to_provisional_holder;
];

fn owner(id: u128) -> Option<Owner> {
    Some(Owner::from_id(id << 64 | 7))
}

fn hold(fixture: &mut Fixture<'_>, name: &str, owner: Option<Owner>) -> (AcquireRequest, u64) {
    let request = AcquireRequest { owner, ..fixture.request(name) };
    let token = fixture.grant(&request);
    (request, token)
}

fn wait(fixture: &mut Fixture<'_>, name: &str, owner: Option<Owner>) -> AcquireRequest {
    let request = AcquireRequest { owner, ..fixture.waiter(name) };
    fixture.enqueue(&request);
    request
}

fn owner_has_one_edge_per_wait(fixture: &mut Fixture<'_>) {
    let (_, first) = hold(fixture, "one", owner(1));
    let (_, second) = hold(fixture, "two {of} \u{1F512}", None);
    let mut requests = [wait(fixture, "one", owner(2)), fixture.waiter("two {of} \u{1F512}")];
    requests[1].owner = owner(2);
    requests[1].wait.as_mut().expect("expected a waiting request").priority = -5;
    // An owner's edges include its waits on other clients.
    fixture.enqueue_from(ClientId::Second, &requests[1]);
    wait(fixture, "one", owner(3));
    let mut edges = fixture.wait_edges(owner(2));
    edges.sort_by_key(|edge| edge.name.clone());
    assert_eq!(edges.len(), 2, "{edges:?}");
    for ((edge, request), (token, holder_owner, priority)) in
        edges.iter().zip(&requests).zip([(first, owner(1), 0), (second, None, -5)])
    {
        assert_eq!(
            (&edge.name, edge.attempt, edge.mode),
            (&request.name, request.attempt_id, request.mode)
        );
        assert_eq!((&edge.client_info, edge.priority), (&request.client_info, priority));
        let [holder] = &edge.holders[..] else { panic!("expected one holder: {edge:?}") };
        assert_eq!((holder.fencing_token, holder.owner), (Some(token), holder_owner));
    }
    assert!(fixture.wait_edges(owner(1)).is_empty(), "the holder is not waiting");
}

fn granted_or_cancelled_wait_has_no_edge(fixture: &mut Fixture<'_>) {
    let (held, _) = hold(fixture, "left", owner(1));
    let (second, third) = (wait(fixture, "left", owner(2)), wait(fixture, "left", owner(3)));
    fixture.cancel(&third, HANDOFF_TTL);
    assert!(fixture.wait_edges(owner(3)).is_empty(), "the waiter was cancelled");
    fixture.release(&held);
    assert!(fixture.wait_edges(owner(2)).is_empty(), "the waiter received a hand-off");
    assert!(matches!(fixture.acquire(&second), AcquireResponse::Granted { .. }));
    assert!(fixture.wait_edges(owner(2)).is_empty(), "the waiter confirmed the hand-off");
}

fn edges_cover_readers_and_permits(fixture: &mut Fixture<'_>) {
    let modes = fixture.capabilities().modes;
    if modes.shared {
        for owner_id in [1, 2] {
            let request = AcquireRequest {
                mode: LockMode::Shared,
                owner: owner(owner_id),
                ..fixture.request("read")
            };
            fixture.grant(&request);
        }
        wait(fixture, "read", owner(3));
        let reader =
            AcquireRequest { mode: LockMode::Shared, owner: owner(4), ..fixture.waiter("read") };
        fixture.enqueue(&reader);
        for (owner_id, mode) in [(3, LockMode::Exclusive), (4, LockMode::Shared)] {
            let [edge] = &fixture.wait_edges(owner(owner_id))[..] else {
                panic!("expected one edge")
            };
            let mut owners: Vec<_> = edge.holders.iter().map(|holder| holder.owner).collect();
            owners.sort_unstable();
            assert_eq!((edge.mode, owners, edge.priority), (mode, vec![owner(1), owner(2)], 0));
        }
    }
    if modes.permits {
        let mode = |count| LockMode::Permits { count, capacity: 5 };
        let request =
            AcquireRequest { mode: mode(4), owner: owner(5), ..fixture.request("permits") };
        let token = fixture.grant(&request);
        let waiter = AcquireRequest { mode: mode(2), owner: owner(6), ..fixture.waiter("permits") };
        fixture.enqueue(&waiter);
        let [edge] = &fixture.wait_edges(owner(6))[..] else { panic!("expected one edge") };
        assert_eq!((edge.mode, edge.holders.len()), (mode(2), 1));
        let holder = &edge.holders[0];
        assert_eq!(
            (holder.mode, holder.owner, holder.fencing_token),
            (mode(4), owner(5), Some(token))
        );
    }
}

fn wait_without_owner_has_no_edge(fixture: &mut Fixture<'_>) {
    hold(fixture, "plain", owner(1));
    wait(fixture, "plain", None);
    assert!(fixture.wait_edges(Some(Owner::from_id(0))).is_empty());
}

fn expired_waiter_has_no_edge(fixture: &mut Fixture<'_>) {
    hold(fixture, "dead", owner(1));
    let request = wait(fixture, "dead", owner(2));
    fixture.advance_almost(WAITER_TTL);
    assert_eq!(fixture.wait_edges(owner(2)).len(), 1, "the waiter expires one tick later");
    fixture.enqueue(&request);
    fixture.advance_almost(WAITER_TTL);
    assert_eq!(fixture.wait_edges(owner(2)).len(), 1, "the heartbeat extended the waiter's ttl");
    fixture.advance_tick();
    assert!(fixture.wait_edges(owner(2)).is_empty());
}

fn edge_points_to_provisional_holder(fixture: &mut Fixture<'_>) {
    let (held, before) = hold(fixture, "handed", owner(1));
    wait(fixture, "handed", owner(2));
    wait(fixture, "handed", owner(3));
    fixture.release(&held);
    let [edge] = &fixture.wait_edges(owner(3))[..] else { panic!("expected one edge") };
    let [holder] = &edge.holders[..] else { panic!("expected one holder: {edge:?}") };
    assert_eq!((holder.owner, holder.provisional), (owner(2), true));
    assert!(holder.fencing_token > Some(before));
}
