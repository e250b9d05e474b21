//! `FencingTable` and `FencingColumn` on real databases. The results must be the same at every
//! isolation level, and whether the MySQL driver counts found rows or changed rows.

mod cases;
mod connection;

use leasehold_testkit::server::{Shared, SqlKind, SqlServer};
use leasehold_testkit::suite::{self, Outcome, Test};
use leasehold_testkit::tempdir;
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;

use cases::{CASES, CONCURRENT_CASES};
use connection::Database;

const ISOLATION_LEVELS: [&str; 4] =
    ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

pub(crate) fn tests() -> Vec<Test> {
    let mut tests = suite::tests(Tier::Rest, "fencing_sql::sqlite", CASES, on_sqlite);
    let cases = [CASES, CONCURRENT_CASES].concat();
    let [postgres, mariadb] =
        SqlKind::ALL.map(|kind| Shared::new(kind.name(), move || SqlServer::start(kind)));
    for level in ISOLATION_LEVELS {
        let level_name = level.to_lowercase().replace(' ', "_");
        let server = postgres.clone();
        let label = format!("fencing_sql::postgresql::{level_name}");
        tests.extend(suite::tests(Tier::Rest, &label, &cases, move |case| {
            server.run(|server| case(&Database::Postgres { url: server.url(), level }))
        }));
        for (found_rows, row_mode) in [(false, "changed"), (true, "found")] {
            let server = mariadb.clone();
            let label = format!("fencing_sql::mariadb::{level_name}::rows_{row_mode}");
            tests.extend(suite::tests(Tier::Rest, &label, &cases, move |case| {
                server.run(|server| case(&Database::Mysql { url: server.url(), level, found_rows }))
            }));
        }
    }
    tests
}

fn on_sqlite(case: fn(&Database)) -> Outcome {
    let dir = tempdir("fencing").expect("create a directory");
    let path = dir.path().join("data.db");
    let connection = rusqlite::Connection::open(&path).expect("open the database");
    connection.pragma_update(None, "journal_mode", "WAL").expect("enable WAL");
    case(&Database::Sqlite(path));
    Ok(Completion::Completed)
}
