//! pgbouncer in transaction mode.

use leasehold::{Client, ErrorKind, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::{Pgbouncer, Shared, SqlConnection, SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use crate::support::{TTL, acquire, connect, eventually, is_busy};

/// The number of the pooler's connections to the server.
const POOL_SIZE: usize = 8;

pub(super) fn tests(server: &Shared<SqlServer>) -> Vec<Test> {
    let test = |name: &str, case: fn(&SqlServer) -> Result<(), String>| {
        let server = server.clone();
        let run = move || completion("pgbouncer", server.get().and_then(case));
        Test::new(Tier::Rest, format!("pgbouncer::{name}"), run)
    };
    vec![
        test("push_is_false_if_waiters_poll", push_is_false_if_waiters_poll),
        test("connections_are_shared_without_harm", connections_are_shared_without_harm),
        test("full_pool_is_not_a_failover", full_pool_is_not_a_failover),
    ]
}

/// Returns connections that each keep one of the pooler's in a transaction.
fn occupy(url: &str, count: usize) -> Vec<SqlConnection> {
    let mut connections: Vec<_> = (0..count).map(|_| SqlConnection::open(url)).collect();
    connections.iter_mut().for_each(|connection| _ = connection.run("BEGIN; SELECT 1"));
    connections
}

/// With one server connection left, the second client finds the first one's statements.
fn connections_are_shared_without_harm(server: &SqlServer) -> Result<(), String> {
    let pooler = Pgbouncer::start(server)?;
    let url = server.url_with(&format!("127.0.0.1:{}", pooler.port()));
    let _others = occupy(&url, POOL_SIZE - 1);
    let mut application = SqlConnection::open(&url);
    let settings =
        "SELECT name || '=' || setting FROM pg_settings WHERE name <> 'application_name'";
    let before = application.run(settings);
    let clients = [(); 2].map(|()| connect(&format!("{url}?table_prefix=prepared_")));
    let lease = acquire(&clients[0], "x", TTL);
    assert!(is_busy(&clients[1], "x"));
    let prepared = application.run("SELECT name FROM pg_prepared_statements");
    assert!(!prepared.is_empty() && prepared.iter().all(|name| name.starts_with("leasehold_")));
    // Now the first client misses its own.
    application.run("DEALLOCATE ALL");
    assert!(is_busy(&clients[0], "x"));
    block_on(lease.release());
    block_on(acquire(&clients[1], "x", TTL).release());
    assert_eq!(application.run("SELECT name FROM pg_prepared_statements"), [""; 0]);
    assert_eq!(application.run(settings), before);
    Ok(())
}

/// The pooler accepts the login, and queues the first statement.
fn full_pool_is_not_a_failover(server: &SqlServer) -> Result<(), String> {
    let second = SqlServer::start(server.kind())?;
    let pooler = Pgbouncer::start(server)?;
    let first = format!("127.0.0.1:{}", pooler.port());
    let url =
        server.url_with(&format!("{first},127.0.0.1:{}", second.port())) + "?table_prefix=full_";
    let [holder, connected] = [(); 2].map(|()| connect(&url));
    let _lease = acquire(&holder, "x", 30 * TTL);
    assert!(is_busy(&connected, "x"));
    let _others = occupy(&server.url_with(&first), POOL_SIZE);
    std::thread::scope(|scope| {
        for client in [connected, connect(&url)] {
            scope.spawn(move || {
                let error = client.lock("x").wait(TTL).acquire_blocking().expect_err("two holders");
                assert!(matches!(error.kind(), ErrorKind::StoreUnavailable | ErrorKind::Timeout));
            });
        }
    });
    Ok(())
}

fn push_is_false_if_waiters_poll(server: &SqlServer) -> Result<(), String> {
    assert_eq!(server.kind(), SqlKind::Postgres);
    let push = |client: &Client| client.capabilities().expect("capabilities").push;
    assert!(push(&connect(&server.url())));
    assert!(!push(&connect(&format!("{}?listen=no", server.url()))));
    assert!(!push(&connect("mysql://user@host/database")));

    let pooler = Pgbouncer::start(server)?;
    let url = server.url_with(&format!("127.0.0.1:{}", pooler.port()));
    let client = connect(&format!("{url}?table_prefix=pooled_"));
    let lease = acquire(&client, "x", TTL);
    std::thread::scope(|scope| {
        scope.spawn(|| acquire(&client, "x", TTL));
        eventually("the client finds that no notification arrives", || !push(&client));
        drop(lease);
    });
    Ok(())
}
