//! What long queues and bursts cost.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{ForceReleaseOptions, Lease, LockInfo, ReleaseStatus, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy};
use leasehold_testkit::server::{SqlKind, SqlServer};

use super::Case;
use super::connecting::{create_user, migrate, url};
use crate::support::{TIMEOUT, TTL, acquire, await_waiters, connect, eventually};

pub(super) const CASES: &[Case] = cases![
    hand_off_costs_the_same_at_any_queue_length,
    exhausted_limiter_denies_without_locking_its_row,
    damaged_row_does_not_fail_other_releases,
    burst_on_a_limiter_shares_transactions,
    burst_of_names_shares_statements_but_not_a_blocked_row,
    rejected_merged_release_hides_no_loss,
    requests_share_the_connections_that_the_server_allows,
];

fn bytes(proxy: &Proxy) -> u64 {
    let stats = proxy.stats();
    stats.to_server.received + stats.to_client.received
}

fn hand_off_costs_the_same_at_any_queue_length(server: &SqlServer) {
    let query = "?table_prefix=long_&sslmode=disable";
    let (url, proxies) = server.behind_proxies();
    let [holder, waiters] = [url, server.url()].map(|url| connect(&format!("{url}{query}")));
    let [short, long] = [20, 400].map(|count| {
        let name = format!("{count:03}");
        let lease = acquire(&holder, &name, 10 * TTL);
        // With a small `max_queue`, every caller has a row.
        let wait = |_| async {
            waiters.lock(&name).max_queue(1000).await.expect("granted").release().await
        };
        std::thread::scope(|scope| {
            scope.spawn(|| block_on(join_all((0..count).map(wait))));
            await_waiters(&waiters, &name, count);
            let before = bytes(&proxies[0]);
            block_on(lease.release());
            // The release may finish in the background.
            block_on(holder.ping()).expect("a response");
            bytes(&proxies[0]) - before
        })
    });
    assert!(long < short + short / 2, "{long} bytes with 400 waiters, and {short} with 20");
}

fn exhausted_limiter_denies_without_locking_its_row(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=denied_", server.url()));
    let limiter = client.rate_limiter("api", 1, 10 * TTL).fail_open(true);
    let is_allowed = || block_on(limiter.try_acquire(1)).expect("a decision").allowed;
    assert_eq!([is_allowed(), is_allowed()], [true, false]);
    let mut user = server.connect();
    user.run("BEGIN; SELECT 1 FROM denied_kv FOR UPDATE");
    assert!(!is_allowed());
}

fn burst_on_a_limiter_shares_transactions(server: &SqlServer) {
    let (url, proxies) = server.behind_proxies();
    let client = connect(&format!("{url}?table_prefix=burst_&sslmode=disable"));
    let limiter = client.rate_limiter("api", 150, 10 * TTL);
    let call = |_| async { limiter.try_acquire(1).await.expect("a decision").allowed };
    let cost = |calls| {
        let before = bytes(&proxies[0]);
        let allowed = block_on(join_all((0..calls).map(call))).into_iter().filter(|it| *it).count();
        (allowed, bytes(&proxies[0]) - before)
    };
    // The first call connects and creates the tables.
    let [_, (_, one), (allowed, burst)] = [1, 1, 160].map(cost);
    assert_eq!(allowed, 148);
    assert!(burst < 20 * one, "{burst} bytes for 160 calls, and {one} for one");
}

fn burst_of_names_shares_statements_but_not_a_blocked_row(server: &SqlServer) {
    const NAMES: usize = 200;
    if server.kind() != SqlKind::Postgres {
        return;
    }
    let query = "?table_prefix=merged_&sslmode=disable";
    let (url, proxies) = server.behind_proxies();
    let [client, other] = [url, server.url()].map(|url| connect(&format!("{url}{query}")));
    block_on(acquire(&client, "stuck", TTL).release());
    let _busy = acquire(&other, "busy", TTL);
    let mut user = server.connect();
    user.run("BEGIN; SELECT 1 FROM merged_locks WHERE name = 'stuck' FOR UPDATE");
    // With a delay, the whole burst arrives before a connection is free again.
    proxies[0].set_all(Fault::Delay(Duration::from_millis(50)));
    let commits = proxies[0].add_trigger(Direction::ToServer, "COMMIT", Action::Count, 1000);

    let try_lock = async |name: String| client.lock(name).try_acquire().await.expect("a response");
    let free = async {
        let names = (0..NAMES).map(|index| format!("free {index}")).chain(["busy".to_owned()]);
        let mut leases = join_all(names.map(try_lock)).await;
        assert!(leases.pop().expect("a result").is_err(), "a busy lock was granted");
        let leases: Vec<_> = leases.into_iter().map(|lease| lease.expect("free")).collect();
        let listed = other.list("free", None, 1000).await.expect("a listing");
        let token = |lock: &LockInfo| lock.holder.as_ref().and_then(|holder| holder.fencing_token);
        let stored: HashMap<_, _> = listed.iter().map(|lock| (&lock.name, token(lock))).collect();
        assert!(leases.iter().all(|lease| stored[lease.name()] == lease.fencing_token().ok()));
        join_all(leases.iter().map(Lease::release)).await;
        user.run("COMMIT");
    };
    // It is polled last, and so is part of a merged statement.
    let stuck = client.lock("stuck").wait(TIMEOUT).acquire();
    let ((), stuck) = block_on(futures_util::future::join(free, stuck));
    drop(stuck.expect("granted"));

    eventually("all are released", || {
        block_on(other.list("free", None, 1)).expect("a listing").is_empty()
    });
    let commits = proxies[0].stats().fired(commits);
    assert!(commits < 50, "{commits} commits for {NAMES} cycles");
}

fn rejected_merged_release_hides_no_loss(server: &SqlServer) {
    if server.kind() != SqlKind::Postgres {
        return;
    }
    let client = connect(&format!("{}?table_prefix=rejected_&max_connections=3", server.url()));
    let names = (0..8).map(|index| format!("held {index}")).chain(["lost", "bad"].map(Into::into));
    let leases: Vec<_> = names.map(|name| acquire(&client, &name, 10 * TTL)).collect();
    block_on(client.force_release("lost", &ForceReleaseOptions::default())).expect("a response");
    server.connect().run("ALTER TABLE rejected_locks ADD CHECK (name <> 'bad') NOT VALID");
    let statuses = block_on(join_all(leases.iter().map(Lease::release)));
    // On a busy machine, the release may continue in the background.
    assert!(matches!(statuses[8], ReleaseStatus::Lost(_) | ReleaseStatus::Pending), "{statuses:?}");
    server.connect().run("ALTER TABLE rejected_locks DROP CONSTRAINT rejected_locks_name_check");
}

fn requests_share_the_connections_that_the_server_allows(server: &SqlServer) {
    create_user(server, "limited");
    migrate(server, "limited_", "limited");
    server.connect().run(match server.kind() {
        SqlKind::Postgres => "ALTER USER limited CONNECTION LIMIT 1",
        _ => "ALTER USER limited@'127.0.0.1' WITH MAX_USER_CONNECTIONS 1",
    });
    let client = connect(&url(server, "limited:canary", "table_prefix=limited_"));
    block_on(client.ping()).expect("a response");
    let cycle = async |index| {
        let lease =
            client.lock(format!("{index}")).try_acquire().await.expect("a response").expect("free");
        lease.extend(TTL).await.expect("renewed");
        lease.release().await
    };
    block_on(join_all((0..10).map(cycle)));
}

/// The leases of a batch share a transaction, which one unreadable row fails.
fn damaged_row_does_not_fail_other_releases(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=damaged_", server.url()));
    let locks = ["a", "b", "c"].map(|name| client.lock(name).ttl(TIMEOUT));
    let leases = client.multi_lock(locks).acquire_blocking().expect("free");
    server.connect().run("UPDATE damaged_locks SET state = 'not JSON' WHERE name = 'b'");
    block_on(leases.release());
    for name in ["a", "c"] {
        assert!(block_on(client.inspect(name)).expect("a response").holder.is_none(), "{name}");
    }
}
