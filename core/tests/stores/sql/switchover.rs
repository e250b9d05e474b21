//! A server that becomes read-only while its connections stay open. The user is an administrator, whom
//! MySQL and MariaDB would still let write.

use leasehold::{Client, ErrorKind, Lease, ReleaseStatus, Result, block_on};
use leasehold_testkit::deployments::{Deployment, join};
use leasehold_testkit::server::{SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use crate::support::{TIMEOUT, acquire, await_waiters, connect, eventually, is_busy};

pub(super) fn tests() -> Vec<Test> {
    let trial = |kind: SqlKind, name: &str, test: fn(&SqlServer)| {
        let options: &[_] = if kind == SqlKind::MariaDb { &["--log-bin=bin"] } else { &[] };
        let run = move || {
            let server = SqlServer::start_with_options(kind, options);
            completion(kind.name(), server.map(|server| test(&server)))
        };
        Test::new(Tier::Rest, format!("{}::switchover::{name}", kind.name()), run)
    };
    vec![
        trial(SqlKind::Postgres, "read_only_server_serves_nothing", serves_nothing),
        trial(SqlKind::MariaDb, "read_only_server_serves_nothing", serves_nothing),
        trial(SqlKind::Mysql, "read_only_server_serves_nothing", serves_nothing),
        trial(SqlKind::MariaDb, "write_in_flight_is_not_acknowledged", write_in_flight_fails),
        trial(SqlKind::MariaDb, "holders_and_waiters_move", holders_and_waiters_move),
    ]
}

fn set_read_only(server: &SqlServer, value: &str) {
    let mut admin = server.connect();
    if server.kind() != SqlKind::Postgres {
        admin.run(&format!("SET GLOBAL read_only = {value}"));
        return;
    }
    admin.run(&format!("ALTER SYSTEM SET default_transaction_read_only = {value}"));
    admin.run("SELECT pg_reload_conf()");
    eventually("it applies", || server.connect().run("SHOW transaction_read_only") == [value]);
}

fn serves_nothing(server: &SqlServer) {
    type Call = fn(&Client, &Lease) -> Result<()>;
    let grant: Call = |client, _| block_on(client.lock("new").try_acquire()).map(drop);
    let renew: Call = |_, lease| block_on(lease.extend(TIMEOUT));
    let calls: [(&str, Call); 8] = [
        ("", grant),
        ("", renew),
        ("?dialect=shedlock", grant),
        ("?dialect=shedlock", renew),
        ("", |client, _| block_on(client.rwlock("new").read().try_acquire()).map(drop)),
        ("", |client, lease| block_on(client.lock(lease.name().as_str()).try_acquire()).map(drop)),
        ("", |client, _| block_on(client.semaphore("new", 2).resize(3)).map(drop)),
        ("", |client, _| block_on(client.inspect("new")).map(drop)),
    ];
    // Each call has its own client, because the first refusal closes the connections.
    let mut holders = Vec::new();
    for (index, (query, call)) in calls.into_iter().enumerate() {
        let client = connect(&(server.url() + query));
        let lease = acquire(&client, &format!("held {index}"), TIMEOUT);
        renew(&client, &lease).expect("a connection for renewals");
        holders.push((client, lease, call));
    }
    set_read_only(server, "on");
    let errors = holders.iter().map(|(client, lease, call)| call(client, lease).err());
    let kinds: Vec<_> = errors.map(|error| error.map(|error| error.kind())).collect();
    assert_eq!(kinds, [Some(ErrorKind::StoreUnavailable); 8]);
    let written = server.connect().run("SELECT 1 FROM leasehold_locks WHERE name = 'new'");
    assert!(written.is_empty(), "the server could no longer become a replica");

    set_read_only(server, "off");
    for (client, lease, _) in &holders {
        eventually("the lease is renewed again", || renew(client, lease).is_ok());
    }
}

/// The server becomes read-only between the start of a request and its commit.
fn write_in_flight_fails(server: &SqlServer) {
    let client = connect(&server.url());
    let _first = acquire(&client, "first", TIMEOUT);
    let mut admin = server.connect();
    // It makes writes wait, and does not delay its own session's change of the setting.
    admin.run("FLUSH TABLES WITH READ LOCK");
    let grant = std::thread::spawn(move || block_on(client.lock("late").try_acquire()));
    let waiting =
        "SELECT 1 FROM information_schema.processlist WHERE state LIKE 'Waiting for%lock'";
    eventually("the write waits", || grant.is_finished() || !admin.run(waiting).is_empty());
    admin.run("SET GLOBAL read_only = ON; UNLOCK TABLES");
    let error = grant.join().expect("no panic").expect_err("the new primary may lack the lease");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
}

fn holders_and_waiters_move(old: &SqlServer) {
    let new = SqlServer::start_with_options(old.kind(), &["--server-id=2"]).expect("a server");
    let position = || old.connect().run("SELECT @@gtid_binlog_pos").remove(0);
    new.connect().run(&format!(
        "SET GLOBAL read_only = ON; SET GLOBAL gtid_slave_pos = '{}'; \
         CHANGE MASTER TO master_host = '127.0.0.1', master_port = {}, master_user = 'leasehold', \
         master_use_gtid = slave_pos; START SLAVE",
        position(),
        old.port()
    ));
    let url = old.url_with(&join([old.addresses(), new.addresses()].concat()));
    let holder = connect(&url);
    let lease = acquire(&holder, "x", TIMEOUT);
    block_on(lease.extend(TIMEOUT)).expect("a connection for renewals");
    let waiter = std::thread::spawn(move || acquire(&connect(&url), "x", TIMEOUT));
    await_waiters(&holder, "x", 1);

    set_read_only(old, "on");
    let catch_up = format!("SELECT MASTER_GTID_WAIT('{}', 60); STOP SLAVE", position());
    assert_eq!(new.connect().run(&catch_up), ["0"]);
    set_read_only(&new, "off");

    block_on(lease.extend(TIMEOUT)).expect("the lease was replicated");
    let observer = connect(&new.url());
    assert!(is_busy(&observer, "x"));
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    let successor = waiter.join().expect("the wait covers the switchover");
    let recorded = block_on(observer.inspect("x")).expect("a response").holder.expect("a holder");
    assert_eq!(recorded.fencing_token, successor.fencing_token().ok());
}
