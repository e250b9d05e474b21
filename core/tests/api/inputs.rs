//! Invalid input has no effect, and causes a typed error that names the input.

use std::time::Duration;

use leasehold::{Client, ClientOptions, ErrorKind, LockOptions, WaitTimeout, block_on};

fn client() -> Client {
    leasehold::connect("memory://").expect("client is created")
}

#[test]
fn invalid_url_error_names_the_invalid_part() {
    use ErrorKind::InvalidInput;
    let table: &[(&str, ErrorKind, &str)] = &[
        ("", InvalidInput, "is empty"),
        ("locks.db", InvalidInput, "locks.db"),
        ("/tmp/locks.db", InvalidInput, "scheme"),
        ("://", InvalidInput, "scheme"),
        ("nonsense://x", InvalidInput, "nonsense"),
        ("SQLITE:///x", InvalidInput, "SQLITE"),
        ("sqlite", InvalidInput, "sqlite"),
        ("sqlite:", InvalidInput, "path"),
        ("sqlite://", InvalidInput, "path"),
        ("sqlite://host/path", InvalidInput, "host"),
        ("sqlite:///x?mode=ro", InvalidInput, "parameters"),
        ("sqlite:///x%00y", InvalidInput, "NUL"),
        ("sqlite:///x%FF", InvalidInput, "UTF-8"),
        ("memory:", InvalidInput, "memory:"),
        ("memory://a/b", InvalidInput, "a/b"),
        ("memory://a b", InvalidInput, "a b"),
        ("redis://", InvalidInput, "host"),
        ("redis:///0", InvalidInput, "host"),
        ("etcd://", InvalidInput, "host"),
        ("redis://localhost/db", InvalidInput, "database"),
        ("rediss://localhost?timeout=1", InvalidInput, "timeout"),
    ];
    for (url, kind, expected) in table {
        let error = leasehold::connect(url).expect_err(url);
        assert_eq!(error.kind(), *kind, "{url:?}: {error:?}");
        assert!(error.message().contains(expected), "{url:?}: {error} should name {expected:?}");
    }
}

#[test]
fn url_secrets_are_never_shown() {
    let urls = [
        "nonsense://user:canary@host/x",
        "redis://user:canary@host:notaport/0",
        "redis://user:canary@host/0",
        "redis://:canary@",
        "canary@host",
        "redis://host/0?password=canary",
        "etcd://user:canary@/x",
        "memory://user:canary@x",
        "sqlite://user:canary@host/x",
        "sqlite:///x?key=canary",
    ];
    for url in urls {
        let output = match leasehold::connect(url) {
            Ok(client) => format!("{client:?}"),
            Err(error) => {
                format!("{error} {error:?} {:?} {}", error.causes(), error.message())
            }
        };
        assert!(!output.contains("canary"), "{url} is shown as {output}");
    }
}

/// Servers that require TLS disconnect like this, as do many servers that are not Redis.
#[test]
#[allow(clippy::disallowed_methods, reason = "a thread runs the fake server")]
fn disconnect_during_handshake_suggests_tls() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").expect("bind succeeds");
    let url = format!("redis://{}", server.local_addr().expect("socket is bound"));
    std::thread::spawn(move || server.incoming().for_each(drop));
    let client = leasehold::connect(&url).expect("client is created");
    let error = block_on(client.ping()).expect_err("server disconnects");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    let text = error.to_string();
    assert!(text.contains(&url) && text.contains("rediss://"), "{text}");
}

/// Kvrocks stays on RESP2 by default. Its notifications would be mistaken for replies.
#[test]
#[allow(clippy::disallowed_methods, reason = "a thread runs the fake server")]
fn server_without_resp3_is_rejected() {
    use std::io::{Read, Write};
    let server = std::net::TcpListener::bind("127.0.0.1:0").expect("bind succeeds");
    let url = format!("redis://{}?protocol=3", server.local_addr().expect("socket is bound"));
    std::thread::spawn(move || {
        for stream in server.incoming() {
            let mut stream = stream.expect("accept succeeds");
            let mut buffer = [0; 1024];
            while let Ok(len @ 1..) = stream.read(&mut buffer) {
                // One reply per command of the pipeline.
                for _ in buffer[..len].iter().filter(|byte| **byte == b'*') {
                    let _ = stream
                        .write_all(b"*4\r\n$6\r\nserver\r\n$5\r\nredis\r\n$5\r\nproto\r\n:2\r\n");
                }
            }
        }
    });
    let error = block_on(leasehold::connect(&url).expect("client is created").ping())
        .expect_err("rejected");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
    assert!(error.message().contains("with RESP3"), "{error}");
}

#[test]
fn unencoded_password_error_explains_encoding() {
    let error = leasehold::connect("rediss://user:ab/canary=@host:6380").expect_err("invalid URL");
    assert!(error.message().contains("write / as %2F"), "{error}");
    assert!(!format!("{error:?}").contains("canary"), "{error:?}");
}

#[test]
fn invalid_names_are_rejected() {
    let client = client();
    let long = "x".repeat(64 * 1024);
    let just_too_long = format!("{}é", "x".repeat(1023));
    for name in ["", &long, &just_too_long] {
        for error in [
            block_on(client.lock(name).acquire()).expect_err("invalid name"),
            block_on(client.lock(name).try_acquire()).expect_err("invalid name"),
            client.lock(name).acquire_blocking().expect_err("invalid name"),
            block_on(client.inspect(name)).expect_err("invalid name"),
        ] {
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
            assert!(error.message().contains("1 to 1,024 bytes"), "{error}");
            assert!(error.message().len() < 400, "a long name is truncated");
        }
    }
    let error = client.lock("x".repeat(2000)).acquire_blocking().expect_err("too long");
    assert!(error.message().contains("2000 bytes"), "{error}");
}

#[test]
fn unusual_names_are_allowed() {
    let client = client();
    let longest = "x".repeat(1024);
    for name in ["\0", "\n", "\u{1b}[2J", "🔒", " ", "a/b", "\u{202e}", longest.as_str()] {
        let lease = client.lock(name).acquire_blocking().expect("any code point is allowed");
        assert_eq!(lease.name().as_str(), name);
    }
    // Escape sequences in a name must not reach a terminal.
    let lease = client.lock("\u{1b}[2J").acquire_blocking().expect("lock is free");
    assert!(!format!("{lease:?} {}", lease.name()).contains('\u{1b}'));
}

#[test]
fn invalid_option_error_names_option_and_value() {
    let client = client();
    let year = Duration::from_secs(365 * 24 * 3600);
    let options = LockOptions::default;
    let table = [
        (options().ttl(Duration::ZERO), "ttl is 0ns"),
        (options().ttl(Duration::from_millis(9)), "ttl is 9ms"),
        (options().ttl(year + Duration::from_nanos(1)), "ttl is"),
        (options().ttl(Duration::from_secs(1 << 63)), "ttl is"),
        (options().ttl(Duration::MAX), "ttl is"),
        (options().wait(WaitTimeout::After(Duration::MAX)), "wait is"),
        (options().wait(WaitTimeout::After(2 * year)), "wait is"),
        (options().max_hold(Duration::ZERO), "max_hold is 0ns"),
        (options().max_hold(Duration::MAX), "max_hold is"),
        (options().note("n".repeat(257)), "257 bytes"),
    ];
    for (invalid, expected) in table {
        let lock = client.lock("options").with_options(invalid.clone());
        let error = lock.acquire_blocking().expect_err("invalid option");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{invalid:?}: {error:?}");
        assert!(error.message().contains(expected), "{error} should contain {expected:?}");
        let client_options = ClientOptions::default().defaults(invalid);
        let error =
            leasehold::connect_with("memory://", client_options).expect_err("invalid default");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    }
    let info = block_on(client.inspect("options")).expect("inspect succeeds");
    assert!(info.holder.is_none() && info.waiter_count == 0, "a rejected call has no effect");
}

#[test]
fn boundary_values_are_allowed() {
    let client = client();
    let year = Duration::from_secs(365 * 24 * 3600);
    let options = LockOptions::default()
        .ttl(year)
        .wait(WaitTimeout::After(year))
        .max_hold(year)
        .note("n".repeat(256));
    let lease = client.lock("bounds").with_options(options).acquire_blocking().expect("allowed");
    assert!(lease.is_held());
    let short = client.lock("short").ttl(Duration::from_millis(10)).renew(false);
    drop(short.acquire_blocking().expect("allowed"));
}

#[test]
fn float_seconds_are_validated() {
    for invalid in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -1.0, -0.001, 1e300, 2_f64.powi(64)]
    {
        let error =
            leasehold::internal::duration_from_secs("ttl", invalid).expect_err("invalid duration");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{invalid}: {error:?}");
        assert!(error.message().starts_with("ttl is"), "{error}");
    }
    let half = leasehold::internal::duration_from_secs("ttl", 0.5).expect("half a second");
    assert_eq!(half, Duration::from_millis(500));
    assert_eq!(leasehold::internal::duration_from_secs("wait", 0.0).expect("zero"), Duration::ZERO);
}

#[test]
fn names_of_internal_records_are_rejected() {
    let client = leasehold::connect("memory://").expect("client is created");
    let name = "leasehold:{a}:s:victim";
    let errors = [
        client.lock(name).acquire_blocking().err(),
        block_on(client.count_down_latch(name, 1).count_down(1)).err(),
        block_on(client.election(name).leader()).err(),
        block_on(client.force_release(name, &leasehold::ForceReleaseOptions::because("a test")))
            .err(),
    ];
    for error in errors.map(|error| error.expect("rejected")) {
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains("reserved"), "{error}");
    }
}
