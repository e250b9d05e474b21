//! Tokens, cross-site requests, DNS rebinding and secrets.

use serde_json::json;

use super::{AS_READER, AS_WRITER, READ_TOKEN, Server, WRITE_TOKEN, config, serve};
use crate::support::{Fixture, TestProcess};

const READS: [&str; 10] = [
    "/api/overview",
    "/api/locks",
    "/api/lock?name=x",
    "/api/graph",
    "/api/jobs",
    "/api/sagas",
    "/api/audit",
    "/api/alerts",
    "/api/policies",
    "/metrics",
];
const WRITES: [&str; 2] = ["/api/force-release", "/api/request-release"];

#[test]
fn unsafe_settings_are_rejected_at_startup() {
    let fixture = Fixture::new();
    let write = ("LEASEHOLD_WRITE_TOKEN", WRITE_TOKEN);
    let no_audit = ("LEASEHOLD_AUDIT", "");
    let config = config(&fixture, "[operations.prefix.a]");
    for (arguments, variables, problem) in [
        (&["--listen", "0.0.0.0:0"][..], &[write][..], "set LEASEHOLD_READ_TOKEN"),
        (&[], &[("LEASEHOLD_WRITE_TOKEN", "hunter2")], "at least 16"),
        (&[], &[write, ("LEASEHOLD_READ_TOKEN", WRITE_TOKEN)], "must differ"),
        (&[], &[write, no_audit], "--audit"),
        (&["--config", &config], &[no_audit], "--audit"),
        (&["--config", &config, "--store", "redis://host"], &[], "cannot be combined"),
        (&["--allow-host", "*"], &[], "wildcard"),
        (&["--prometheus", "admin:hunter2@host"], &[], "Prometheus URL"),
        (&["--store", "memory://"], &[], "private to this process"),
    ] {
        let mut command = serve(&fixture, arguments);
        command.envs(variables.iter().copied());
        let output = TestProcess::start(command).finish();
        assert_eq!(output.code(), Some(64), "{output:?}");
        assert!(
            output.stderr.contains(problem) && !output.stderr.contains("hunter2"),
            "{output:?}"
        );
    }
}

#[test]
fn writes_need_the_write_token_and_the_permission() {
    let fixture = Fixture::new();
    let lease = fixture.client().lock("x").acquire_blocking().unwrap();
    let body =
        json!({ "name": "x", "fencing_token": lease.fencing_token().unwrap(), "reason": "a test" });
    let read_only = Server::start(serve(&fixture, &[]));
    let mut command = serve(&fixture, &["--config", &config(&fixture, "")]);
    command.envs([("LEASEHOLD_READ_TOKEN", READ_TOKEN), ("LEASEHOLD_WRITE_TOKEN", WRITE_TOKEN)]);
    let server = Server::start(command);

    for path in WRITES {
        assert_eq!(read_only.post(path, &[AS_WRITER], &body).status, 403);
        for headers in [&[][..], &[AS_READER], &["Authorization: Bearer "], &[&AS_WRITER[..30]]] {
            assert_eq!(server.post(path, headers, &body).status, 401, "{headers:?}");
        }
    }
    let denied = server.post(WRITES[0], &[AS_WRITER], &body);
    assert!(
        denied.status == 422 && denied.body.contains("permissions.force_release"),
        "{denied:?}"
    );
    assert!(!fixture.is_free("x"));
}

#[test]
fn read_token_protects_everything_but_the_page_and_the_health_check() {
    let fixture = Fixture::new();
    let mut command = serve(&fixture, &["--listen", "0.0.0.0:0"]);
    command.envs([("LEASEHOLD_READ_TOKEN", READ_TOKEN), ("LEASEHOLD_WRITE_TOKEN", WRITE_TOKEN)]);
    let server = Server::start(command);
    for path in READS {
        assert_eq!(server.get(path, &[]).status, 401, "{path}");
        assert_eq!(server.get(path, &["Authorization: Bearer wrong"]).status, 401, "{path}");
    }
    for token in [AS_READER, AS_WRITER] {
        assert_eq!(server.get("/metrics", &[token]).status, 200);
    }
    assert_eq!(server.get("/healthz", &[]).status, 200);
    let page = server.get("/", &[]);
    assert!(page.status == 200 && page.head.contains("frame-ancestors 'none'"), "{page:?}");
}

#[test]
fn other_sites_and_rebound_host_names_are_rejected() {
    let fixture = Fixture::new();
    let server = Server::writable(&fixture, &["--allow-host", "locks.example"]);
    let body = json!({ "name": "x", "fencing_token": 1, "reason": "a test" });
    for (header, status) in [
        ("Host: evil.example:9470", 403),
        ("Host: localhost.evil.example", 403),
        ("Host: 127.0.0.1.evil.example", 403),
        ("Host: ", 403),
        ("Origin: https://evil.example", 403),
        ("Origin: http://localhost:8080", 403),
        ("Origin: null", 403),
        ("Sec-Fetch-Site: cross-site", 403),
        ("Sec-Fetch-Site: same-site", 403),
        ("Host: Locks.Example:443", 200),
        ("Host: [::1]:9470", 200),
        ("Origin: http://localhost", 200),
        ("Sec-Fetch-Site: same-origin", 200),
    ] {
        assert_eq!(server.get("/api/locks", &[header]).status, status, "{header}");
        assert_eq!(server.post(WRITES[0], &[header, AS_WRITER], &body).status, status, "{header}");
    }
    // A link in an alert may open the page.
    assert_eq!(server.get("/", &["Sec-Fetch-Site: cross-site"]).status, 200);
}

#[test]
fn no_output_contains_a_password() {
    let fixture = Fixture::new();
    let mut command = serve(&fixture, &["--store", "redis://user:hunter2@127.0.0.1:1"]);
    command.env("LEASEHOLD_PROMETHEUS_URL", "http://user:hunter2@127.0.0.1:1");
    let mut server = Server::start(command);
    let responses = READS.map(|path| server.get(path, &[]));
    let statuses = responses.each_ref().map(|response| response.status);
    assert_eq!(statuses, [200, 503, 503, 503, 200, 200, 200, 200, 200, 200]);
    let output = server.stop().unwrap();
    assert!(output.code() == Some(0) && output.stderr.contains("cannot list"), "{output:?}");
    assert!(!format!("{responses:?} {output:?}").contains("hunter2"), "{responses:?} {output:?}");
}
