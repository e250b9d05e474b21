//! Compares each shortcut of a node's scripts with the general script, in every kind of state.

use leasehold_testkit::deployments::Redlock;
use leasehold_testkit::server::{RedisConnection, Reply};

use crate::support::TIMEOUT;

const KEYS: [&str; 4] = ["lock", "token", "tombstone", "replaced"];
/// The commands that set up each key. The attempt is `aa`, and the time is 100,000,000 µs.
const LOCK_KEYS: [&[&str]; 7] = [
    &["PING"],
    &["LPUSH", "lock", "data"],
    &["SET", "lock", "aa"],
    &["SET", "lock", "leasehold aa 1 0 7 500 {}", "EX", "3600"],
    &["SET", "lock", "leasehold aa 1 9 7 500 {a b}", "EX", "3600"],
    &["SET", "lock", "leasehold aa 9007199254740991 9 7 600 {}", "EX", "36000"],
    &["SET", "lock", "leasehold aab 1 9 7 500 {}", "EX", "3600"],
];
const LAST_TOKENS: [&[&str]; 3] =
    [&["PING"], &["SET", "token", "9"], &["SET", "token", "99999999"]];
const TOMBSTONES: [&[&str]; 4] = [
    &["PING"],
    &["SET", "tombstone", "1", "EX", "3600"],
    &["SET", "tombstone", "ended", "EX", "36000"],
    &["SET", "tombstone", "revoked", "EX", "3600"],
];
/// The node's uptime in seconds, a call's arguments, and whether the shortcut answers it in some state.
const CALLS: [(u32, &str, bool); 9] = [
    (3, "vote 0 aa 1 1 7200000 3600000 100000000 600 {}", true),
    (9, "vote 8000 aa 2 2 7200000 3600000 100000000 600 {}", true),
    (2, "vote 0 aa 1 1 7200000 3600000 100000000 600 {}", false),
    (8, "vote 8000 aa 1 1 7200000 3600000 100000000 600 {}", false),
    (9, "vote 0 aa 1 1 7200000 3600000 101000001 600 {}", false),
    (9, "vote 0 aa 1 1 7200000 3600000 98999999 600 {}", false),
    (9, "vote 0 aa 1 1 7200000 3600000 0 600 {}", false),
    (1, "renew 8000 aa 7200000 600", true),
    (1, "release 8000 aa 7200000", true),
];

pub(super) fn shortcuts_equal_the_general_scripts(nodes: &Redlock) {
    let mut node = nodes.0[0].connect(TIMEOUT).expect("a connection");
    for (uptime, call, has_shortcut) in CALLS {
        let args: Vec<_> = call.split(' ').collect();
        let shortcut = script(&[&format!("shortcuts/{}", args[0])], uptime);
        let general =
            script(&["../../lua/common", "record", "../../lua/clock", "node", args[0]], uptime);
        let mut was_answered = false;
        for state in states() {
            let actual = run(&mut node, state, &shortcut, &args);
            let unchanged = run(&mut node, state, "return nil", &args);
            if actual != unchanged {
                assert_eq!(
                    actual,
                    run(&mut node, state, &general, &args),
                    "{call} after {state:?}"
                );
                was_answered = true;
            }
        }
        assert_eq!(was_answered, has_shortcut, "{call}");
    }
}

type State = [&'static [&'static str]; 3];

fn states() -> Vec<State> {
    let mut states = Vec::new();
    for lock_key in LOCK_KEYS {
        for last_token in LAST_TOKENS {
            states.extend(TOMBSTONES.map(|tombstone| [lock_key, last_token, tombstone]));
        }
    }
    states
}

/// Joins `files` to a script with a fixed time and uptime.
fn script(files: &[&str], uptime: u32) -> String {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/stores/redis/src/redlock/lua");
    let read = |file| std::fs::read_to_string(format!("{directory}/{file}.lua")).expect("a script");
    let source: String = ["../../lua/prelude", "keys"].iter().chain(files).map(read).collect();
    let info = format!("'run_id:node uptime_in_seconds:{uptime}'");
    source.replace("redis.call('TIME')", "{ 100, 0 }").replace("call('INFO', 'server')", &info)
}

/// Returns the script's reply, the values of the keys, and their ttls in hours.
fn run(
    node: &mut RedisConnection,
    state: State,
    script: &str,
    args: &[&str],
) -> (Reply, Reply, [i64; 4]) {
    let mut query = |command: &[&str]| node.query(command).expect("a reply");
    query(&["FLUSHDB"]);
    for command in state {
        query(command);
    }
    let reply = query(&[&["EVAL", script, "4"], &KEYS[..], args].concat());
    assert!(!reply.is_error(), "{reply:?}");
    let values = query(&[&["MGET"], &KEYS[..]].concat());
    (reply, values, KEYS.map(|key| (query(&["TTL", key]).integer() + 1800) / 3600))
}
