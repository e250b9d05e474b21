//! Requests that reach the server late, or that stall in it.

use std::time::Duration;

use leasehold::{Client, ForceReleaseOptions, Lock, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{SqlKind, SqlServer};

use super::Case;
use crate::support::{TIMEOUT, acquire, connect, eventually, is_busy};

pub(super) const CASES: &[Case] = cases![
    late_acquire_does_not_take_a_released_lock,
    late_acquire_does_not_take_a_released_permit,
    late_acquire_does_not_take_a_released_shedlock_row,
    late_force_release_does_not_free_the_next_shedlock_holder,
    stalled_read_does_not_show_a_held_lock_as_free,
];

fn late_acquire_does_not_take_a_released_lock(server: &SqlServer) {
    assert_late_copy_has_no_effect(server, "table_prefix=late_", |client| client.lock("late"));
}

fn late_acquire_does_not_take_a_released_permit(server: &SqlServer) {
    let permit = |client: &Client| client.semaphore("late", 2).permits(1);
    assert_late_copy_has_no_effect(server, "table_prefix=late_permit_", permit);
}

fn late_acquire_does_not_take_a_released_shedlock_row(server: &SqlServer) {
    let parameters = "dialect=shedlock&table=late_shedlock";
    assert_late_copy_has_no_effect(server, parameters, |client| client.lock("late"));
}

fn assert_late_copy_has_no_effect(server: &SqlServer, parameters: &str, lock: fn(&Client) -> Lock) {
    let (url, proxies) = server.behind_proxies();
    let client = connect(&format!("{url}?{parameters}&sslmode=disable"));
    let is_free = || !block_on(client.inspect("late")).expect("a response").is_in_use();
    let cycle = || {
        let lease = lock(&client).ttl(TIMEOUT).wait(TIMEOUT).acquire_blocking().expect("granted");
        block_on(lease.release());
        eventually("the lock is released", is_free);
    };
    cycle();
    let write = if server.kind() == SqlKind::Postgres { "READ COMMITTED" } else { "INSERT INTO" };
    let connection = hold_back(&proxies[0], write, cycle);
    cycle();
    deliver(&proxies[0], connection);
    assert!(is_free());
}

fn late_force_release_does_not_free_the_next_shedlock_holder(server: &SqlServer) {
    let (url, proxies) = server.behind_proxies();
    let client = connect(&format!("{url}?dialect=shedlock&table=forced_shedlock&sslmode=disable"));
    let _first = acquire(&client, "forced", TIMEOUT);
    let connection = hold_back(&proxies[0], "released:", || {
        block_on(client.force_release("forced", &ForceReleaseOptions::default()))
            .expect("repeated");
    });
    let _next = acquire(&client, "forced", TIMEOUT);
    deliver(&proxies[0], connection);
    assert!(is_busy(&client, "forced"));
}

/// Runs `call`, keeps its first request that contains `pattern`, and drops the client's side of that
/// connection. Returns the connection's number.
fn hold_back(proxy: &Proxy, pattern: &str, call: impl FnOnce() + Send) -> u64 {
    let held = proxy.add_trigger(Direction::ToServer, pattern, Action::Hold, 1);
    std::thread::scope(|scope| {
        scope.spawn(call);
        let stats = proxy.wait_for(|stats| stats.fired(held) == 1);
        let mut connections = stats.connections.iter();
        let (number, _) = connections.find(|(_, it)| it.to_server.held > 0).expect("a request");
        proxy.half_open(Selector::Number(*number));
        *number
    })
}

/// Returns when the server has run the request that was held back.
fn deliver(proxy: &Proxy, connection: u64) {
    proxy.set(Selector::Number(connection), Direction::ToServer, Fault::Pass);
    proxy.wait_for(|stats| stats.connections.get(&connection).is_none_or(|it| !it.server_open));
}

/// The read has its snapshot of the lock, and waits for the table of waiters until that has expired.
fn stalled_read_does_not_show_a_held_lock_as_free(server: &SqlServer) {
    const TTL: Duration = Duration::from_secs(1);
    // Longer than the ttl and its lock-delay, and shorter than MySQL's timeout for a table.
    const STALL: Duration = Duration::from_millis(1800);
    let client = connect(&format!("{}?table_prefix=stalled_read_", server.url()));
    let mut session = server.connect();
    let lease = acquire(&client, "held", TTL);
    session.run(match server.kind() {
        SqlKind::Postgres => "BEGIN; LOCK TABLE stalled_read_waiters",
        _ => "LOCK TABLES stalled_read_waiters WRITE",
    });
    let read = std::thread::spawn(move || block_on(client.inspect("held")));
    std::thread::sleep(STALL);
    drop(session);
    let seems_free = read.join().expect("no panic").is_ok_and(|lock| !lock.is_in_use());
    assert!(!(seems_free && lease.is_held()));
}
