//! Tests of the harness that starts real servers.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;

use leasehold_testkit::Process;
use leasehold_testkit::server::{
    RedisConnection, RedisServer, RedisSetup, Reply, ServerKind, SqlKind, SqlServer, bin_dir,
    on_redis,
};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;

/// A timeout for replies that are not expected to arrive.
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(30);
const SERVE_VAR: &str = "LEASEHOLD_SERVE";

type Setup = fn(RedisSetup) -> RedisSetup;
type Body = fn(&RedisServer);

const TESTS: [(&str, Setup, Body); 12] = [
    ("runs_the_requested_product", default_setup, runs_requested_product),
    ("loses_data_on_restart_by_default", default_setup, loses_data),
    ("persistent_server_keeps_data_on_restart", RedisSetup::persistent, keeps_data),
    ("does_not_reply_while_paused", default_setup, pauses),
    ("counts_commands", default_setup, counts),
    ("tls_requires_trusting_its_ca", RedisSetup::tls, serves_tls),
    ("enforces_acl_rules", with_user, enforces_acl),
    ("requires_its_password", |setup| setup.password("sesame"), requires_password),
    ("listens_on_a_unix_socket", RedisSetup::socket, has_socket),
    ("applies_configuration_lines", |setup| setup.line("maxclients 77"), applies_line),
    ("servers_are_independent", default_setup, are_independent),
    ("exits_when_the_test_is_killed", default_setup, redis_exits_with_test),
];

fn main() -> std::process::ExitCode {
    // The `exits_when_the_test_is_killed` tests run this executable as the child that they kill.
    if let Ok(kind) = std::env::var(SERVE_VAR) {
        serve(&kind);
        return std::process::ExitCode::SUCCESS;
    }
    let mut trials = Vec::new();
    for kind in ServerKind::ALL {
        for (name, setup, body) in TESTS {
            let setup = setup(RedisSetup::new(kind));
            let name = format!("{}::{name}", kind.name());
            trials.push(Test::new(Tier::of_server(kind.name()), name, move || {
                on_redis(&setup, body)
            }));
        }
    }
    for kind in SqlKind::ALL {
        // core/tests/system covers persistence across restarts.
        let name = format!("{}::exits_when_the_test_is_killed", kind.name());
        trials.push(Test::new(Tier::of_server(kind.name()), name, move || {
            suite::completion(kind.name(), bin_dir(kind.name()).map(|_| sql_exits_with_test(kind)))
        }));
    }
    suite::run(4, trials)
}

fn default_setup(setup: RedisSetup) -> RedisSetup {
    setup
}

fn with_user(setup: RedisSetup) -> RedisSetup {
    setup.user("locker", "sesame", "~lock:* +get +set")
}

fn runs_requested_product(server: &RedisServer) {
    let info = server.admin(&["INFO", "server"]).text();
    let valkey = info.lines().any(|line| line.starts_with("valkey_version:"));
    let redis = info.lines().any(|line| line.starts_with("redis_version:")) && !valkey;
    let expected = match server.kind() {
        ServerKind::Redis | ServerKind::Redis6 | ServerKind::Redis8 => (true, false),
        ServerKind::Valkey | ServerKind::Valkey9 => (false, true),
    };
    assert_eq!((redis, valkey), expected, "{info}");
}

fn loses_data(server: &RedisServer) {
    let (port, before) = (server.port(), server.id());
    assert_eq!(server.admin(&["SET", "key", "value"]).text(), "OK");
    server.kill();
    let error = server.try_admin(&["PING"], SHORT_TIMEOUT).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotConnected);
    let error = TcpStream::connect(server.address()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    server.restart();
    assert_eq!(server.admin(&["GET", "key"]), Reply::Nil);
    assert_eq!(server.port(), port);
    assert_ne!(server.id(), before);
}

fn keeps_data(server: &RedisServer) {
    assert_eq!(server.admin(&["SET", "key", "value"]).text(), "OK");
    server.restart();
    assert_eq!(server.admin(&["GET", "key"]).text(), "value");
}

fn pauses(server: &RedisServer) {
    let mut client = server.connect(SHORT_TIMEOUT).unwrap();
    server.pause();
    client.send(&["PING"]).unwrap();
    let error = client.read().unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
    server.try_admin(&["PING"], SHORT_TIMEOUT).unwrap_err();
    server.resume();
    // The connection survives the pause.
    assert_eq!(client.read().unwrap().text(), "PONG");
    assert_eq!(server.admin(&["PING"]).text(), "PONG");
    // Killing a paused server must not hang.
    server.pause();
    server.kill();
}

fn counts(server: &RedisServer) {
    for _ in 0..3 {
        server.admin(&["GET", "key"]);
    }
    let script = "for i = 1, 10000 do redis.call('INCR', KEYS[1]) end return 1";
    assert_eq!(server.admin(&["EVAL", script, "1", "number"]).integer(), 1);
    let stats = server.commandstats();
    assert_eq!(stats["get"].0, 3);
    assert_eq!(stats["eval"].0, 1);
    assert_eq!(stats["incr"].0, 10_000);
    assert!(stats["eval"].1 > 0, "{stats:?}");
    server.reset_stats();
    assert!(!server.commandstats().contains_key("get"));
}

fn serves_tls(server: &RedisServer) {
    let ping = ping_over_tls(server, server);
    assert_eq!(ping, Ok("PONG".into()));
    // Another server's CA must not validate this server's certificate.
    let setup = RedisSetup::new(server.kind()).tls();
    let other = RedisServer::start(&setup).unwrap();
    let rejected = ping_over_tls(server, &other).unwrap_err();
    assert!(rejected.contains("certificate"), "{rejected}");
}

/// Sends PING over TLS, trusting the CA of `trusted`.
fn ping_over_tls(server: &RedisServer, trusted: &RedisServer) -> Result<String, String> {
    let mut cli = server.cli();
    cli.args(["--no-auth-warning", "-u", &server.tls_url(), "--cacert"]).arg(trusted.ca_path());
    let output = cli.arg("PING").output().expect("run the CLI");
    let (out, err) = (String::from_utf8(output.stdout), String::from_utf8(output.stderr));
    if output.status.success() {
        return Ok(out.unwrap().trim().to_owned());
    }
    Err(err.unwrap())
}

fn enforces_acl(server: &RedisServer) {
    assert!(server.user_url("locker").starts_with("redis://locker:sesame@127.0.0.1:"));
    let mut user = server.connect(TIMEOUT).unwrap();
    assert_eq!(user.query(&["AUTH", "locker", "sesame"]).unwrap().text(), "OK");
    assert_eq!(user.query(&["SET", "lock:1", "mine"]).unwrap().text(), "OK");
    for rejected in [&["SET", "other", "mine"][..], &["DEL", "lock:1"]] {
        let reply = user.query(rejected).unwrap();
        assert!(reply.is_error() && reply.text().starts_with("NOPERM"), "{reply:?}");
    }
    assert_eq!(server.admin(&["GET", "lock:1"]).text(), "mine");
}

fn requires_password(server: &RedisServer) {
    let mut other = RedisConnection::connect(server.address(), TIMEOUT).unwrap();
    assert!(other.query(&["PING"]).unwrap().text().starts_with("NOAUTH"));
    assert_eq!(server.admin(&["PING"]).text(), "PONG");
    assert_eq!(server.url(), format!("redis://:sesame@127.0.0.1:{}", server.port()));
}

fn has_socket(server: &RedisServer) {
    let mut socket = UnixStream::connect(server.socket_path()).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(b"PING\r\n").unwrap();
    let mut reply = [0; 7];
    socket.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+PONG\r\n");
}

fn applies_line(server: &RedisServer) {
    assert_eq!(server.admin(&["CONFIG", "GET", "maxclients"]).list()[1].text(), "77");
}

fn are_independent(server: &RedisServer) {
    let setup = RedisSetup::new(server.kind());
    let others: Vec<_> = (0..4).map(|_| RedisServer::start(&setup).unwrap()).collect();
    for (number, other) in others.iter().enumerate() {
        assert_eq!(other.admin(&["SET", "number", &number.to_string()]).text(), "OK");
    }
    for (number, other) in others.iter().enumerate() {
        assert_eq!(other.admin(&["GET", "number"]).text(), number.to_string());
    }
    assert_eq!(server.admin(&["GET", "number"]), Reply::Nil);
}

/// A killed test runs no destructors, so the kernel must terminate its servers.
fn redis_exits_with_test(server: &RedisServer) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let mut test = Process::start(command.env(SERVE_VAR, server.kind().name()));
    let port: u16 = test.wait_for("port ").parse().unwrap();
    let dir = test.wait_for("dir ");
    let mut client = RedisConnection::connect(([127, 0, 0, 1], port).into(), TIMEOUT).unwrap();
    assert_eq!(client.query(&["PING"]).unwrap().text(), "PONG");
    test.kill();
    let error = client.read().unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset));
    std::fs::remove_dir_all(dir).unwrap();
}

/// All server processes must exit, including PostgreSQL's per-connection backends.
#[allow(clippy::disallowed_methods, reason = "there is no notification when a port closes")]
fn sql_exits_with_test(kind: SqlKind) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let mut test = Process::start(command.env(SERVE_VAR, kind.name()));
    let port: u16 = test.wait_for("port ").parse().unwrap();
    let dir = test.wait_for("dir ");
    let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, port));
    let mut client = connect().unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    if kind == SqlKind::Postgres {
        // Send an SSLRequest, because PostgreSQL sends no greeting. It would also wait up to a
        // minute for a silent client, even during shutdown.
        client.write_all(&[0, 0, 0, 8, 4, 210, 22, 47]).unwrap();
    }
    client.read_exact(&mut [0]).unwrap();
    test.kill();
    // The connection's process exits first. The listener exits later without notice, so poll it.
    let _ = client.read_to_end(&mut Vec::new());
    let closed = (0..TIMEOUT.as_millis() / 20).any(|_| {
        std::thread::sleep(Duration::from_millis(20));
        connect().is_err()
    });
    assert!(closed, "the server still accepts connections");
    std::fs::remove_dir_all(dir).unwrap();
}

fn serve(kind: &str) {
    if let Some(kind) = SqlKind::ALL.into_iter().find(|candidate| candidate.name() == kind) {
        let server = SqlServer::start(kind).expect("start the server");
        server.restart();
        println!("port {}\ndir {}", server.port(), server.dir().display());
        let _ = std::io::stdin().read(&mut [0]);
        return;
    }
    let kind = ServerKind::ALL
        .into_iter()
        .find(|candidate| candidate.name() == kind)
        .expect("a known server kind");
    let server = RedisServer::start(&RedisSetup::new(kind)).expect("start the server");
    println!("port {}\ndir {}", server.port(), server.dir().display());
    // Block until killed.
    let _ = std::io::stdin().read(&mut [0]);
}
