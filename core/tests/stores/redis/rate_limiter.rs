//! The rate limiter's script, which must decide as the compare-and-set of other stores does.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use leasehold::raw::default_env;
use leasehold::raw::memory::MemoryStore;
use leasehold::raw::queue::{QueueBackend, QueueStore};
use leasehold::recipes::RateAlgorithm::{SlidingWindow, TokenBucket};
use leasehold::recipes::{RateDecision, RateLimiter};
use leasehold::{Client, block_on};
use leasehold_testkit::SeededRandom;
use leasehold_testkit::backend::redis_at;
use leasehold_testkit::cases;
use leasehold_testkit::contract::MINIMAL_ACL;
use leasehold_testkit::proxy::{Action, Direction, Proxy};
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::Case;

use crate::common::clocks::{ManualClock, stopped_at};

const DAY: Duration = Duration::from_secs(24 * 3600);
const START_US: u64 = 1_800_000_000_000_000;
/// Replaces `TIME` in the scripts.
const LUA_CLOCK: &str = "{ 0, tonumber(redis.call('GET', 'clock')) }";

pub(super) const CASES: &[Case<fn(&RedisServer)>] = cases![
    both_implementations_follow_the_rules,
    both_implementations_agree,
    a_request_is_one_call_within_the_acl,
    a_lost_reply_is_counted_once,
];

fn take(limiter: &RateLimiter, weight: u64) -> RateDecision {
    block_on(limiter.try_acquire(weight)).expect("decide")
}

/// A client of the memory store and one of Redis. The two stores have the same manual clock.
struct Pair<'a> {
    server: &'a RedisServer,
    clock: Arc<ManualClock>,
    clients: [Client; 2],
}

impl<'a> Pair<'a> {
    fn new(server: &'a RedisServer) -> Self {
        let (clock, env) = (Arc::new(ManualClock(0.into())), default_env().expect("start"));
        let backends: [Arc<dyn QueueBackend>; 2] = [
            Arc::new(MemoryStore::new(Arc::default(), clock.clone())),
            redis_at(&server.url(), |config| config.clock = Some(LUA_CLOCK)),
        ];
        let clients = backends.map(|backend| {
            let store = Arc::new(QueueStore::new(backend, &env));
            Client::from_store(store, stopped_at(0)).expect("create a client")
        });
        Self { server, clock, clients }
    }

    /// Makes a request on both stores at the time `micros`, and returns their common decision.
    fn take(
        &self,
        micros: u64,
        limiter: impl Fn(&Client) -> RateLimiter,
        weight: u64,
    ) -> RateDecision {
        self.clock.0.store(START_US + micros, SeqCst);
        self.server.admin(&["SET", "clock", &(START_US + micros).to_string()]);
        let [memory, redis] = self.clients.each_ref().map(|client| {
            let peeked = block_on(limiter(client).peek(weight)).expect("peek");
            let mut expected = take(&limiter(client), weight);
            let taken = expected;
            expected.remaining += if taken.allowed { weight } else { 0 };
            assert_eq!(peeked, expected, "a peek of weight {weight} at {micros}");
            taken
        });
        assert_eq!(memory, redis, "weight {weight} at {micros}: {:?}", limiter(&self.clients[0]));
        memory
    }
}

fn both_implementations_follow_the_rules(server: &RedisServer) {
    // The time in ms, the limit, the weight, the remaining permits, and `retry_after` in ms.
    let sliding: &[[u64; 5]] = &[
        [0, 10, 4, 6, 0],
        [300, 10, 3, 3, 0],
        [305, 10, 3, 0, 0],
        [400, 10, 4, 0, 600],
        [400, 10, 5, 0, 905], // The two admissions in one slot return together.
        [999, 10, 1, 0, 1],
        [1000, 10, 5, 4, 305],
        [1000, 10, 4, 0, 0],
        [900, 10, 1, 0, 405], // The clock has stepped back.
        [1305, 3, 1, 0, 695], // The limit was lowered.
        [1305, 20, 1, 15, 0],
        [9000, 10, 10, 0, 0],
        [2000, 10, 1, 0, 1000], // After a long step back, the limiter goes on from where it was.
        [2999, 10, 1, 0, 1],
        [3000, 10, 1, 9, 0],
    ];
    let bucket: &[[u64; 5]] = &[
        [0, 10, 20, 0, 0],
        [0, 10, 1, 0, 100],
        [250, 10, 3, 2, 50],
        [250, 10, 2, 0, 0],
        [300, 10, 1, 0, 0],   // The half permit was kept.
        [200, 10, 1, 0, 200], // The clock has stepped back.
        [9000, 10, 1, 19, 0],
        [2000, 10, 19, 0, 0],
        [2100, 10, 1, 0, 0],
        [9200, 10, 1, 0, 0], // The clock was corrected.
    ];
    let pair = Pair::new(server);
    for (algorithm, steps) in [(SlidingWindow, sliding), (TokenBucket, bucket)] {
        for &[at, limit, weight, remaining, retry_after] in steps {
            let limiter = |client: &Client| {
                let limiter = client.rate_limiter(algorithm.code(), limit, Duration::from_secs(1));
                if algorithm == TokenBucket {
                    limiter.algorithm(algorithm).burst(20)
                } else {
                    limiter
                }
            };
            let retry_after = Duration::from_millis(retry_after);
            let mut expected = RateDecision::default();
            expected.allowed = retry_after.is_zero();
            expected.remaining = remaining;
            expected.retry_after = retry_after;
            assert_eq!(pair.take(at * 1000, limiter, weight), expected, "{algorithm} at {at} ms");
        }
    }
}

fn both_implementations_agree(server: &RedisServer) {
    let (pair, random, mut now) = (Pair::new(server), SeededRandom::new(1), 0);
    // With a window of 2^20 µs the bucket's fractions are exact, and so is `retry_after`.
    let window = Duration::from_micros(1 << 20);
    for algorithm in [SlidingWindow, TokenBucket] {
        for limit in [7, 1000, 1_000_000_000] {
            let name = format!("{algorithm} {limit}");
            let limiter =
                |client: &Client| client.rate_limiter(&name, limit, window).algorithm(algorithm);
            let mut denied = 0;
            for _ in 0..150 {
                now += random.below(40_000);
                let weight = 1 + random.below(limit / 3);
                let decision = pair.take(now, limiter, weight);
                if !decision.allowed && random.below(4) == 0 {
                    now += decision.retry_after.as_micros() as u64;
                    assert!(!pair.take(now - 1, limiter, weight).allowed, "{name}: too late");
                    assert!(pair.take(now, limiter, weight).allowed, "{name}: too early");
                    denied += 1;
                }
            }
            assert!(denied > 3, "{name}: only {denied} retries were checked");
        }
    }
}

fn a_request_is_one_call_within_the_acl(server: &RedisServer) {
    let rules = MINIMAL_ACL.replace("~*", "~app:*");
    let command = ["ACL", "SETUSER", "locks", "on", ">secret"].into_iter().chain(rules.split(' '));
    server.admin(&command.collect::<Vec<_>>());
    let url = format!("redis://locks:secret@{}?prefix=app:", server.address());
    let client = leasehold::connect(&url).expect("create a client");
    let limiter = client.rate_limiter("api", 1, Duration::from_millis(1));
    let _ = take(&limiter, 1);
    server.reset_stats();
    for _ in 0..5 {
        std::thread::sleep(Duration::from_millis(2));
        assert!(take(&limiter, 1).allowed);
    }
    let stats = server.commandstats();
    assert_eq!((stats["evalsha"].0, stats.get("eval")), (5, None), "{stats:?}");
    let keys = server.admin(&["KEYS", "*"]);
    let [key] = keys.list() else { panic!("expected one key: {keys:?}") };
    assert!((1..=60_001).contains(&server.admin(&["PTTL", &key.text()]).integer()));
    assert_eq!(server.admin(&["HLEN", &key.text()]).integer(), 9, "the log has one entry");
    block_on(limiter.reset()).expect("reset");
    assert!(server.admin(&["KEYS", "*"]).list().is_empty());
}

fn a_lost_reply_is_counted_once(server: &RedisServer) {
    let proxy = Proxy::start(server.address());
    let client = leasehold::connect(&proxy.url(&server.url())).expect("create a client");
    let limiter = client.rate_limiter("api", 3, DAY);
    let _ = take(&limiter, 1);
    for remaining in [1, 0] {
        let trigger = proxy.add_trigger(Direction::ToServer, "}:rate:api", Action::DropReply, 1);
        let decision = take(&limiter, 1);
        assert_eq!(proxy.stats().fired(trigger), 1);
        assert_eq!((decision.allowed, decision.remaining), (true, remaining));
    }
}
