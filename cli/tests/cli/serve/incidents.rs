//! Stores that fail or hang, and clients that never finish a request.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};

use super::{AS_WRITER, Response, Server, config, serve};
use crate::support::{Fixture, TestProcess};

const LONG_TTL: Duration = Duration::from_secs(600);

/// Starts a server whose locks with the prefix `report:` are in the store `other`, at `url`.
fn with_other_store(fixture: &Fixture, url: &str) -> Server {
    let rules = "defaults.store = 'main'\nprefix.'report:'.store = 'other'";
    let config = config(fixture, &format!("stores.other.url = '{url}'\n{rules}"));
    Server::start(serve(fixture, &["--config", &config]))
}

/// Returns a listener that never responds, and a Redis URL for it.
fn silent_store() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    (listener, url)
}

#[test]
fn outage_is_reported_instead_of_stale_data() {
    let fixture = Fixture::new();
    let _lease = fixture.client().lock("x").ttl(LONG_TTL).acquire_blocking().unwrap();
    let server = Server::start(serve(&fixture, &[]));
    server.wait_for("/api/locks", |list| list["total"] == 1);

    let writer_lock = std::fs::File::open(fixture.path("locks.db-flock")).unwrap();
    flock(&writer_lock, FlockOperation::LockExclusive).unwrap();
    let overview = server.wait_for("/api/overview", |it| it["stores"][0]["state"] == "failed");
    assert!(overview["stores"][0]["age_ms"].is_u64(), "{overview}");
    let series = server.series();
    assert_eq!(series[0], r#"reachable{store="default"} 0.0"#);
    assert!(!series.concat().contains("held_locks"), "{series:?}");
    assert_eq!(server.get("/api/locks", &[]).json()["error"]["code"], "STORE_UNAVAILABLE");
    assert_eq!(server.get("/healthz", &[]).status, 200);

    flock(&writer_lock, FlockOperation::Unlock).unwrap();
    server.wait_for("/api/locks", |list| list["total"] == 1);
}

#[test]
fn dead_store_is_named_and_does_not_hide_the_other() {
    let fixture = Fixture::new();
    let _lease = fixture.client().lock("x").ttl(LONG_TTL).acquire_blocking().unwrap();
    let mut server = with_other_store(&fixture, "redis://127.0.0.1:1");
    let list = server.wait_for("/api/locks", |list| list["stores"][1]["state"] == "failed");
    assert_eq!(list["locks"][0]["name"], "x");
    assert_eq!(list["stores"][1]["name"], "other");

    assert_eq!(server.get("/api/lock?name=x", &[]).json()["holder_count"], 1);
    let unknown = server.get("/api/lock?name=report:1", &[]);
    assert_eq!(unknown.status, 503, "it must not look free: {unknown:?}");
    let series = server.series();
    let of_other: Vec<_> = series.iter().filter(|it| it.contains(r#"store="other""#)).collect();
    assert_eq!(of_other, [r#"reachable{store="other"} 0.0"#]);
    assert!(series.contains(&r#"held_locks{store="main",group="other"} 1.0"#.to_owned()));
    let log = server.stop().unwrap().stderr;
    assert!(log.contains(r#"cannot list the locks of store "other""#), "{log}");
}

#[test]
fn hanging_store_does_not_delay_the_other() {
    let fixture = Fixture::new();
    let _lease = fixture.client().lock("x").ttl(LONG_TTL).acquire_blocking().unwrap();
    let (_listener, url) = silent_store();
    // A scan's timeout can end the hang on a loaded machine, so this tries until it is in time. A
    // server that waits for all stores never is.
    let is_served_during_the_hang = |_| {
        let server = with_other_store(&fixture, &url);
        let first = server.wait_for("/api/locks", |list| list["total"] == 1);
        let held = |list: &serde_json::Value| list["locks"][0]["holders"][0]["held_ms"].clone();
        let later = server.wait_for("/api/locks", |list| held(list) != held(&first));
        later["stores"][1]["state"] == "pending"
    };
    assert!((0..5).any(is_served_during_the_hang));
}

#[test]
fn health_check_responds_before_any_store_does() {
    let fixture = Fixture::new();
    let (_listener, url) = silent_store();
    let is_healthy_during_the_hang = |_| {
        let server = Server::start(serve(&fixture, &["--store", &url]));
        assert_eq!(server.get("/healthz", &[]).status, 200);
        server.get("/api/overview", &[]).json()["stores"][0]["state"] == "pending"
    };
    // As above, the first scan may time out on a loaded machine.
    assert!((0..5).any(is_healthy_during_the_hang));
}

#[test]
fn server_exits_only_if_no_store_can_list_locks() {
    let fixture = Fixture::new();
    let url = "redis://127.0.0.1:1?protocol=2";
    let server = with_other_store(&fixture, url);
    server.wait_for("/api/locks", |list| list["stores"][1]["state"] == "unsupported");
    assert!(!server.series().concat().contains(r#"store="other""#), "this is not an outage");

    let output = TestProcess::start(serve(&fixture, &["--store", url])).finish();
    assert_eq!(output.code(), Some(64), "{output:?}");
}

#[test]
fn unfinished_requests_and_idle_connections_are_closed() {
    let fixture = Fixture::new();
    let server = Server::writable(&fixture, &[]);
    let send = |text: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
        stream.write_all(text.as_bytes()).unwrap();
        stream
    };
    let headers = "Host: localhost\r\nContent-Length: 100";
    let without_body =
        send(&format!("POST /api/force-release HTTP/1.1\r\n{headers}\r\n{AS_WRITER}\r\n\r\n{{"));
    let without_token = format!("POST /api/force-release HTTP/1.1\r\n{headers}\r\n\r\n{{");
    let finished = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for mut stream in ["", "GET / HTTP/1.1\r\n", &without_token, finished].map(send) {
        // The end may also be a reset.
        let _ = stream.read_to_end(&mut Vec::new());
    }
    assert_eq!(Response::read(without_body).status, 408);
    assert_eq!(server.get("/healthz", &[]).status, 200, "the server closed them, and still runs");
}

#[test]
fn more_connections_than_descriptors_do_not_end_the_server() {
    let fixture = Fixture::new();
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -n 128 && exec "$LEASEHOLD" serve --listen 127.0.0.1:0"#]);
    fixture.configure(&mut command);
    let server = Server::start(command);
    let _idle = [(); 130].map(|()| TcpStream::connect(("127.0.0.1", server.port)).unwrap());
    assert_eq!(server.get("/healthz", &[]).status, 200);
}
