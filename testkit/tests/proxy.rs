//! Tests each proxy fault against a real Redis server, from both the client's and the server's
//! side.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use leasehold::raw::{BootClock, Clock};
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{
    RedisConnection, RedisServer, RedisSetup, Reply, ServerKind, on_redis,
};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;

use Direction::{ToClient, ToServer};

const TIMEOUT: Duration = Duration::from_secs(30);
/// A timeout for replies that are not expected to arrive.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

type Body = fn(&RedisServer, &Proxy);

const TESTS: [(&str, Body); 23] = [
    ("forwards_bytes_in_both_directions", forwards),
    ("forwards_a_half_close", forwards_half_close),
    ("forwards_a_server_disconnect", forwards_disconnect),
    ("black_hole_to_server", black_hole_to_server),
    ("black_hole_to_client", black_hole_to_client),
    ("held_requests_are_delivered_in_order", hold_to_server),
    ("held_replies_are_delivered_in_order", hold_to_client),
    ("held_bytes_are_not_overtaken", not_overtaken),
    ("pending_cut_resets_after_heal", cut_behind_delay),
    ("held_request_outlives_its_client", outlives_client),
    ("held_request_outlives_its_server", outlives_server),
    ("cut_within_a_request", cut_within_request),
    ("cut_after_a_request", cut_after_request),
    ("cut_within_a_reply", cut_within_reply),
    ("delay_preserves_order", delays),
    ("reset_is_seen_by_both_sides", resets),
    ("half_open_resets_only_the_client", half_open),
    ("refuses_and_accepts_connections", refuses),
    ("unreachable_server_resets_the_client", unreachable),
    ("selects_by_number_and_by_first_bytes", selects),
    ("cuts_a_subscriber_between_publish_and_delivery", cuts_subscriber),
    ("drops_the_reply_of_an_executed_request", drops_reply),
    ("trigger_matches_across_two_reads", holds_from_pattern),
];

fn main() -> std::process::ExitCode {
    let trial = |(name, body): (&str, Body)| {
        Test::new(Tier::Basic, name, move || {
            on_redis(&RedisSetup::new(ServerKind::Redis), |server| {
                body(server, &Proxy::start(server.address()));
            })
        })
    };
    suite::run(4, TESTS.map(trial))
}

fn client(proxy: &Proxy) -> RedisConnection {
    RedisConnection::connect(proxy.address(), TIMEOUT).unwrap()
}

fn short_timeout_client(proxy: &Proxy) -> RedisConnection {
    RedisConnection::connect(proxy.address(), SHORT_TIMEOUT).unwrap()
}

fn assert_no_reply(client: &mut RedisConnection) {
    let error = client.read().unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
}

fn assert_reset(client: &mut RedisConnection) {
    assert_eq!(client.read().unwrap_err().kind(), ErrorKind::ConnectionReset);
}

/// Polls `condition` without sleeping, because each check is a round trip to the server.
fn eventually(what: &str, condition: impl Fn() -> bool) {
    let end = BootClock.now() + TIMEOUT;
    while !condition() {
        assert!(BootClock.now() < end, "timed out waiting until {what}");
    }
}

fn has_value(server: &RedisServer, key: &str, value: &str) -> bool {
    server.admin(&["GET", key]).text() == value
}

/// Returns the number of the server's clients with this name.
fn clients_named(server: &RedisServer, name: &str) -> usize {
    let list = server.admin(&["CLIENT", "LIST"]).text();
    list.lines().filter(|line| line.contains(&format!(" name={name} "))).count()
}

fn forwards(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    let big: Vec<u8> = (0..5_000_000_u32).map(|n| (n % 251) as u8).collect();
    assert_eq!(client.query(&[b"SET", b"big", &big[..]]).unwrap().text(), "OK");
    assert_eq!(client.query(&["GET", "big"]).unwrap(), Reply::Bulk(big.clone()));
    assert_eq!(server.admin(&["GET", "big"]), Reply::Bulk(big));
    let stats = proxy.stats();
    assert_eq!((stats.accepted, stats.open(), stats.cut), (1, 1, 0));
    for counts in [stats.to_server, stats.to_client] {
        assert!(counts.received > 5_000_000 && counts.received == counts.delivered, "{counts:?}");
    }
    drop(client);
    let stats = proxy.wait_for(|stats| stats.connections.is_empty());
    assert!(stats.to_client.delivered > 5_000_000 && stats.cut == 0, "{stats:?}");
}

fn forwards_half_close(_: &RedisServer, proxy: &Proxy) {
    let mut client = TcpStream::connect(proxy.address()).unwrap();
    client.write_all(b"PING\r\n").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut reply = Vec::new();
    client.read_to_end(&mut reply).unwrap();
    assert_eq!(reply, b"+PONG\r\n");
}

fn forwards_disconnect(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    assert_eq!(client.query(&["PING"]).unwrap().text(), "PONG");
    server.kill();
    let error = client.read().unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset));
}

fn black_hole_to_server(server: &RedisServer, proxy: &Proxy) {
    let mut client = short_timeout_client(proxy);
    assert_eq!(client.query(&["PING"]).unwrap().text(), "PONG");
    proxy.set_all(Fault::BlackHole);
    client.send(&["SET", "key", "value"]).unwrap();
    proxy.wait_for(|stats| stats.to_server.discarded > 0);
    assert_no_reply(&mut client);
    assert_eq!(server.admin(&["GET", "key"]), Reply::Nil);
    // The fault also applies to new connections, and hides their close from the server.
    let mut other = short_timeout_client(proxy);
    other.send(&["PING"]).unwrap();
    assert_no_reply(&mut other);
    drop(other);
    let stats = proxy.wait_for(|stats| !stats.connections[&2].client_open);
    assert!(stats.connections[&2].server_open);
    // After healing, an intact connection continues, and one that lost bytes is reset.
    let mut idle = self::client(proxy);
    proxy.heal();
    assert_reset(&mut client);
    assert_eq!(idle.query(&["GET", "key"]).unwrap(), Reply::Nil);
    proxy.wait_for(|stats| stats.connections.len() == 1);
}

fn black_hole_to_client(server: &RedisServer, proxy: &Proxy) {
    let mut client = short_timeout_client(proxy);
    proxy.set(Selector::All, ToClient, Fault::BlackHole);
    client.send(&["SET", "key", "value"]).unwrap();
    proxy.wait_for(|stats| stats.to_client.discarded == 5);
    assert_no_reply(&mut client);
    assert!(has_value(server, "key", "value"));
    proxy.heal();
    assert_reset(&mut client);
    assert_eq!(self::client(proxy).query(&["GET", "key"]).unwrap().text(), "value");
}

fn push_100(client: &mut RedisConnection) {
    for number in 0..100 {
        client.send(&["RPUSH", "list", &number.to_string()]).unwrap();
    }
}

fn assert_pushed(server: &RedisServer, client: &mut RedisConnection) {
    for number in 1..=100 {
        assert_eq!(client.read().unwrap().integer(), number);
    }
    let list = server.admin(&["LRANGE", "list", "0", "-1"]);
    assert!(list.list().iter().map(Reply::integer).eq(0..100), "{list:?}");
}

fn hold_to_server(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    proxy.set(Selector::All, ToServer, Fault::Hold);
    push_100(&mut client);
    proxy.wait_for(|stats| {
        stats.to_server.held == stats.to_server.received && stats.to_server.held > 3000
    });
    assert_eq!(server.admin(&["LLEN", "list"]).integer(), 0);
    proxy.heal();
    assert_pushed(server, &mut client);
    assert_eq!(proxy.stats().to_server.held, 0);
}

fn hold_to_client(server: &RedisServer, proxy: &Proxy) {
    let mut client = short_timeout_client(proxy);
    proxy.set(Selector::All, ToClient, Fault::Hold);
    push_100(&mut client);
    // ":1\r\n" to ":100\r\n".
    proxy.wait_for(|stats| stats.to_client.held == 9 * 4 + 90 * 5 + 6);
    assert_no_reply(&mut client);
    proxy.heal();
    assert_pushed(server, &mut client);
}

fn not_overtaken(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    // This selector stops matching once the client has sent more bytes.
    let short = Selector::FirstBytes(std::sync::Arc::new(|head| head.len() < 50));
    proxy.set(short, ToServer, Fault::Hold);
    client.send(&["APPEND", "key", "a"]).unwrap();
    proxy.wait_for(|stats| stats.to_server.held > 0);
    client.send(&["APPEND", "key", "bb"]).unwrap();
    proxy.wait_for(|stats| stats.to_server.received > 50);
    proxy.heal();
    for length in [1, 3] {
        assert_eq!(client.read().unwrap().integer(), length);
    }
    assert!(has_value(server, "key", "abb"));
}

fn cut_behind_delay(_: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    proxy.set(Selector::All, ToClient, Fault::Delay(TIMEOUT));
    client.send(&["ECHO", "one"]).unwrap();
    proxy.wait_for(|stats| stats.to_client.received > 0);
    proxy.set(Selector::All, ToClient, Fault::CutAfter(0));
    client.send(&["ECHO", "two"]).unwrap();
    proxy.wait_for(|stats| stats.to_client.discarded > 0);
    proxy.heal();
    // Without a reset, the client would mistake the next reply for the reply to "two".
    assert_reset(&mut client);
}

fn outlives_client(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    // The delayed request must still use the connection's selected database.
    assert_eq!(client.query(&["SELECT", "3"]).unwrap().text(), "OK");
    proxy.set(Selector::All, ToServer, Fault::Hold);
    client.send(&["SET", "late", "value"]).unwrap();
    proxy.wait_for(|stats| stats.to_server.held > 0);
    drop(client);
    let stats = proxy.wait_for(|stats| !stats.connections[&1].client_open);
    assert!(stats.connections[&1].server_open && stats.to_server.held > 0, "{stats:?}");
    assert_eq!(server.admin(&["DBSIZE"]).integer(), 0);
    proxy.heal();
    // The server closes the connection only after it has read everything.
    proxy.wait_for(|stats| stats.connections.is_empty());
    assert_eq!(server.admin(&["SELECT", "3"]).text(), "OK");
    assert!(has_value(server, "late", "value"));
}

fn outlives_server(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    proxy.set(Selector::All, ToServer, Fault::Hold);
    client.send(&["SET", "late", "value"]).unwrap();
    proxy.wait_for(|stats| stats.to_server.held > 0);
    server.restart();
    drop(client);
    proxy
        .wait_for(|stats| !stats.connections[&1].client_open && !stats.connections[&1].server_open);
    assert_eq!(proxy.replay(Selector::All), [b"+OK\r\n"]);
    assert!(has_value(server, "late", "value"));
    proxy.heal();
    proxy.wait_for(|stats| stats.connections.is_empty() && stats.to_server.held == 0);
}

/// The encoded length of `SET key value`.
const SET_BYTES: u64 = 4 + 9 + 9 + 11;

fn cut_within_request(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    assert_eq!(client.query(&["SET", "key", "other"]).unwrap().text(), "OK");
    proxy.set(Selector::All, ToServer, Fault::CutAfter(SET_BYTES - 1));
    client.send(&["SET", "key", "value"]).unwrap();
    assert_reset(&mut client);
    let stats = proxy.wait_for(|stats| stats.connections.is_empty());
    assert_eq!((stats.to_server.delivered, stats.to_server.discarded), (2 * SET_BYTES - 1, 1));
    assert_eq!(stats.cut, 1);
    eventually("the server sees the disconnect", || clients_named(server, "") == 1);
    assert!(has_value(server, "key", "other"));
}

fn cut_after_request(server: &RedisServer, proxy: &Proxy) {
    proxy.set(Selector::All, ToServer, Fault::CutAfter(SET_BYTES));
    // The limit applies to each connection separately.
    for round in 1..=2 {
        server.admin(&["DEL", "key"]);
        let mut client = client(proxy);
        client.send(&["SET", "key", "value"]).unwrap();
        assert_reset(&mut client);
        eventually("the server executes the request", || has_value(server, "key", "value"));
        assert_eq!(proxy.wait_for(|stats| stats.connections.is_empty()).cut, round);
    }
}

fn cut_within_reply(server: &RedisServer, proxy: &Proxy) {
    server.admin(&["SET", "key", "value"]);
    proxy.set(Selector::All, ToClient, Fault::CutAfter(6));
    let mut client = TcpStream::connect(proxy.address()).unwrap();
    client.write_all(b"GET key\r\n").unwrap();
    let mut reply = Vec::new();
    client.read_to_end(&mut reply).unwrap();
    assert_eq!(reply, b"$5\r\nva");
}

fn delays(_: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    for direction in Direction::BOTH {
        proxy.heal();
        proxy.set(Selector::All, direction, Fault::Delay(SHORT_TIMEOUT));
        let (start, before) = (BootClock.now(), proxy.stats().to_server.received);
        client.send(&["ECHO", "one"]).unwrap();
        proxy.wait_for(|stats| stats.to_server.received > before);
        // The second request must not overtake the first.
        client.send(&["ECHO", "two"]).unwrap();
        assert_eq!(client.read().unwrap().text(), "one");
        assert!(BootClock.now() - start >= SHORT_TIMEOUT);
        assert_eq!(client.read().unwrap().text(), "two");
    }
}

fn resets(server: &RedisServer, proxy: &Proxy) {
    let (mut first, mut second) = (client(proxy), client(proxy));
    for client in [&mut first, &mut second] {
        assert_eq!(client.query(&["CLIENT", "SETNAME", "tester"]).unwrap().text(), "OK");
    }
    assert_eq!(clients_named(server, "tester"), 2);
    proxy.reset(Selector::Number(1));
    assert_reset(&mut first);
    eventually("the server has one client left", || clients_named(server, "tester") == 1);
    assert_eq!(second.query(&["PING"]).unwrap().text(), "PONG");
    assert_eq!(proxy.stats().cut, 1);
}

fn half_open(server: &RedisServer, proxy: &Proxy) {
    let mut client = client(proxy);
    assert_eq!(client.query(&["CLIENT", "SETNAME", "tester"]).unwrap().text(), "OK");
    proxy.half_open(Selector::All);
    assert_reset(&mut client);
    let stats = proxy.stats();
    assert!(!stats.connections[&1].client_open && stats.connections[&1].server_open, "{stats:?}");
    assert_eq!(clients_named(server, "tester"), 1);
    proxy.heal();
    eventually("the server sees the disconnect", || clients_named(server, "tester") == 0);
}

fn refuses(server: &RedisServer, proxy: &Proxy) {
    let mut before = client(proxy);
    proxy.refuse_connections();
    let error = TcpStream::connect(proxy.address()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    assert_eq!(before.query(&["PING"]).unwrap().text(), "PONG");
    proxy.accept_connections();
    assert_eq!(client(proxy).query(&["PING"]).unwrap().text(), "PONG");
    // Only new connections go to a new target.
    let other = RedisServer::start(&RedisSetup::new(server.kind())).unwrap();
    proxy.set_target(other.address());
    assert_eq!(client(proxy).query(&["SET", "key", "value"]).unwrap().text(), "OK");
    assert!(has_value(&other, "key", "value"));
    assert_eq!(before.query(&["GET", "key"]).unwrap(), Reply::Nil);
}

fn unreachable(server: &RedisServer, proxy: &Proxy) {
    server.kill();
    // The reset can arrive during the connect, the write or the read.
    let result = RedisConnection::connect(proxy.address(), TIMEOUT)
        .and_then(|mut client| client.query(&["PING"]));
    let kind = result.unwrap_err().kind();
    assert!(matches!(kind, ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{kind}");
    assert_eq!(proxy.stats().unreachable, 1);
    server.restart();
    assert_eq!(client(proxy).query(&["PING"]).unwrap().text(), "PONG");
}

fn selects(server: &RedisServer, proxy: &Proxy) {
    proxy.set(Selector::containing("SUBSCRIBE"), ToClient, Fault::Hold);
    let (mut plain, mut subscriber) = (short_timeout_client(proxy), short_timeout_client(proxy));
    assert_eq!(plain.query(&["PING"]).unwrap().text(), "PONG");
    // The selector does not match until the client sends the pattern.
    assert_eq!(subscriber.query(&["PING"]).unwrap().text(), "PONG");
    subscriber.send(&["SUBSCRIBE", "channel"]).unwrap();
    assert_no_reply(&mut subscriber);
    assert_eq!(server.admin(&["PUBLISH", "channel", "news"]).integer(), 1);
    assert_eq!(plain.query(&["PING"]).unwrap().text(), "PONG");
    // The latest matching fault applies.
    proxy.set(Selector::Number(2), ToClient, Fault::Pass);
    proxy.set(Selector::Number(1), ToClient, Fault::BlackHole);
    assert_eq!(server.admin(&["PUBLISH", "channel", "more"]).integer(), 1);
    for word in ["1", "news", "more"] {
        assert_eq!(subscriber.read().unwrap().list()[2].text(), word);
    }
    plain.send(&["PING"]).unwrap();
    assert_no_reply(&mut plain);
}

fn cuts_subscriber(server: &RedisServer, proxy: &Proxy) {
    let counter = proxy.add_trigger(ToClient, "grant-1", Action::Count, 5);
    let trigger = proxy.add_trigger(ToClient, "grant-2", Action::Cut, 1);
    for round in 1..=2 {
        let mut subscriber = client(proxy);
        subscriber.query(&["SUBSCRIBE", "channel"]).unwrap();
        assert_eq!(server.admin(&["PUBLISH", "channel", "grant-1"]).integer(), 1);
        assert_eq!(subscriber.read().unwrap().list()[2].text(), "grant-1");
        // The server counts the message as delivered.
        assert_eq!(server.admin(&["PUBLISH", "channel", "grant-2"]).integer(), 1);
        if round == 1 {
            assert_reset(&mut subscriber);
        } else {
            // The trigger fires only once.
            assert_eq!(subscriber.read().unwrap().list()[2].text(), "grant-2");
        }
        let stats = proxy.wait_for(|stats| stats.fired(trigger) == 1);
        assert_eq!(stats.fired(counter), round);
    }
}

fn drops_reply(server: &RedisServer, proxy: &Proxy) {
    let trigger = proxy.add_trigger(ToServer, "lost:", Action::DropReply, 2);
    // The second request spans multiple reads.
    for (round, value) in [(1, "short".to_owned()), (2, "long".repeat(100_000))] {
        let mut client = client(proxy);
        assert_eq!(client.query(&["PING"]).unwrap().text(), "PONG");
        let key = format!("lost:{round}");
        client.send(&["SET", &key, &value]).unwrap();
        assert_reset(&mut client);
        let stats = proxy.wait_for(|stats| stats.fired(trigger) == round);
        assert_eq!(stats.to_client.discarded, 5 * round);
        assert!(has_value(server, &key, &value));
    }
    assert_eq!(client(proxy).query(&["GET", "lost:1"]).unwrap().text(), "short");
}

fn holds_from_pattern(server: &RedisServer, proxy: &Proxy) {
    let trigger = proxy.add_trigger(ToServer, "acquire", Action::Hold, 1);
    let mut client = TcpStream::connect(proxy.address()).unwrap();
    client.write_all(b"SET acq").unwrap();
    proxy.wait_for(|stats| stats.to_server.delivered == 7);
    client.write_all(b"uire now\r\n").unwrap();
    let stats = proxy.wait_for(|stats| stats.fired(trigger) == 1);
    assert_eq!(stats.to_server.held, 10);
    // Other connections are unaffected, because the trigger fires only once.
    let mut other = self::client(proxy);
    assert_eq!(other.query(&["SET", "acquire", "first"]).unwrap().text(), "OK");
    assert!(has_value(server, "acquire", "first"));
    proxy.heal();
    let mut reply = [0; 5];
    client.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n");
    assert!(has_value(server, "acquire", "now"));
}
