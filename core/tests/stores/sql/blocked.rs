//! A row or a table that another session keeps locked harms only its own locks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Client, ForceReleaseOptions, Lease, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction};
use leasehold_testkit::server::{SqlKind, SqlServer};

use super::Case;
use crate::support::{SHORT_TTL, TIMEOUT, TTL, acquire, connect, eventually, is_busy};

pub(super) const CASES: &[Case] = cases![
    blocked_lock_does_not_delay_others,
    multi_locks_with_a_blocked_lock_do_not_delay_others,
    multi_locks_do_not_spread_a_blocked_row,
    force_releases_do_not_stop_the_renewals_during_a_check,
    blocked_row_ends_only_its_own_lease,
    blocked_holder_row_ends_only_its_own_lease,
    blocked_shedlock_row_ends_only_its_own_lease,
    stalled_checks_do_not_fill_the_pool,
    blocked_entries_do_not_fill_the_pool,
    blocked_shedlock_rows_do_not_fill_the_pool,
    blocked_row_does_not_delay_the_other_releases_of_a_multi_lock,
    blocked_limiter_does_not_fail_open,
    locked_table_is_not_an_outage,
];

/// If each of these waited for its row in turn, a free lock would wait for over 15 s.
const BLOCKED: [&str; 26] = [
    "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r", "s",
    "t", "u", "v", "w", "x", "y", "z",
];

fn blocked_lock_does_not_delay_others(server: &SqlServer) {
    let url = format!("{}?table_prefix=blocked_", server.url());
    let (client, mut user) = (connect(&url), server.connect());
    block_on(acquire(&client, "stuck", TTL).release());
    user.run("BEGIN; SELECT 1 FROM blocked_locks WHERE name = 'stuck' FOR UPDATE");
    let stuck = (0..20).map(|_| async {
        client.lock("stuck").wait(TIMEOUT).await.expect("granted").release().await
    });
    let free = async {
        for index in 0..10 {
            client
                .lock(format!("free {index}"))
                .wait(SHORT_TTL)
                .await
                .expect("granted")
                .release()
                .await;
        }
        user.run("COMMIT");
    };
    block_on(futures_util::future::join(join_all(stuck), free));
}

fn multi_locks_with_a_blocked_lock_do_not_delay_others(server: &SqlServer) {
    let (url, proxies) = server.behind_proxies();
    let (client, mut user) =
        (connect(&format!("{url}?table_prefix=turns_&sslmode=disable")), server.connect());
    block_on(acquire(&client, "stuck", TTL).release());
    user.run("BEGIN; SELECT 1 FROM turns_locks WHERE name = 'stuck' FOR UPDATE");
    // Names are sent in hexadecimal.
    let sent = proxies[0].add_trigger(Direction::ToServer, "737475636b", Action::Count, 1);
    let stuck = (0..20).map(async |index| {
        let locks = [client.lock("stuck"), client.lock(format!("with {index}"))];
        client.multi_lock(locks).wait(TIMEOUT).acquire().await.expect("granted").release().await
    });
    std::thread::scope(|scope| {
        scope.spawn(|| block_on(join_all(stuck)));
        proxies[0].wait_for(|stats| stats.fired(sent) == 1);
        let cycle = async |index| {
            client.lock(format!("free {index}")).wait(SHORT_TTL).await.map(drop).is_ok()
        };
        let granted = (0..10).all(|index| block_on(cycle(index)));
        user.run("COMMIT");
        assert!(granted);
    });
}

/// Checks that `lease` outlasts its ttl while three clients repeat `request`.
fn assert_renewed_despite(url: &str, lease: &Lease, request: impl Fn(&Client) + Sync) {
    let (sender, lost) = std::sync::mpsc::channel();
    lease.on_lost(move |reason| _ = sender.send(reason));
    let is_done = AtomicBool::new(false);
    let reason = std::thread::scope(|scope| {
        for client in [(); 3].map(|()| connect(url)) {
            let (is_done, request) = (&is_done, &request);
            scope.spawn(move || {
                while !is_done.load(Ordering::Relaxed) {
                    request(&client);
                }
            });
        }
        let reason = lost.recv_timeout(4 * SHORT_TTL).ok();
        is_done.store(true, Ordering::Relaxed);
        reason
    });
    assert_eq!(reason, None);
}

fn multi_locks_do_not_spread_a_blocked_row(server: &SqlServer) {
    let url = format!("{}?table_prefix=spread_", server.url());
    let holder = connect(&url);
    block_on(acquire(&holder, "b", TTL).release());
    let mut user = server.connect();
    user.run("BEGIN; SELECT 1 FROM spread_locks WHERE name = 'b' FOR UPDATE");
    assert_renewed_despite(&url, &acquire(&holder, "a", 3 * SHORT_TTL), |client| {
        let locks = ["a", "b"].map(|name| client.lock(name));
        client.multi_lock(locks).wait(SHORT_TTL).acquire_blocking().expect_err("busy");
    });
}

fn force_releases_do_not_stop_the_renewals_during_a_check(server: &SqlServer) {
    let url = format!("{}?table_prefix=forced_", server.url());
    let holder = connect(&url);
    let lease = acquire(&holder, "x", 3 * SHORT_TTL);
    let mut user = server.connect();
    user.run("BEGIN");
    assert!(user.has_row(
        &super::check_lease_sql(&url),
        "x",
        lease.fencing_token().expect("a token")
    ));
    assert_renewed_despite(&url, &lease, |client| {
        block_on(client.force_release("x", &ForceReleaseOptions::default())).expect_err("blocked");
    });
}

/// Blocks the row of the first of `leases` with `statement`, until that lease has ended and the others
/// have been renewed again.
fn assert_only_the_first_is_lost(server: &SqlServer, leases: &[Lease], statement: &str) {
    let mut user = server.connect();
    user.run(&format!("BEGIN; {statement} FOR UPDATE"));
    block_on(leases[0].lost());
    let (sender, lost) = std::sync::mpsc::channel();
    for lease in &leases[1..] {
        let sender = sender.clone();
        lease.on_lost(move |reason| _ = sender.send(reason));
    }
    assert_eq!(lost.recv_timeout(SHORT_TTL).ok(), None);
}

/// Returns leases that are renewed in one batch.
fn batch_of_leases(client: &Client) -> Vec<Lease> {
    let lock = |index| client.lock(format!("job{index}")).ttl(3 * SHORT_TTL).acquire();
    block_on(join_all((0..30).map(lock))).into_iter().map(|it| it.expect("granted")).collect()
}

fn blocked_row_ends_only_its_own_lease(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=renewed_", server.url()));
    let row = "SELECT 1 FROM renewed_locks WHERE name = 'job0'";
    assert_only_the_first_is_lost(server, &batch_of_leases(&client), row);
}

fn blocked_holder_row_ends_only_its_own_lease(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=readers_", server.url()));
    let read = |index| client.rwlock(format!("job{index}")).read().ttl(3 * SHORT_TTL).acquire();
    let leases: Vec<_> = block_on(join_all((0..30).map(read))).into_iter().flatten().collect();
    let holder = server.connect().run("SELECT holder FROM readers_holders WHERE name = 'job0'");
    let row = format!("SELECT 1 FROM readers_holders WHERE holder = '{}'", holder[0]);
    assert_only_the_first_is_lost(server, &leases, &row);
}

fn blocked_shedlock_row_ends_only_its_own_lease(server: &SqlServer) {
    let client = connect(&format!("{}?dialect=shedlock&table=renewed_shedlock", server.url()));
    let row = "SELECT 1 FROM renewed_shedlock WHERE name = 'job0'";
    assert_only_the_first_is_lost(server, &batch_of_leases(&client), row);
}

/// Takes free locks while `client` repeats `blocked` for each of [`BLOCKED`].
fn assert_free_locks_are_granted(client: &Client, blocked: impl AsyncFn(&str)) {
    let repeat = async |name| loop {
        blocked(name).await;
    };
    let free = async {
        for index in 0..5 {
            let lock = client.lock(format!("free {index}")).wait(TTL / 2);
            lock.await.expect("granted").release().await;
        }
    };
    let blocked = Box::pin(join_all(BLOCKED.map(repeat)));
    block_on(futures_util::future::select(blocked, Box::pin(free)));
}

fn stalled_checks_do_not_fill_the_pool(server: &SqlServer) {
    let url = format!("{}?table_prefix=checks_", server.url());
    let (holder, client) = (connect(&url), connect(&url));
    let mut user = server.connect();
    if server.kind() == SqlKind::MariaDb {
        // Its check would also lock the gap before its name in the index (docs/stores/sql.md).
        user.run("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
    }
    user.run("BEGIN");
    let leases = BLOCKED.map(|name| {
        let lease = holder.lock(name).ttl(SHORT_TTL).renew(false).acquire_blocking().expect("free");
        let token = lease.fencing_token().expect("a token");
        assert!(user.has_row(&super::check_lease_sql(&url), name, token));
        lease
    });
    let is_expired = |name| block_on(client.inspect(name)).expect("a snapshot").holder.is_none();
    eventually("the leases have expired", || BLOCKED.into_iter().all(is_expired));
    assert_free_locks_are_granted(&client, async |name| {
        let result = client.lock(name).try_acquire().await;
        assert!(!matches!(result, Ok(Ok(_))), "granted during its holder's check");
    });
    drop(leases);
}

fn blocked_entries_do_not_fill_the_pool(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=entries_", server.url()));
    let call = async |name: &str| drop(client.rate_limiter(name, 1000, TTL).try_acquire(1).await);
    block_on(join_all(BLOCKED.map(&call)));
    let mut user = server.connect();
    user.run("BEGIN; SELECT 1 FROM entries_kv FOR UPDATE");
    assert_free_locks_are_granted(&client, call);
}

fn blocked_shedlock_rows_do_not_fill_the_pool(server: &SqlServer) {
    let client = connect(&format!("{}?dialect=shedlock&table=pool_shedlock", server.url()));
    let mut user = server.connect();
    BLOCKED.iter().for_each(|name| _ = block_on(acquire(&client, name, TTL).release()));
    user.run("BEGIN");
    for name in BLOCKED {
        user.run(&format!("SELECT 1 FROM pool_shedlock WHERE name = '{name}' FOR UPDATE"));
    }
    assert_free_locks_are_granted(&client, async |name| {
        drop(client.lock(name).try_acquire().await)
    });
}

fn blocked_row_does_not_delay_the_other_releases_of_a_multi_lock(server: &SqlServer) {
    let url = format!("{}?table_prefix=partly_", server.url());
    let (client, other) = (connect(&url), connect(&url));
    let locks = ["a", "b", "c"].map(|name| client.lock(name).ttl(10 * TIMEOUT));
    let leases = client.multi_lock(locks).acquire_blocking().expect("free");
    let mut user = server.connect();
    user.run("BEGIN; SELECT 1 FROM partly_locks WHERE name = 'b' FOR UPDATE");
    block_on(leases.release());
    eventually("the others are free", || !is_busy(&other, "a") && !is_busy(&other, "c"));
}

fn blocked_limiter_does_not_fail_open(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=fail_open_", server.url()));
    let limiter = client.rate_limiter("login", 3, TIMEOUT).fail_open(true);
    assert!(block_on(limiter.try_acquire(1)).expect("a decision").allowed);
    let mut admin = server.connect();
    admin.run("BEGIN; SELECT 1 FROM fail_open_kv FOR UPDATE");
    let error = block_on(limiter.acquire(1, Some(Duration::ZERO))).expect_err("the row is locked");
    assert_eq!(error.kind(), leasehold::ErrorKind::StoreUnavailable, "{error}");
}

/// The circuit breaker's probes are pings, and a fail-open limiter follows the breaker.
fn locked_table_is_not_an_outage(server: &SqlServer) {
    let client = connect(&format!("{}?table_prefix=altered_", server.url()));
    block_on(acquire(&client, "creates the tables", TTL).release());
    let mut admin = server.connect();
    admin.run(match server.kind() {
        SqlKind::Postgres => "BEGIN; LOCK TABLE altered_kv",
        _ => "LOCK TABLES altered_kv WRITE",
    });
    block_on(client.ping()).expect("a response");
}
