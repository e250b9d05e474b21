//! The keys and connections that many lock names cost.

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{Client, Lease, Name, ReleaseStatus, block_on};
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::Case;
use leasehold_testkit::{cases, scaled};

use crate::common::seconds;

pub(super) const CASES: &[Case<fn(&RedisServer)>] =
    cases![token_ahead_of_clock_is_kept, waiters_share_two_connections];

/// After a name's state has expired, its next fencing token comes from the server's clock. The
/// state must therefore be kept while its last token is ahead of the clock. That happens if the
/// clock is set back, or if there is more than one grant per microsecond.
fn token_ahead_of_clock_is_kept(server: &RedisServer) {
    const AHEAD_MS: i64 = 3 * 3_600_000;
    let state =
        |name: &str| LockKeys::new("", Dialect::Plain, &Name::new(name).expect("valid name")).state;
    // Sets the last token ahead of the clock, and returns it.
    let set_ahead = |name: &str| {
        let (key, time) = (state(name), server.admin(&["TIME"]));
        let now: i64 = time.list()[0].text().parse().expect("seconds");
        let token = (now * 1000 + AHEAD_MS) * 1000;
        server.admin(&["HSET", &key, "last_token", &token.to_string()]);
        u64::try_from(token).expect("token is positive")
    };
    let [client, other] =
        [0; 2].map(|_| Client::connect(&server.url()).expect("client is created"));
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
        let key_ttl = server.admin(&["PTTL", &state(name)]).integer();
        assert!(key_ttl > AHEAD_MS, "the last token of {name} expires after {key_ttl} ms");
    }
}

/// One client waits for many locks and is notified of each grant over a single channel. Each waiter
/// sends one heartbeat per second, so twice as many would saturate a slow server.
fn waiters_share_two_connections(server: &RedisServer) {
    let names: Vec<String> = (0..scaled(1_000, 10_000)).map(|it| format!("name {it}")).collect();
    let [client, other] =
        [0; 2].map(|_| Client::connect(&server.url()).expect("client is created"));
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
