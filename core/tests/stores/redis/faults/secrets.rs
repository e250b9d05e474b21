//! Passwords and attempt ids never appear in errors, their causes, debug output, logs of any level,
//! or TLS traffic.

use std::fmt::{Debug, Write as _};
use std::sync::{Mutex, PoisonError};

use leasehold::{Client, Error, ErrorKind, block_on};
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{RedisServer, RedisSetup};
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber, span};

use super::fixture::{
    Fixture, LONG_TTL, SHORT_TTL, TIMEOUT, Test, eventually, now, recv_loss, report, watch_loss,
};

pub(super) const TESTS: &[Test] = &[
    Test { name: "errors_omit_password", setup: with_users, body: errors_omit_password },
    Test {
        name: "password_echoed_by_server_is_redacted",
        setup: without_hello,
        body: password_echoed_by_server_is_redacted,
    },
    Test {
        name: "output_omits_attempt_ids",
        setup: std::convert::identity,
        body: output_omits_attempt_ids,
    },
    Test {
        name: "tls_traffic_has_no_plaintext",
        setup: with_tls,
        body: tls_traffic_has_no_plaintext,
    },
    Test {
        name: "certificate_for_wrong_host_is_rejected",
        setup: with_wrong_host,
        body: certificate_for_wrong_host_is_rejected,
    },
    Test {
        name: "certificate_from_unknown_ca_is_rejected",
        setup: with_tls,
        body: certificate_from_unknown_ca_is_rejected,
    },
];

/// Contains characters that are special in a URL.
const PASSWORD: &str = "c4n4ry/p@ss:w%rd?#";
/// `PASSWORD` percent-encoded, including one character that needs no encoding.
const ENCODED: &str = "c%34n4ry%2Fp%40ss%3Aw%25rd%3F%23";
/// Substrings that reveal either form of the password.
const PASSWORD_FRAGMENTS: [&str; 4] = ["n4ry", "p@ss", "p%40ss", "w%rd"];

fn with_users(setup: RedisSetup) -> RedisSetup {
    setup.line(&format!("user locks on >{PASSWORD} ~* &* +@all")).line(&format!(
        "user restricted on >{PASSWORD} ~* &* +hello +auth +client +subscribe +ping"
    ))
}

fn without_hello(setup: RedisSetup) -> RedisSetup {
    with_users(setup).line("rename-command HELLO \"\"")
}

fn with_tls(setup: RedisSetup) -> RedisSetup {
    setup.tls().password("n4ry")
}

fn with_wrong_host(setup: RedisSetup) -> RedisSetup {
    setup.tls_for(&["elsewhere.example"]).password("n4ry")
}

fn assert_no_password(context: &str, text: &str) {
    for fragment in PASSWORD_FRAGMENTS {
        assert!(!text.contains(fragment), "{context} contains the password: {text}");
    }
}

fn assert_error_redacted(context: &str, error: &Error) {
    let causes = error.causes().join("\n");
    let mut sources = String::new();
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        let _ = write!(sources, "{cause} {cause:?}");
        source = cause.source();
    }
    assert_no_password(context, &format!("{error} {error:?} {error:#?} {causes} {sources}"));
}

fn assert_debug_redacted(context: &str, value: &impl Debug) {
    assert_no_password(context, &format!("{value:?} {value:#?}"));
}

fn errors_omit_password(fixture: &Fixture<'_>) {
    let port = fixture.proxy.port();
    let url = |user: &str| format!("redis://{user}:{ENCODED}@127.0.0.1:{port}");
    let parsed = leasehold::parse_url(&url("locks")).expect("valid URL");
    assert_no_password("the URL", &format!("{parsed} {parsed:?}"));

    let client = leasehold::connect(&url("locks")).expect("create a client");
    block_on(client.ping()).expect("the password is correct");
    assert_debug_redacted("the client", &client);
    assert_debug_redacted("the lock", &client.lock("secret"));
    let lease = client.lock("secret").acquire_blocking().expect("acquire");
    assert_debug_redacted("the lease", &lease);
    block_on(lease.release());

    let assert_fails = |context: &str, client: &Client, kind: ErrorKind| {
        for result in [
            block_on(client.ping()),
            client.lock("secret").ttl(SHORT_TTL).acquire_blocking().map(drop),
            block_on(client.inspect("secret")).map(drop),
        ] {
            let error = result.expect_err(context);
            report(&format!("{context}: {error}"));
            assert_eq!(error.kind(), kind, "{context}: {error}");
            assert_error_redacted(context, &error);
        }
    };
    let restricted = leasehold::connect(&url("restricted")).expect("create a client");
    block_on(restricted.ping()).expect("PING is allowed");
    let error = block_on(restricted.inspect("secret")).expect_err("permission denied");
    assert!(
        error.kind() == ErrorKind::StoreFailed && error.message().contains("NOPERM"),
        "{error}"
    );
    assert_error_redacted("permission denied", &error);
    let unknown_user = leasehold::connect(&url("unknown")).expect("create a client");
    assert_fails("a wrong password", &unknown_user, ErrorKind::StoreFailed);
    fixture.proxy.refuse_connections();
    let unreachable = leasehold::connect(&url("locks")).expect("create a client");
    assert_fails("connection refused", &unreachable, ErrorKind::StoreUnavailable);
    fixture.proxy.accept_connections();
    fixture.proxy.set_all(Fault::BlackHole);
    let blackholed = leasehold::connect(&url("locks")).expect("create a client");
    let error = block_on(blackholed.ping()).expect_err("no response");
    assert_error_redacted("no response", &error);
    check_invalid_urls();
    assert_no_password("the log", &captured_log());
}

fn check_invalid_urls() {
    for url in [
        format!("redis://locks:{PASSWORD}@127.0.0.1"),
        format!("redis://locks:{ENCODED}@127.0.0.1:port"),
        format!("redis://locks:{ENCODED}@[::1"),
        format!("redis://locks:{ENCODED}@"),
        format!("redis://locks:{ENCODED}@host/database"),
        format!("redis://locks:{ENCODED}@host?password={ENCODED}"),
        format!("redis://locks:{ENCODED}@host#{ENCODED}"),
        format!("redis://locks:{ENCODED}%FF@host"),
        format!("rediss://locks:{ENCODED}@host?ca="),
        format!("redis+sentinel://locks:{ENCODED}@host"),
        format!("radis://locks:{ENCODED}@host"),
        format!("redis:/locks:{ENCODED}@host"),
        format!("redis:locks:{ENCODED}@host"),
        format!("redis//locks:{ENCODED}@host"),
        format!("://locks:{ENCODED}@host"),
        format!("{PASSWORD}@host:6379"),
        "redis://locks:12/c4n4ry@host".to_owned(),
        "redis://locks:12?c4n4ry@host".to_owned(),
        "redis://locks:12#c4n4ry@host".to_owned(),
        "locks:x//c4n4ry@host".to_owned(),
    ] {
        let error = leasehold::connect(&url).expect_err(&url);
        assert_error_redacted(&url.replace("n4ry", "…"), &error);
    }
    // A missing CA file is detected on the first connection.
    let url = format!("rediss://locks:{ENCODED}@127.0.0.1:1?ca=/nowhere");
    let error = block_on(leasehold::connect(&url).expect("create a client").ping())
        .expect_err("the CA file is missing");
    assert!(error.message().contains("/nowhere"), "{error}");
    assert_error_redacted("a missing file", &error);
}

/// A server without `HELLO` echoes the command's arguments in its error.
fn password_echoed_by_server_is_redacted(fixture: &Fixture<'_>) {
    let mut connection = fixture.server.connect(TIMEOUT).expect("connect");
    let echo = connection
        .query(&["HELLO", "3", "AUTH", "locks", PASSWORD])
        .expect("request succeeds")
        .text();
    assert!(echo.contains("n4ry"), "the server does not echo the password: {echo}");
    let url = format!("redis://locks:{ENCODED}@127.0.0.1:{}?protocol=3", fixture.server.port());
    let client = leasehold::connect(&url).expect("create a client");
    for result in [block_on(client.ping()), client.lock("secret").acquire_blocking().map(drop)] {
        let error = result.expect_err("the handshake fails");
        report(&error.to_string());
        assert!(error.message().contains("HELLO"), "{error}");
        assert_error_redacted("the handshake error", &error);
    }
    assert_no_password("the log", &captured_log());
}

/// The attempt id is a secret, because it is enough to release or renew the lease.
fn output_omits_attempt_ids(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("token").ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let loss = watch_loss(&lease);
    let first_id = fixture.lock_value("token");
    assert_eq!(first_id.len(), 32);
    let lease_debug = format!("{lease:?} {lease:#?}");
    fixture.proxy.refuse_connections();
    fixture.proxy.reset(Selector::All);
    recv_loss(&loss);
    block_on(lease.release());
    fixture.proxy.heal();
    let lease = fixture.client.lock("token").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    let second_id = fixture.lock_value("token");
    fixture.proxy.set_all(Fault::BlackHole);
    block_on(lease.release());
    let info_debug = format!("{:?}", block_on(fixture.other.inspect("token")).expect("inspect"));
    let log = captured_log();
    for attempt_id in [first_id, second_id] {
        for (context, text) in
            [("the lease", &lease_debug), ("the lock info", &info_debug), ("the log", &log)]
        {
            assert!(!text.contains(&attempt_id), "{context} contains the attempt id: {text}");
        }
    }
    assert!(log.contains("lease lost"), "the log was not captured");
}

/// Acquires, renews, hands off and releases a lock.
fn generate_traffic(client: &Client) {
    let lease = client.lock("wiretapped").ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let until = now() + SHORT_TTL;
    eventually("one ttl has passed", || {
        assert!(lease.is_held(), "{:?}", lease.lost_reason());
        now() > until
    });
    std::thread::scope(|scope| {
        let next = scope.spawn(|| client.lock("wiretapped").acquire_blocking().expect("acquire"));
        eventually("the waiter is queued", || {
            block_on(client.inspect("wiretapped")).expect("inspect").waiter_count == 1
        });
        block_on(lease.release());
        block_on(next.join().expect("join").release());
    });
}

fn tls_traffic_has_no_plaintext(fixture: &Fixture<'_>) {
    let tls_url = fixture.server.tls_url();
    let (_, port) = tls_url.rsplit_once(':').expect("a port");
    let port: u16 = port.parse().expect("a port");
    let tls = Proxy::start((std::net::Ipv4Addr::LOCALHOST, port).into());
    let ca = fixture.server.ca_path();
    let secure = format!("{}?ca={}", tls.url(&fixture.server.tls_url()), ca.display());
    for (proxy, url, readable) in
        [(&fixture.proxy, fixture.proxy.url(&fixture.server.url()), true), (&tls, secure, false)]
    {
        let mut triggers = Vec::new();
        for direction in Direction::BOTH {
            for pattern in ["n4ry", "wiretapped", "EVALSHA", "leasehold"] {
                triggers.push((
                    direction,
                    pattern,
                    proxy.add_trigger(direction, pattern, Action::Count, 1),
                ));
            }
        }
        generate_traffic(&leasehold::connect(&url).expect("create a client"));
        let stats = proxy.stats();
        assert!(stats.to_server.delivered > 1000, "{stats:?}");
        let seen: Vec<_> = triggers
            .iter()
            .filter(|trigger| stats.fired(trigger.2) > 0)
            .map(|trigger| trigger.1)
            .collect();
        report(&format!("{url}: seen on the wire: {seen:?}").replace("n4ry", "…"));
        if readable {
            assert!(seen.contains(&"n4ry") && seen.contains(&"wiretapped"));
        } else {
            assert!(seen.is_empty(), "{seen:?}");
        }
    }
}

fn certificate_for_wrong_host_is_rejected(fixture: &Fixture<'_>) {
    let url = format!("{}?ca={}", fixture.server.tls_url(), fixture.server.ca_path().display());
    assert_certificate_rejected(fixture, &url);
}

fn certificate_from_unknown_ca_is_rejected(fixture: &Fixture<'_>) {
    let other = RedisServer::start(&with_tls(RedisSetup::new(fixture.server.kind())))
        .expect("start a server");
    let url = format!("{}?ca={}", fixture.server.tls_url(), other.ca_path().display());
    assert_certificate_rejected(fixture, &url);
    // The system's CA certificates must not validate the server either.
    let error =
        block_on(leasehold::connect(&fixture.server.tls_url()).expect("create a client").ping());
    assert_error_redacted(
        "the system's CA certificates",
        &error.expect_err("the certificate is invalid"),
    );
}

/// Asserts that the client rejects the certificate before it sends any credentials.
fn assert_certificate_rejected(fixture: &Fixture<'_>, url: &str) {
    let client = leasehold::connect(url).expect("create a client");
    for result in [block_on(client.ping()), client.lock("refused").acquire_blocking().map(drop)] {
        let error = result.expect_err("the certificate is invalid");
        report(&error.to_string());
        assert!(format!("{error:?}").contains("certificate"), "{error:?}");
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "must not be retryable: {error:?}");
        assert_error_redacted("the certificate error", &error);
    }
    assert!(!fixture.server.commandstats().contains_key("hello"), "the client sent its handshake");
}

static LOG: Mutex<String> = Mutex::new(String::new());

/// Returns everything that this process has logged, at any level.
fn captured_log() -> String {
    LOG.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Installs a global subscriber that captures all log output.
pub(super) fn capture_logs() {
    tracing::subscriber::set_global_default(CapturingSubscriber)
        .expect("no other subscriber is installed");
}

struct CapturingSubscriber;

struct FieldWriter<'l>(&'l mut String);

impl Visit for FieldWriter<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = write!(self.0, " {field}={value:?}");
    }
}

impl Subscriber for CapturingSubscriber {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }
    fn new_span(&self, attributes: &span::Attributes<'_>) -> span::Id {
        attributes
            .record(&mut FieldWriter(&mut LOG.lock().unwrap_or_else(PoisonError::into_inner)));
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, values: &span::Record<'_>) {
        values.record(&mut FieldWriter(&mut LOG.lock().unwrap_or_else(PoisonError::into_inner)));
    }
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn event(&self, event: &Event<'_>) {
        let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
        let metadata = event.metadata();
        let _ = write!(log, "{} {}", metadata.level(), metadata.target());
        event.record(&mut FieldWriter(&mut log));
        log.push('\n');
    }
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
