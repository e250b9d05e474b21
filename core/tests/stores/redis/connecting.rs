//! URL forms, Unix sockets and TLS.

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::Case;

use super::{Outcome, assert_works, setup};
use crate::support::{TTL, acquire, acquire_error, connect, is_busy};

pub(super) const CASES: &[Case<fn() -> Outcome>] = cases![
    urls_of_other_libraries_work,
    unix_socket_reaches_the_same_locks,
    client_certificate_is_presented,
    self_signed_certificate_must_be_trusted,
    host_name_check_can_be_disabled,
    misconfiguration_is_reported,
];

fn urls_of_other_libraries_work() -> Outcome {
    let server =
        RedisServer::start(&setup().tls().password("pw").user("open", "x", "nopass ~* &* +@all"))?;
    let (host, tls, ca) = (server.address(), server.tls_url(), server.ca_path());
    let holder = connect(&format!("{}/2", server.url()));
    let _lease = acquire(&holder, "job", TTL);
    for (url, database) in [
        (format!("redis://{host}/0?password=pw"), 0),
        (format!("redis://{host}?db=2&username=default&password=pw"), 2),
        (format!("redis://open@{host}/2/"), 2),
        (format!("valkey://:pw@{host}/2?protocol=2"), 2),
        (format!("redis://:pw@{host}//?socket_timeout=5&health_check_interval=30&protocol=3"), 0),
        (format!("redis://:pw@{host}/2?family=4&connectTimeout=100"), 2),
        (format!("{tls}/2?ssl_cert_reqs=required&ssl_ca_certs={}", ca.display()), 2),
    ] {
        let client = connect(&url);
        assert_works(&client);
        let holders = block_on(client.inspect("job")).expect("a response").holder_count;
        assert_eq!(holders == 1, database == 2, "{url}");
    }
    Ok(())
}

fn unix_socket_reaches_the_same_locks() -> Outcome {
    let server = RedisServer::start(&setup().socket().password("pw"))?;
    let path = server.socket_path().display().to_string();
    let client = connect(&format!("unix://:pw@{path}?db=1"));
    assert_works(&client);
    let _lease = acquire(&client, "job", TTL);
    assert!(is_busy(&connect(&format!("{}/1", server.url())), "job"));
    let error = acquire_error(&format!("unix://:canary@{path}.missing"), "socket.missing");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    Ok(())
}

fn client_certificate_is_presented() -> Outcome {
    let server = RedisServer::start(&setup().tls().line("tls-auth-clients yes"))?;
    let dir = server.dir().display();
    let url = format!("{}?ca={dir}/ca.crt", server.tls_url());
    let with_key = |key| format!("{url}&ssl_certfile={dir}/client.crt&ssl_keyfile={dir}/{key}");
    assert_works(&connect(&with_key("client.key")));
    acquire_error(&url, "ssl_certfile");
    assert_eq!(
        acquire_error(&with_key("server.key"), "server.key").kind(),
        ErrorKind::InvalidInput
    );
    Ok(())
}

/// Like the output of `openssl req -x509`, this certificate is marked as a CA.
fn self_signed_certificate_must_be_trusted() -> Outcome {
    let setup = setup().tls().line("tls-cert-file ca.crt").line("tls-key-file ca.key");
    let (server, other) = (RedisServer::start(&setup)?, RedisServer::start(&setup)?);
    let trusting = |it: &RedisServer| format!("{}?ca={}", server.tls_url(), it.ca_path().display());
    assert_works(&connect(&trusting(&server)));
    assert_eq!(acquire_error(&trusting(&other), "certificate").kind(), ErrorKind::StoreFailed);
    assert_works(&connect(&format!("{}?ssl_cert_reqs=none", server.tls_url())));
    Ok(())
}

fn host_name_check_can_be_disabled() -> Outcome {
    let server = RedisServer::start(&setup().tls_for(&["elsewhere.example"]))?;
    let url = format!("{}?ca={}", server.tls_url(), server.ca_path().display());
    acquire_error(&url, "certificate");
    assert_works(&connect(&format!("{url}&ssl_check_hostname=false")));
    Ok(())
}

fn misconfiguration_is_reported() -> Outcome {
    let server = RedisServer::start(&setup().tls().password("pw"))?;
    let (host, tls_url) = (server.address(), server.tls_url());
    acquire_error(&format!("redis://:canary@{host}"), "WRONGPASS");
    acquire_error(&format!("redis://canary@{host}"), "redis://:password@host");
    acquire_error(&tls_url.replace("rediss", "redis"), "use rediss://");
    acquire_error(&format!("redis+cluster://:pw@{host}"), "use redis://");
    acquire_error(&format!("redis+sentinel://{host}/main?sentinel_password=pw"), "use redis://");
    let tls_to_plain_port = connect(&format!("rediss://{host}?ssl_cert_reqs=none"));
    let error = block_on(tls_to_plain_port.ping()).expect_err("no TLS");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    Ok(())
}
