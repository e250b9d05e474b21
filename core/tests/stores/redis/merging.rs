//! Calls that share a script call, and the servers on which they must not.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{Client, ErrorKind, Lease, Name, ReleaseStatus, Result};
use leasehold_testkit::backend::queued_together;
use leasehold_testkit::cases;
use leasehold_testkit::contract::MINIMAL_ACL;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, Twemproxy};
use leasehold_testkit::sim::redis::take_request;
use leasehold_testkit::suite::{Case, Test};
use leasehold_testkit::tier::Tier;

use super::{LONG_TTL, Outcome, setup};
use crate::support::{acquire, connect, eventually, is_busy};

const CASES: &[Case<fn() -> Outcome>] = cases![
    denied_key_fails_only_its_lock,
    sharding_proxy_with_resp3_gets_single_calls,
    proxy_that_routes_by_prefix_gets_single_calls,
    crossslot_turns_merging_off,
    full_server_is_not_probed_for_each_call,
];
const VERSION_CASES: &[super::VersionCase] =
    cases![merged_locks_fail_independently, merged_calls_to_a_replica_are_an_outage];
const PROXY_CASES: &[Case<fn() -> Outcome>] = cases![twemproxy_gets_single_calls];

pub(super) fn tests() -> Vec<Test> {
    let suites = [
        super::own_servers(Tier::Basic, "redis", CASES),
        super::on_version(Tier::Basic, ServerKind::Redis, VERSION_CASES),
        super::own_servers(Tier::Rest, "twemproxy", PROXY_CASES),
    ];
    let on_version = |kind| super::on_version(Tier::Rest, kind, VERSION_CASES);
    suites.into_iter().chain(super::OTHER_VERSIONS.map(on_version)).flatten().collect()
}

/// Tries all `names` at once. A busy lock gives `None`.
fn try_together(client: &Client, names: &[impl AsRef<str>]) -> Vec<Result<Option<Lease>>> {
    let locks: Vec<_> = names.iter().map(|name| client.lock(name.as_ref()).ttl(LONG_TTL)).collect();
    queued_together(
        locks.into_iter().map(async |lock| lock.try_acquire().await.map(|lease| lease.ok())),
    )
}

fn hold_together(client: &Client, names: &[impl AsRef<str>]) -> Vec<Lease> {
    let results = try_together(client, names);
    results.into_iter().map(|result| result.expect("a response").expect("a free lock")).collect()
}

fn release_together(leases: &[Lease]) -> Vec<ReleaseStatus> {
    queued_together(leases.iter().map(Lease::release))
}

/// Returns a client of `server` that has begun to merge its calls.
fn merging_client(server: &RedisServer, url: &str) -> Client {
    let client = connect(url);
    eventually("calls are merged", || {
        server.reset_stats();
        release_together(&hold_together(&client, &["job-1", "job-2"]));
        server.commandstats().get("evalsha").is_some_and(|(calls, _)| *calls == 2)
    });
    client
}

fn merged_locks_fail_independently(kind: ServerKind) -> Outcome {
    let server = RedisServer::start(&RedisSetup::new(kind))?;
    let client = merging_client(&server, &server.url());
    let _busy = acquire(&client, "busy", LONG_TTL);
    server.admin(&["RPUSH", "data", "x"]);
    let keys = LockKeys::new("", Dialect::Plain, &Name::new("damaged").expect("a name"));
    server.admin(&["RPUSH", &keys.state, "x"]);

    server.reset_stats();
    let results = try_together(&client, &["first", "busy", "data", "damaged", "last"]);
    let [first, busy, data, damaged, last] = <[_; 5]>::try_from(results).expect("five results");
    assert!(busy.expect("a response").is_none());
    assert_eq!(data.expect_err("a list").kind(), ErrorKind::InvalidInput);
    assert!(damaged.expect_err("a damaged state").message().contains("WRONGTYPE"));
    let leases = [first, last].map(|result| result.expect("a response").expect("a free lock"));
    // Each of the free locks has the thin form, although the call had a busy one.
    assert_eq!(server.admin(&["KEYS", "*:holders:*"]).list().len(), 1);

    server.admin(&["DEL", "first"]);
    let statuses = release_together(&leases);
    assert!(
        matches!(statuses[..], [ReleaseStatus::Lost(_), ReleaseStatus::Released]),
        "{statuses:?}"
    );
    Ok(())
}

fn merged_calls_to_a_replica_are_an_outage(kind: ServerKind) -> Outcome {
    let server = RedisServer::start(&RedisSetup::new(kind))?;
    let client = merging_client(&server, &server.url());
    server.admin(&["REPLICAOF", "127.0.0.1", "1"]);
    for result in try_together(&client, &["first", "second"]) {
        assert_eq!(result.expect_err("no writes").kind(), ErrorKind::StoreUnavailable);
    }
    Ok(())
}

/// The server rejects the merged call as a whole. Merging needs no command beyond the documented ACL.
fn denied_key_fails_only_its_lock() -> Outcome {
    let rules = MINIMAL_ACL.replace("~*", "~job-* ~leasehold:*");
    let server = RedisServer::start(&setup().password("admin").user("locks", "pw", &rules))?;
    let client = merging_client(&server, &server.user_url("locks"));
    let results = try_together(&client, &["job-1", "denied", "job-2"]);
    assert!(matches!(results[..], [Ok(Some(_)), Err(_), Ok(Some(_))]), "{results:?}");
    assert!(results[1].as_ref().is_err_and(|error| error.message().contains("NOPERM")));
    server.reset_stats();
    let _leases = hold_together(&client, &["job-3", "job-4"]);
    assert_eq!(server.commandstats()["evalsha"].0, 2, "later calls are not merged");
    Ok(())
}

fn full_server_is_not_probed_for_each_call() -> Outcome {
    let server = RedisServer::start(&setup())?;
    let client = connect(&server.url());
    let _lease = acquire(&client, "loads-the-script", LONG_TTL);
    server.admin(&["CONFIG", "SET", "maxmemory", "1"]);
    server.reset_stats();
    for _ in 0..10 {
        assert!(try_together(&client, &["first", "second"]).iter().all(Result::is_err));
    }
    let scripts = server.commandstats()["eval"].0;
    assert!(scripts < 3 * 33, "{scripts} scripts, of which a probe has 33");
    Ok(())
}

/// A merged call would run on its first lock's shard, and exclude no caller of the others.
fn assert_excludes_single_callers(url: &str) {
    let names: Vec<_> = (0..16).map(|index| format!("job-{index}")).collect();
    let client = connect(url);
    let other = connect(url);
    for _ in 0..5 {
        let leases = hold_together(&client, &names);
        assert!(names.iter().all(|name| is_busy(&other, name)));
        assert!(release_together(&leases).iter().all(|status| *status == ReleaseStatus::Released));
    }
}

fn twemproxy_gets_single_calls() -> Outcome {
    let proxy = Twemproxy::start()?;
    assert_excludes_single_callers(&proxy.url());
    Ok(())
}

fn sharding_proxy_with_resp3_gets_single_calls() -> Outcome {
    let shards = [RedisServer::start(&setup())?, RedisServer::start(&setup())?];
    assert_excludes_single_callers(&start_proxy(&shards, Routing::Hash));
    assert!(shards.iter().all(|shard| shard.commandstats().contains_key("evalsha")));
    Ok(())
}

fn proxy_that_routes_by_prefix_gets_single_calls() -> Outcome {
    let shards = [RedisServer::start(&setup())?, RedisServer::start(&setup())?];
    assert_excludes_single_callers(&start_proxy(&shards, Routing::Prefix));
    Ok(())
}

fn crossslot_turns_merging_off() -> Outcome {
    let shards = [RedisServer::start(&setup())?];
    assert_excludes_single_callers(&start_proxy(&shards, Routing::OneSlot));
    Ok(())
}

#[derive(Clone, Copy, PartialEq)]
enum Routing {
    Hash,
    /// Keys that start with `job-1` have the second shard.
    Prefix,
    /// A script may have only one lock's keys.
    OneSlot,
}

/// Starts a proxy that speaks RESP3, unlike twemproxy, and returns its URL. It sends
/// each command to the shard of its first key.
#[allow(clippy::disallowed_methods, reason = "the threads end with the test's process")]
fn start_proxy(shards: &[RedisServer], routing: Routing) -> String {
    let shards: Vec<_> = shards.iter().map(RedisServer::address).collect();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("redis://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let shards = shards.clone();
            std::thread::spawn(move || serve(&client, &shards, routing));
        }
    });
    url
}

fn serve(mut client: &TcpStream, shards: &[SocketAddr], routing: Routing) -> io::Result<()> {
    let shards: Vec<_> = shards.iter().map(TcpStream::connect).collect::<io::Result<_>>()?;
    client.set_nodelay(true)?;
    let mut input = Vec::new();
    loop {
        let Some(args) = take_request(&mut input).map_err(io::Error::other)? else {
            let mut chunk = [0; 4096];
            match client.read(&mut chunk)? {
                0 => return Ok(()),
                length => input.extend(&chunk[..length]),
            }
            continue;
        };
        let is_script = args[0].starts_with(b"EVAL");
        if routing == Routing::OneSlot && is_script && args[2] != b"6" {
            client.write_all(b"-CROSSSLOT Keys in request don't hash to the same slot\r\n")?;
            continue;
        }
        if routing == Routing::Prefix && is_script && args[2] == b"0" {
            client.write_all(b"-invalid request\r\n")?;
            continue;
        }
        let key = args.get(if is_script { 3 } else { 1 }).map_or(&[][..], Vec::as_slice);
        let hash: usize = match routing {
            Routing::Prefix => key.starts_with(b"job-1").into(),
            _ => key.iter().map(|byte| usize::from(*byte)).sum(),
        };
        // The handshake's commands stay together.
        let has_key = is_script || args[0] == b"SET" || args[0] == b"DEL";
        let mut shard = &shards[if has_key { hash % shards.len() } else { 0 }];
        shard.write_all(&redis::Cmd::new().arg(&args).get_packed_command())?;
        redis::Parser::new()
            .parse_value(Relay { from: shard, to: client })
            .map_err(io::Error::other)?;
    }
}

/// Passes on the bytes that are read through it.
struct Relay<'a> {
    from: &'a TcpStream,
    to: &'a TcpStream,
}

impl Read for Relay<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(buffer)?;
        self.to.write_all(&buffer[..length]).map(|()| length)
    }
}
