//! Sharding proxies that look like a single server.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use leasehold::{Lease, ReleaseStatus};
use leasehold_testkit::backend::queued_together;
use leasehold_testkit::cases;
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::sim::redis::take_request;
use leasehold_testkit::suite::Case;

use super::{LONG_TTL, Outcome, setup};
use crate::doctor::diagnose;
use crate::support::{connect, is_busy};

pub(super) const CASES: &[Case<fn() -> Outcome>] =
    cases![concurrent_locks_reach_their_own_shards, doctor_finds_the_proxy];

fn concurrent_locks_reach_their_own_shards() -> Outcome {
    let shards = [RedisServer::start(&setup())?, RedisServer::start(&setup())?];
    let url = start_proxy(&shards, Routing::Hash);
    let names: Vec<_> = (0..16).map(|index| format!("job-{index}")).collect();
    let client = connect(&url);
    let other = connect(&url);
    // The first round connects, and loads the scripts.
    for _ in 0..2 {
        let leases =
            queued_together(names.iter().map(|name| client.lock(name).ttl(LONG_TTL).acquire()));
        let leases: Vec<_> = leases.into_iter().map(|lease| lease.expect("granted")).collect();
        assert!(names.iter().all(|name| is_busy(&other, name)));
        let statuses = queued_together(leases.iter().map(Lease::release));
        assert!(!statuses.iter().any(|status| matches!(status, ReleaseStatus::Lost(_))));
    }
    assert!(shards.iter().all(|shard| shard.commandstats().contains_key("evalsha")));
    Ok(())
}

fn doctor_finds_the_proxy() -> Outcome {
    let shards = [RedisServer::start(&setup())?, RedisServer::start(&setup())?];
    let find = |url: &str| {
        diagnose(&connect(url)).into_iter().find(|finding| finding.code == "SHARDING_PROXY")
    };
    for (routing, expected) in [
        (Routing::Hash, "is a sharding proxy"),
        (Routing::Prefix, "shards by prefix"),
        (Routing::OneSlot, "multi-locks fail"),
    ] {
        let url = start_proxy(&shards, routing);
        let finding = find(&url).expect(expected);
        assert!(finding.message.contains(expected), "{finding:?}");
        assert!(find(&format!("{url}?protocol=2")).is_none());
    }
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
        // The message would arrive on this connection, at a time that this proxy does not expect.
        if args.iter().any(|arg| arg == b"PUBLISH") {
            client.write_all(b":0\r\n")?;
            continue;
        }
        let is_script = args[0].starts_with(b"EVAL");
        if routing == Routing::OneSlot && is_script && args[2] != b"6" {
            client.write_all(b"-CROSSSLOT Keys in request don't hash to the same slot\r\n")?;
            continue;
        }
        if routing == Routing::Prefix && is_script && args[2] == b"0" {
            return Ok(());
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
