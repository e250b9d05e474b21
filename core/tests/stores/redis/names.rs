//! The keys and connections that many lock names cost.

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{Lease, Name, ReleaseStatus, block_on};
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::Case;
use leasehold_testkit::{cases, scaled};

use crate::common::seconds;
use crate::support::{TTL, acquire, connect};

pub(super) const CASES: &[Case<fn(&RedisServer)>] = cases![
    token_ahead_of_clock_is_kept,
    released_names_leave_only_their_slots_last_tokens,
    all_pages_of_a_listing_cost_one_scan,
    waiters_share_two_connections,
];

fn calls(server: &RedisServer, command: &str) -> u64 {
    server.commandstats().get(command).map_or(0, |(calls, _)| *calls)
}

fn released_names_leave_only_their_slots_last_tokens(server: &RedisServer) {
    let [client, other] = [0; 2].map(|_| connect(&server.url()));
    block_on(acquire(&client, "{slot} uncontended", TTL).release());
    block_on(async {
        let lease = client.lock("{slot} renewed").await.expect("granted");
        lease.extend(TTL).await.expect("renewed");
        lease.release().await;
        client.rwlock("{slot} read").read().await.expect("granted").release().await;
        client.semaphore("{slot} permits", 2).permits(1).await.expect("granted").release().await;
        let lease = client.lock("{slot} contended").await.expect("granted");
        let (next, _) = tokio::join!(other.lock("{slot} contended").acquire(), async {
            while client.inspect("{slot} contended").await.expect("inspect").waiters.is_empty() {}
            lease.release().await
        });
        next.expect("handed off").release().await;
    });
    let keys = server.admin(&["KEYS", "*"]);
    assert!(matches!(keys.list(), [key] if key.text().ends_with(":token")), "{keys:?}");
}

fn all_pages_of_a_listing_cost_one_scan(server: &RedisServer) {
    let client = connect(&server.url());
    let lock = |index| client.lock(format!("name {index:03}")).ttl(seconds(300)).renew(false);
    let leases: Vec<_> =
        (0..350).map(|index| lock(index).acquire_blocking().expect("free")).collect();
    leases[300..].iter().for_each(|lease| _ = block_on(lease.release()));
    let list = |limit| {
        server.reset_stats();
        let mut names: Vec<Name> = Vec::new();
        loop {
            let page = block_on(client.list("", names.last(), limit)).expect("a page");
            let is_last = page.len() < limit as usize;
            names.extend(page.into_iter().map(|lock| lock.name));
            if is_last {
                return (names.len(), calls(server, "scan"), calls(server, "evalsha"));
            }
        }
    };
    // The first listing loads the script.
    let [_, whole, paged] = [1000, 1000, 100].map(list);
    assert_eq!((whole.0, whole.2), (300, 300), "one script call per lock in use");
    assert_eq!(paged, whole);
}

/// A slot's last token is ahead of the clock if that was set back, or if there is more than one grant
/// per microsecond.
fn token_ahead_of_clock_is_kept(server: &RedisServer) {
    const AHEAD_MS: i64 = 3 * 3_600_000;
    let key = |name: &str| {
        LockKeys::new("", Dialect::Plain, &Name::new(name).expect("valid name")).last_token
    };
    // Sets the last token ahead of the clock, and returns it.
    let set_ahead = |name: &str| {
        let (key, time) = (key(name), server.admin(&["TIME"]));
        let now: i64 = time.list()[0].text().parse().expect("seconds");
        let token = (now * 1000 + AHEAD_MS) * 1000;
        server.admin(&["SET", &key, &token.to_string()]);
        u64::try_from(token).expect("token is positive")
    };
    let [client, other] =
        [0; 2].map(|_| leasehold::connect(&server.url()).expect("client is created"));
    block_on(async {
        let acquire = async |name: &str| client.lock(name).await.expect("granted");
        let release =
            async |lease: Lease| assert_eq!(lease.release().await, ReleaseStatus::Released);
        for name in ["uncontended", "handed off", "one", "two"] {
            release(acquire(name).await).await;
        }
        let last = set_ahead("uncontended");
        let lease = acquire("uncontended").await;
        assert!(lease.fencing_token().unwrap() > last);
        release(lease).await;

        let lease = acquire("handed off").await;
        let last = set_ahead("handed off");
        let (next, ()) = tokio::join!(other.lock("handed off").acquire(), async {
            while client.inspect("handed off").await.expect("inspect succeeds").waiters.is_empty() {
            }
            release(lease).await;
        });
        let next = next.expect("handed off");
        assert!(next.fencing_token().unwrap() > last);
        release(next).await;

        let last = set_ahead("two");
        let both = client.multi_lock([client.lock("one"), client.lock("two")]);
        let leases = both.acquire().await.expect("both locks are free");
        assert!(leases[1].fencing_token().unwrap() > last);
        leases.release().await;
    });
    for name in ["uncontended", "handed off", "two"] {
        assert_eq!(
            server.admin(&["PTTL", &key(name)]).integer(),
            -1,
            "the last token of {name} expires"
        );
    }
}

/// One client waits for many locks and is notified of each grant over a single channel. Each waiter
/// sends one heartbeat per second, so twice as many would saturate a slow server.
fn waiters_share_two_connections(server: &RedisServer) {
    let names: Vec<String> = (0..scaled(1_000, 10_000)).map(|it| format!("name {it}")).collect();
    let [client, other] =
        [0; 2].map(|_| leasehold::connect(&server.url()).expect("client is created"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().build().expect("runtime is created");
    runtime.block_on(async {
        client.ping().await.expect("store responds");
        let mut leases = Vec::new();
        for name in &names {
            leases.push(other.lock(name).ttl(seconds(300)).acquire().await.expect("lock is free"));
        }
        let connected = || server.admin(&["CLIENT", "LIST"]).text().lines().count();
        let before = connected();
        let waits = names.iter().map(|name| {
            let lock = client.lock(name).ttl(seconds(300));
            tokio::spawn(async move { lock.await.expect("granted").release().await })
        });
        let waits: Vec<_> = waits.collect();
        for (name, wait) in names.iter().zip(&waits) {
            while other.inspect(name).await.expect("inspect succeeds").waiter_count == 0 {
                assert!(!wait.is_finished(), "the wait for {name} ended early");
                tokio::task::yield_now().await;
            }
        }
        let channels = server.admin(&["PUBSUB", "CHANNELS", "leasehold:*"]).list().len();
        let new_connections = connected() - before;
        println!("{} waiters: {channels} channels, {new_connections} new connections", names.len());
        assert!(
            channels <= 2 && new_connections <= 1,
            "expected one channel per client and at most one new connection"
        );
        for lease in leases {
            lease.release().await;
        }
        for wait in waits {
            assert_eq!(wait.await.expect("no panic"), ReleaseStatus::Released);
        }
    });
}
