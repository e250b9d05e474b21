//! The cases that run on every database.

use std::sync::Barrier;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use leasehold::Name;
use leasehold::fencing::sql::{FencingColumn, FencingTable, Vendor};
use leasehold_testkit::cases;
use leasehold_testkit::suite::Case;

use super::connection::{Connection, Database, SqlError, Value};

pub(super) const CASES: &[Case<fn(&Database)>] = cases![
    accepts_tokens_that_are_not_stale,
    distinguishes_resources,
    rollback_discards_token,
    stale_writer_blocks_and_is_then_rejected,
    newer_writer_waits_and_is_then_accepted,
    concurrent_writes_follow_token_order,
    concurrent_first_writes_follow_token_order,
    out_of_range_token_is_an_error,
    fencing_column_protects_row,
];

/// These need concurrent writers, and SQLite allows only one at a time.
pub(super) const CONCURRENT_CASES: &[Case<fn(&Database)>] = cases![other_resources_are_not_blocked];

/// A fencing table, and a log table of the writes that it accepted.
struct Fixture<'a> {
    database: &'a Database,
    tokens: FencingTable,
    log: String,
}

impl<'a> Fixture<'a> {
    fn new(database: &'a Database) -> Self {
        let (tokens, log) = (unique_name("tokens"), unique_name("log"));
        let fixture = Self {
            database,
            tokens: FencingTable::new(database.vendor(), &tokens).expect("valid identifier"),
            log,
        };
        let mut connection = database.open();
        for _ in 0..2 {
            connection.exec(&fixture.tokens.create());
        }
        let id_type = match database.vendor() {
            Vendor::Postgres => "BIGSERIAL PRIMARY KEY",
            Vendor::Mysql => "BIGINT AUTO_INCREMENT PRIMARY KEY",
            _ => "INTEGER PRIMARY KEY",
        };
        connection.exec(&format!("CREATE TABLE {} (id {id_type}, token BIGINT)", fixture.log));
        fixture
    }

    fn validate(
        &self,
        connection: &mut dyn Connection,
        resource: &str,
        token: u64,
    ) -> Result<bool, SqlError> {
        let mut changed = 0;
        for statement in self.tokens.validate() {
            changed = connection.run(&statement, &[Value::Text(resource), Value::Token(token)])?;
        }
        Ok(changed > 0)
    }

    /// Runs a fenced write in a transaction. Returns `false` if the token was rejected.
    fn write(
        &self,
        connection: &mut dyn Connection,
        resource: &str,
        token: u64,
    ) -> Result<bool, SqlError> {
        connection.exec("BEGIN");
        let written = self.validate(connection, resource, token).and_then(|accepted| {
            if accepted {
                // A holder may stall here. The row lock blocks other writers until the commit.
                std::thread::yield_now();
                connection
                    .run(&format!("INSERT INTO {} (token) VALUES ({token})", self.log), &[])?;
                connection.run("COMMIT", &[])?;
            }
            Ok(accepted)
        });
        if !matches!(written, Ok(true)) {
            connection.exec("ROLLBACK");
        }
        written
    }

    /// Runs a fenced write, and retries after serialization failures and deadlocks.
    fn write_with_retry(
        &self,
        connection: &mut dyn Connection,
        resource: &str,
        token: u64,
    ) -> bool {
        loop {
            match self.write(connection, resource, token) {
                Ok(written) => return written,
                Err(SqlError::Retry(_)) => {}
                Err(error) => panic!("{error:?}"),
            }
        }
    }

    fn logged_tokens(&self) -> Vec<i64> {
        self.database.open().query_integers(&format!("SELECT token FROM {} ORDER BY id", self.log))
    }
}

/// Returns a name that no other case uses.
fn unique_name(prefix: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{prefix}_{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

fn accepts_tokens_that_are_not_stale(database: &Database) {
    let (fixture, mut connection) = (Fixture::new(database), database.open());
    let mut write = |token| fixture.write(&mut *connection, "account:42", token).expect("write");
    let newest = (1 << 53) - 1;
    let tokens = [7, 7, 7, 6, 7, 8, 7, 1, 8, 1_795_487_746_175_228, 9, newest, newest, newest - 1];
    let written = tokens.map(&mut write);
    let expected =
        [true, true, true, false, true, true, false, false, true, true, false, true, true, false];
    assert_eq!(written, expected);
    let remove = |connection: &mut dyn Connection, resource| {
        connection
            .run(&fixture.tokens.remove(), &[Value::Text(resource)])
            .expect("run the statement")
    };
    let mut other = database.open();
    assert_eq!(remove(&mut *other, "account:4"), 0);
    assert_eq!(remove(&mut *other, "account:42"), 1);
    assert!(fixture.validate(&mut *other, "account:42", 0).is_err(), "0 is not a token");
    assert!(write(1), "the resource's token was removed");
    assert!(write(2));
    assert!(!write(1));
    // A rejected token changes nothing, even if the transaction is committed.
    let mut careless = database.open();
    for _ in 0..2 {
        careless.exec("BEGIN");
        assert!(!fixture.validate(&mut *careless, "account:42", 1).expect("run the statement"));
        careless.exec("COMMIT");
    }
    assert!(write(2), "the current holder can still write");
    if let [_, second] = &fixture.tokens.validate()[..] {
        let changed = careless.run(second, &[Value::Text("account:42"), Value::Token(5)]);
        assert_eq!(
            changed.expect("run the statement"),
            0,
            "the second statement alone must not accept a token"
        );
    }
}

fn distinguishes_resources(database: &Database) {
    let (fixture, mut connection) = (Fixture::new(database), database.open());
    let long = "x".repeat(Name::MAX_BYTES);
    let wide = "é".repeat(Name::MAX_BYTES / 2);
    let resources =
        ["a", "A", "a ", " a", "á", "a\u{301}", "ß", "ss", "", "日本", "🦀", &long, &wide];
    for (index, resource) in resources.into_iter().enumerate() {
        assert!(fixture.write(&mut *connection, resource, 9).expect("write"));
        let older = fixture.write(&mut *connection, resource, 8).expect("write");
        assert!(!older, "{resource:?} accepted a stale token");
        // A resource that has no row yet must not match an existing row.
        for next in resources.iter().skip(index + 1) {
            connection.exec("BEGIN");
            let accepted = fixture.validate(&mut *connection, next, 1).expect("run the statement");
            assert!(accepted, "{next:?} collides with {resource:?}");
            connection.exec("ROLLBACK");
        }
    }
    assert_eq!(fixture.logged_tokens().len(), resources.len());
}

fn rollback_discards_token(database: &Database) {
    let (fixture, mut connection) = (Fixture::new(database), database.open());
    for _ in 0..2 {
        connection.exec("BEGIN");
        assert!(fixture.validate(&mut *connection, "a", 9).expect("run the statement"));
        connection.exec("ROLLBACK");
        assert!(fixture.write(&mut *connection, "a", 7).expect("write"));
        assert!(fixture.write(&mut *connection, "a", 8).expect("write"));
        assert!(!fixture.write(&mut *connection, "a", 7).expect("write"));
        connection.run(&fixture.tokens.remove(), &[Value::Text("a")]).expect("run the statement");
    }
}

/// A stale writer arrives while a newer writer's transaction has inserted or updated the row.
fn stale_writer_blocks_and_is_then_rejected(database: &Database) {
    let fixture = Fixture::new(database);
    for row_exists in [false, true] {
        let (mut newer, mut older, resource) =
            (database.open(), database.open(), unique_name("resource"));
        if row_exists {
            assert!(fixture.write(&mut *newer, &resource, 1).expect("write"));
        }
        newer.exec("BEGIN");
        assert!(fixture.validate(&mut *newer, &resource, 9).expect("run the statement"));
        let mut contender = database.open_with_short_timeout();
        for token in [8, 9, 10] {
            let error =
                fixture.write(&mut *contender, &resource, token).expect_err("the row is locked");
            assert!(matches!(error, SqlError::Busy), "{error:?}");
        }
        let connection_id = database.connection_id(&mut *older);
        std::thread::scope(|scope| {
            let stale_writer = scope.spawn(|| fixture.write_with_retry(&mut *older, &resource, 8));
            database.await_blocked(connection_id);
            newer.exec(&format!("INSERT INTO {} (token) VALUES (9)", fixture.log));
            newer.exec("COMMIT");
            assert!(!stale_writer.join().expect("join"), "a stale token was accepted");
        });
        assert!(!fixture.write(&mut *older, &resource, 8).expect("write"));
        assert_eq!(fixture.logged_tokens().pop(), Some(9));
    }
}

/// A newer writer waits for an older writer's transaction, and succeeds after its commit or
/// rollback.
fn newer_writer_waits_and_is_then_accepted(database: &Database) {
    let fixture = Fixture::new(database);
    for (end, expected) in [("COMMIT", &[8, 9][..]), ("ROLLBACK", &[9][..])] {
        let (mut older, mut newer, resource) =
            (database.open(), database.open(), unique_name("resource"));
        let before = fixture.logged_tokens().len();
        older.exec("BEGIN");
        assert!(fixture.validate(&mut *older, &resource, 8).expect("run the statement"));
        let connection_id = database.connection_id(&mut *newer);
        std::thread::scope(|scope| {
            let next = scope.spawn(|| fixture.write_with_retry(&mut *newer, &resource, 9));
            database.await_blocked(connection_id);
            older.exec(&format!("INSERT INTO {} (token) VALUES (8)", fixture.log));
            older.exec(end);
            assert!(next.join().expect("join"), "the newer token was rejected");
        });
        assert_eq!(fixture.logged_tokens()[before..], *expected);
    }
}

fn other_resources_are_not_blocked(database: &Database) {
    let fixture = Fixture::new(database);
    let (mut one, mut other) = (database.open(), database.open_with_short_timeout());
    for round in 0..2 {
        // In the second round, the rows already exist.
        one.exec("BEGIN");
        assert!(fixture.validate(&mut *one, "a", 9).expect("run the statement"));
        for resource in ["0", "b", "aa"] {
            let written = fixture.write(&mut *other, resource, 7).expect("write without blocking");
            assert!(written, "in round {round}");
        }
        one.exec("COMMIT");
    }
}

fn concurrent_writes_follow_token_order(database: &Database) {
    const THREADS: u64 = 4;
    const WRITES: u64 = 25;
    let fixture = Fixture::new(database);
    let (barrier, rejected) = (Barrier::new(THREADS as usize), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for thread in 1..=THREADS {
            let (fixture, barrier, rejected) = (&fixture, &barrier, &rejected);
            scope.spawn(move || {
                let mut connection = database.open();
                barrier.wait();
                // Each thread's tokens increase at a different rate.
                for write in 1..=WRITES {
                    if !fixture.write_with_retry(&mut *connection, "the log", write * thread) {
                        rejected.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let written = fixture.logged_tokens();
    assert!(written.is_sorted(), "a stale token was written after a newer one: {written:?}");
    let rejected = rejected.into_inner();
    assert_eq!(written.len() as u64 + rejected, THREADS * WRITES);
    assert!(rejected > 0, "no write was stale, so the test proves nothing");
}

/// Two writers race to create the row of a new resource.
fn concurrent_first_writes_follow_token_order(database: &Database) {
    const ROUNDS: u64 = 40;
    let (fixture, barrier) = (Fixture::new(database), Barrier::new(2));
    let accepted = std::thread::scope(|scope| {
        let threads = [0, 1].map(|thread| {
            let (fixture, barrier) = (&fixture, &barrier);
            scope.spawn(move || {
                let mut connection = database.open();
                let write = |round: u64| {
                    barrier.wait();
                    let resource = format!("resource {round}");
                    // The threads alternate in having the newer token. Tokens increase from round
                    // to round.
                    let token = 1 + round * 2 + (round + thread) % 2;
                    fixture.write_with_retry(&mut *connection, &resource, token) as u64
                };
                (0..ROUNDS).map(write).sum::<u64>()
            })
        });
        threads.map(|item| item.join().expect("join")).into_iter().sum::<u64>()
    });
    let written = fixture.logged_tokens();
    assert!(written.is_sorted(), "a stale token was written after a newer one: {written:?}");
    assert_eq!(written.len() as u64, accepted);
    for round in 0..ROUNDS as i64 {
        assert!(written.contains(&(round * 2 + 2)), "round {round}: the newer token was rejected");
    }
}

/// A token that no lock can issue causes an error, and does not lock out valid tokens.
fn out_of_range_token_is_an_error(database: &Database) {
    let (fixture, mut connection) = (Fixture::new(database), database.open());
    let mut column_connection = database.open();
    let (table, column) = (
        unique_name("account"),
        FencingColumn::new(database.vendor(), "token", placeholder(database)),
    );
    let column = column.expect("valid identifier");
    column_connection.exec(&format!("CREATE TABLE {table} (id BIGINT, {})", column.definition_sql));
    column_connection.exec(&format!("INSERT INTO {table} (id) VALUES (42)"));
    let update = format!("UPDATE {table} SET {} WHERE id = 42", column.set_sql);
    for row_exists in [false, true] {
        for invalid in [1 << 53, (1 << 53) + 1, i64::MAX as u64, 1 << 63, u64::MAX] {
            let error = fixture
                .write(&mut *connection, "a", invalid)
                .expect_err("the token is out of range");
            assert!(matches!(error, SqlError::Other(_)), "{error:?}");
            column_connection
                .run(&update, &[Value::Token(invalid)])
                .expect_err("the token is out of range");
        }
        let written = fixture.write(&mut *connection, "a", 7).expect("write");
        assert!(written, "row exists: {row_exists}");
    }
}

fn fencing_column_protects_row(database: &Database) {
    let mut connection = database.open();
    let table = unique_name("account");
    let column = FencingColumn::new(database.vendor(), "token", placeholder(database))
        .expect("valid identifier");
    connection.exec(&format!("CREATE TABLE {table} (id BIGINT, balance BIGINT)"));
    connection.exec(&format!("INSERT INTO {table} VALUES (42, 100)"));
    // Add the columns to a table that already has rows.
    let columns = column.definition_sql.split(", ").map(|item| format!("ADD COLUMN {item}"));
    for added in columns {
        connection.exec(&format!("ALTER TABLE {table} {added}"));
    }
    let set = |id: u32, balance: u32| {
        let FencingColumn { set_sql: set, where_sql: condition, .. } = &column;
        format!("UPDATE {table} SET balance = {balance}, {set} WHERE id = {id} AND {condition}")
    };
    let values = |token| match database.vendor() {
        Vendor::Postgres => vec![Value::Token(token)],
        _ => vec![Value::Token(token); 2],
    };
    let mut changed = |id, balance, token| {
        connection.run(&set(id, balance), &values(token)).expect("run the statement")
    };
    // Repeating a write with the same values is accepted.
    let found = [
        changed(42, 70, 0),
        changed(42, 70, 7),
        changed(42, 70, 7),
        changed(42, 0, 6),
        changed(42, 40, 8),
        changed(42, 70, 7),
        changed(43, 70, 9),
    ];
    assert_eq!(found, [0, 1, 1, 0, 1, 0, 0]);
    assert_eq!(connection.query_integers(&format!("SELECT balance FROM {table}")), [40]);
}

fn placeholder(database: &Database) -> &'static str {
    if database.vendor() == Vendor::Postgres { "$1" } else { "?" }
}
