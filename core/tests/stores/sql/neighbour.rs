//! What a client does to a database's other users, and what their settings do to it.

use std::time::Instant;

use futures_util::future::join_all;
use leasehold::internal::SqlStore;
use leasehold::raw::limits::REQUEST_TIMEOUT;
use leasehold::{ErrorKind, ForceReleaseOptions, ForceReleaseResult, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::{Deployment, join};
use leasehold_testkit::proxy::Fault;
use leasehold_testkit::server::{SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use super::connecting::create_user;
use super::{Case, parse};
use crate::support::{SHORT_TTL, TIMEOUT, TTL, acquire, connect, eventually, is_busy};

pub(super) const CASES: &[Case] = cases![
    reading_creates_no_tables,
    idle_connections_are_closed,
    url_limits_all_connections,
    reconnects_back_off,
    connect_timeout_covers_a_slow_start,
];

pub(super) fn tests() -> Vec<Test> {
    let trial = |kind: SqlKind, options, name: &str, test: fn(&SqlServer)| {
        let run = move || {
            completion(
                kind.name(),
                SqlServer::start_with_options(kind, options).map(|it| test(&it)),
            )
        };
        Test::new(Tier::Rest, format!("{}::{name}", kind.name()), run)
    };
    vec![
        trial(SqlKind::MariaDb, &[], "server_without_tls_is_probed_once", tls_is_probed_once),
        trial(SqlKind::MariaDb, &[], "session_defaults_are_overridden", defaults_are_overridden),
        trial(SqlKind::MariaDb, &[], "every_read_only_host_is_skipped", read_only_is_skipped),
        trial(SqlKind::MariaDb, &[], "unix_socket_works", unix_socket_works),
        trial(
            SqlKind::Postgres,
            &[],
            "client_listens_only_while_it_waits",
            listens_only_while_waiting,
        ),
        trial(SqlKind::Postgres, &["-k."], "unix_socket_works", unix_socket_works),
    ]
}

fn reading_creates_no_tables(server: &SqlServer) {
    for query in ["table_prefix=untouched_", "dialect=shedlock&table=untouched_shedlock"] {
        let client = connect(&format!("{}?{query}", server.url()));
        block_on(client.ping()).expect("a response");
        assert!(block_on(client.list("", None, 10)).expect("a listing").is_empty());
        assert!(block_on(client.inspect("x")).expect("a snapshot").holder.is_none());
        let forced = block_on(client.force_release("x", &ForceReleaseOptions::default()));
        assert_eq!(forced.expect("a response"), ForceReleaseResult::NotHeld);
    }
    let client = connect(&format!("{}?table_prefix=untouched_", server.url()));
    assert_eq!(block_on(client.last_run("job")).expect("a response"), None);
    assert!(block_on(client.election("e").leader()).expect("a response").is_none());
    let tables =
        "SELECT table_name FROM information_schema.tables WHERE table_name LIKE 'untouched%'";
    assert_eq!(server.connect().run(tables), [""; 0]);
}

/// Waits, renews and releases concurrently.
fn use_every_kind_of_connection(client: &leasehold::Client) {
    let cycle = async |index: usize| {
        let lease = client.lock((index % 8).to_string()).wait(TIMEOUT).await.expect("granted");
        lease.extend(TIMEOUT).await.expect("renewed");
        lease.release().await
    };
    block_on(join_all((0..32).map(cycle)));
}

fn idle_connections_are_closed(server: &SqlServer) {
    let (url, proxies) = server.behind_proxies();
    let client = connect(&format!("{url}?table_prefix=idle_&idle_timeout=1"));
    for _ in 0..2 {
        use_every_kind_of_connection(&client);
        eventually("all connections are closed", || proxies[0].stats().open() == 0);
    }
}

/// Each `NOTIFY` of any application wakes all sessions that listen.
fn listens_only_while_waiting(server: &SqlServer) {
    let holder = connect(&server.url());
    let client = connect(&server.url());
    let sessions_after = |command: &str| {
        server
            .connect()
            .run(&format!("SELECT pid FROM pg_stat_activity WHERE query LIKE '{command} %'"))
    };
    let wait_once = || {
        let lease = acquire(&holder, "awaited", TIMEOUT);
        std::thread::scope(|scope| {
            scope.spawn(|| block_on(acquire(&client, "awaited", TIMEOUT).release()));
            eventually("the client listens", || !sessions_after("LISTEN").is_empty());
            block_on(lease.release());
        });
        eventually("the client stops listening, although it takes free locks", || {
            block_on(acquire(&client, "free", TIMEOUT).release());
            sessions_after("LISTEN").is_empty()
        });
        sessions_after("UNLISTEN")
    };
    let session = wait_once();
    assert_eq!(session.len(), 1);
    assert_eq!(wait_once(), session, "the connection is used again");
}

fn url_limits_all_connections(server: &SqlServer) {
    block_on(parse(&format!("{}?table_prefix=few_", server.url())).create_tables())
        .expect("created");
    for limit in [2, 5] {
        let (url, proxies) = server.behind_proxies();
        let client = connect(&format!("{url}?table_prefix=few_&max_connections={limit}"));
        use_every_kind_of_connection(&client);
        eventually("the limit is kept", || proxies[0].stats().open() <= limit);
    }
}

fn reconnects_back_off(server: &SqlServer) {
    create_user(server, "rejected");
    let (url, proxies) = server.behind_proxies();
    let client = connect(&url.replace("leasehold@", "rejected:wrong@"));
    let start = Instant::now();
    eventually("the time is up", || {
        block_on(client.ping()).expect_err("rejected");
        start.elapsed() > SHORT_TTL
    });
    // The delays double from 50 ms.
    let connects = proxies[0].stats().connections.len();
    assert!(connects <= 7, "{connects} connects");
}

fn connect_timeout_covers_a_slow_start(server: &SqlServer) {
    let (url, proxies) = server.behind_proxies();
    let url = format!("{url}?table_prefix=cold_");
    let patient = format!("{url}&connect_timeout=50");
    proxies[0].set_all(Fault::Hold);
    std::thread::scope(|scope| {
        scope.spawn(|| acquire(&connect(&patient), "x", TTL));
        scope.spawn(|| block_on(connect(&patient).list("", None, 1)).expect("a listing"));
        let start = Instant::now();
        let error = connect(&url).lock("x").acquire_blocking().expect_err("no reply");
        assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
        eventually("a request would time out", || start.elapsed() > REQUEST_TIMEOUT + SHORT_TTL);
        proxies[0].heal();
    });
    let refused = connect("postgres://u@127.0.0.1:1/d?connect_timeout=3600");
    refused.lock("x").acquire_blocking().expect_err("a wrong port is reported without a delay");
}

fn tls_is_probed_once(server: &SqlServer) {
    for _ in 0..3 {
        let client = connect(&server.url());
        block_on(client.ping()).expect("a response");
        use_every_kind_of_connection(&client);
    }
    let aborted = "SELECT variable_value FROM information_schema.global_status \
                   WHERE variable_name = 'Aborted_connects_preauth'";
    let aborted: u32 = server.connect().run(aborted)[0].parse().expect("a number");
    assert!(aborted <= 1, "{aborted} aborted handshakes");
}

fn defaults_are_overridden(server: &SqlServer) {
    let (url, mut admin) = (parse(&server.url()), server.connect());
    admin.run(
        "SET GLOBAL sql_safe_updates = 1, GLOBAL sql_select_limit = 1, GLOBAL max_join_size = 1",
    );
    let client = connect(&server.url());
    let _leases = ["a", "b"].map(|name| acquire(&client, name, TIMEOUT));
    assert!(is_busy(&client, "a"));
    assert_eq!(block_on(client.list("", None, 10)).expect("a listing").len(), 2);
    admin.run("INSERT INTO leasehold_locks (name, last_token, expires_at) VALUES ('old', 1, 1)");
    let store = SqlStore::new(&url, &leasehold::raw::default_env().expect("a runtime"));
    block_on(store.expect("a store").sweep()).expect("swept");
    assert_eq!(admin.run("SELECT name FROM leasehold_locks ORDER BY name"), ["a", "b"]);
}

fn read_only_is_skipped(first: &SqlServer) {
    let second = SqlServer::start(first.kind()).expect("a second server");
    let url = first.url_with(&join([first.addresses(), second.addresses()].concat()));
    let assert_second_is_used = |name| {
        let _lease = acquire(&connect(&url), name, TIMEOUT);
        assert!(is_busy(&connect(&second.url()), name));
    };
    let mut admin = first.connect();
    block_on(parse(&first.url()).create_tables()).expect("created");
    admin.run("SET GLOBAL tx_read_only = 1");
    assert_second_is_used("stated");
    // No variable shows this, as behind a proxy that routes to a replica.
    admin.run(
        "SET GLOBAL tx_read_only = 0; CREATE TRIGGER frozen BEFORE INSERT ON leasehold_locks \
         FOR EACH ROW SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1836",
    );
    assert_second_is_used("unstated");
}

fn unix_socket_works(server: &SqlServer) {
    let (dir, port) = (server.dir().display(), server.port());
    let url = if server.kind() == SqlKind::Postgres {
        format!("postgresql://leasehold@/leasehold?host={dir}/data&port={port}")
    } else {
        server.connect().run("CREATE USER app@localhost; GRANT ALL ON *.* TO app@localhost");
        format!("mysql+pymysql://app@/leasehold?unix_socket={dir}/socket")
    };
    let _lease = acquire(&connect(&url), "x", TIMEOUT);
    assert!(is_busy(&connect(&server.url()), "x"));
}
