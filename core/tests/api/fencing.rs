//! Fencing rejects writes from a holder whose lease has ended, even if the holder does not know
//! yet. These tests cover SQLite and in-process resources. Redis is tested in `system/faults`.
#![allow(clippy::disallowed_methods, reason = "application threads in real time")]

use std::sync::Barrier;
use std::time::Duration;

use crate::common::millis;
use leasehold::fencing::sql::{FencingColumn, FencingTable, ParamStyle, Vendor};
use leasehold::fencing::{Fenced, FencingValidator, http};
use leasehold::{ErrorKind, LostReason, Name, block_on};
use leasehold_testkit::{property, tempdir};
use proptest::prelude::*;
use rusqlite::{Connection, TransactionBehavior, params};

fn open(path: &std::path::Path) -> Connection {
    let connection = Connection::open(path).expect("database opens");
    connection.busy_timeout(Duration::from_secs(60)).expect("timeout is set");
    connection
}

/// Appends a row in a fenced transaction. Returns false if the token is stale.
fn append(database: &mut Connection, table: &FencingTable, token: u64) -> bool {
    let behavior = TransactionBehavior::Immediate;
    let transaction = database.transaction_with_behavior(behavior).expect("transaction begins");
    let [validate] = &table.validate()[..] else { panic!("SQLite needs one statement") };
    let updated = transaction.execute(validate, params!["the log", token as i64]);
    if updated.expect("statement succeeds") == 0 {
        return false;
    }
    // A pause here is safe, because the transaction blocks other writers until the commit.
    std::thread::yield_now();
    transaction
        .execute("INSERT INTO log (token) VALUES (?)", [token as i64])
        .expect("insert succeeds");
    transaction.commit().expect("commit succeeds");
    true
}

#[test]
fn fencing_table_rejects_stale_tokens_under_concurrency() {
    const THREADS: u64 = 6;
    const WRITES: u64 = 60;
    let dir = tempdir("fencing").expect("temp dir is created");
    let (path, table) = (
        dir.path().join("data.db"),
        FencingTable::new(Vendor::Sqlite, "fences").expect("valid name"),
    );
    let database = open(&path);
    database
        .execute_batch(
            "PRAGMA journal_mode = WAL; CREATE TABLE log (at INTEGER PRIMARY KEY, token)",
        )
        .expect("table is created");
    for _ in 0..2 {
        database.execute_batch(&table.create()).expect("creation is idempotent");
    }
    let (barrier, table) = (Barrier::new(THREADS as usize), &table);
    let rejected: u64 = std::thread::scope(|scope| {
        let threads = (0..THREADS).map(|thread| {
            let (path, barrier) = (&path, &barrier);
            scope.spawn(move || {
                let mut database = open(path);
                barrier.wait();
                // Each thread's tokens increase at a different rate, so some of them are stale.
                (1..=WRITES).filter(|it| !append(&mut database, table, it * (thread + 1))).count()
            })
        });
        threads.collect::<Vec<_>>().into_iter().map(|it| it.join().expect("no panic") as u64).sum()
    });
    let mut statement = database.prepare("SELECT token FROM log ORDER BY at").expect("valid query");
    let rows = statement.query_map([], |row| row.get::<_, i64>(0)).expect("query succeeds");
    let written: Vec<i64> = rows.collect::<Result<_, _>>().expect("tokens are integers");
    assert!(written.is_sorted(), "a stale token was accepted: {written:?}");
    assert_eq!(written.len() as u64 + rejected, THREADS * WRITES);
    assert!(rejected > 0, "no write had a stale token");
    assert_eq!(database.execute(&table.remove(), ["the log"]).expect("statement succeeds"), 1);
}

/// A lease expires just before its holder writes, and another client acquires the lock and writes.
#[test]
fn paused_holder_is_fenced() {
    let dir = tempdir("fencing").expect("temp dir is created");
    let url = format!("sqlite://{}", dir.path().join("locks.db").display());
    let (first, second) =
        [0, 1].map(|_| leasehold::connect(&url).expect("client is created")).into();
    let table = FencingTable::new(Vendor::Sqlite, "fences").expect("valid name");
    let mut data = open(&dir.path().join("data.db"));
    data.execute_batch("CREATE TABLE log (at INTEGER PRIMARY KEY, token)")
        .expect("table is created");
    data.execute_batch(&table.create()).expect("table is created");
    let validator = FencingValidator::new();
    let account = Fenced::new("account", 100);

    let stale =
        first.lock("log").ttl(millis(50)).renew(false).acquire_blocking().expect("lock is free");
    assert!(append(&mut data, &table, stale.fencing_token().unwrap()));
    validator.validate("log", stale.fencing_token().unwrap()).expect("first token is accepted");
    account
        .write(stale.fencing_token().unwrap(), |balance| *balance -= 1)
        .expect("first token is accepted");
    // The first holder is paused until its lease has expired.
    let next = second.lock("log").acquire_blocking().expect("the lease has ended");
    assert!(append(&mut data, &table, next.fencing_token().unwrap()));
    assert!(
        !append(&mut data, &table, stale.fencing_token().unwrap()),
        "a stale write was accepted"
    );
    assert!(append(&mut data, &table, next.fencing_token().unwrap()), "the holder can still write");
    validator.validate("log", next.fencing_token().unwrap()).expect("newer token is accepted");
    let rejected = [
        validator.validate("log", stale.fencing_token().unwrap()),
        account
            .write(next.fencing_token().unwrap(), |balance| *balance -= 1)
            .and_then(|()| account.write(stale.fencing_token().unwrap(), |balance| *balance = 0)),
    ];
    for error in rejected.map(|it| it.expect_err("stale token")) {
        assert_eq!(
            (error.kind(), error.lost_reason()),
            (ErrorKind::Lost, Some(LostReason::Superseded))
        );
        assert!(error.message().contains(&stale.fencing_token().unwrap().to_string()), "{error}");
    }
    assert_eq!(account.read(|balance| *balance), 98);
    validator.remove("log");
    validator.validate("log", 1).expect("resource was removed");
    let (name, token) =
        http::parse_header(&http::value(&next).expect("a token")).expect("header round-trips");
    assert_eq!((&name, token), (next.name(), next.fencing_token().unwrap()));
    block_on(next.release());
}

/// Zero stands for a lease without a token. Recording a token above the maximum would block every
/// later holder.
#[test]
fn out_of_range_token_is_rejected_and_not_recorded() {
    let (validator, account) = (FencingValidator::new(), Fenced::new("account", 100));
    for invalid in [0, 1 << 53, u64::MAX] {
        let rejected =
            [validator.validate("log", invalid), account.write(invalid, |balance| *balance = 0)];
        for error in rejected.map(|it| it.expect_err("token is out of range")) {
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(&format!("fencing token {invalid} ")), "{error}");
        }
    }
    for token in [1, (1 << 53) - 1] {
        validator.validate("log", token).expect("token is in range");
        account.write(token, |balance| *balance -= 1).expect("token is in range");
    }
    assert_eq!(account.read(|balance| *balance), 98);
}

#[test]
fn unsafe_sql_identifiers_are_rejected() {
    for invalid in ["", "1st", "a b", "a;DROP TABLE b", "a\"b", "é", &"a".repeat(64)] {
        for &vendor in Vendor::ALL {
            let errors = [
                FencingTable::new(vendor, invalid).err(),
                FencingColumn::new(vendor, invalid, "?").err(),
            ];
            for error in errors {
                let error = error.unwrap_or_else(|| panic!("{invalid:?} was accepted"));
                assert_eq!(error.kind(), ErrorKind::InvalidInput);
                assert!(error.message().contains(&format!("{invalid:?}")), "{error}");
            }
        }
    }
    for invalid in ["a.", ".b", "a.b.c", "a b.c"] {
        FencingTable::new(Vendor::Postgres, invalid).expect_err(invalid);
    }
    FencingColumn::new(Vendor::Postgres, "a.b", "?").expect_err("a column has no schema");
    // MySQL needs a second column, and the suffix makes its name too long.
    let long = "a".repeat(60);
    FencingColumn::new(Vendor::Sqlite, &long, "?").expect("valid name");
    FencingColumn::new(Vendor::Mysql, &long, "?").expect_err("too long with the suffix");
}

#[test]
fn vendor_and_param_style_parse_from_names() {
    for &vendor in Vendor::ALL {
        assert_eq!(vendor.to_string().parse::<Vendor>().expect("name round-trips"), vendor);
    }
    assert_eq!("mariadb".parse::<Vendor>().expect("alias of mysql"), Vendor::Mysql);
    for &style in ParamStyle::ALL {
        assert_eq!(style.name().parse::<ParamStyle>().expect("name round-trips"), style);
    }
    for invalid in ["", "SQLite", "postgres ", "oracle"] {
        let error = invalid.parse::<Vendor>().expect_err(invalid);
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains("one of sqlite, postgresql, mysql"), "{error}");
        invalid.parse::<ParamStyle>().expect_err(invalid);
    }
}

#[test]
fn header_round_trips_and_rejects_malformed_values() {
    property(512, &(any::<String>(), 1..1_u64 << 53), |(text, token)| {
        let Ok(name) = Name::new(text) else { return Ok(()) };
        let value = http::format_header(&name, *token);
        if !value.bytes().all(|byte| (0x20..0x7f).contains(&byte)) {
            return Err(format!("invalid header value: {value:?}"));
        }
        match http::parse_header(&value) {
            Ok(parsed) if parsed == (name, *token) => Ok(()),
            other => Err(format!("{value}: {other:?}")),
        }
    });
    // JavaScript's `encodeURIComponent` leaves these characters unescaped.
    let (name, token) = http::parse_header("7; lock=it's%20(a)*!").expect("valid header");
    assert_eq!((name.as_str(), token), ("it's (a)*!", 7));
    // Parsing never panics.
    property(512, &any::<String>(), |text| {
        drop(http::parse_header(text));
        Ok(())
    });
    for invalid in [
        "",
        "7",
        "7;",
        "7; lock=",
        "; lock=a",
        "-7; lock=a",
        "+7; lock=a",
        "7.0; lock=a",
        "7; name=a",
        "0; lock=a",
        "9007199254740992; lock=a",
        "99999999999999999999; lock=a",
        "7; lock=%ff",
        "7; lock=a%zz",
        "7; lock=a%4",
        "7; lock=a; x=1",
        "6; lock=a, 8; lock=a",
        "x; lock=a",
    ] {
        let error = http::parse_header(invalid).expect_err(invalid);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{invalid}");
    }
}
