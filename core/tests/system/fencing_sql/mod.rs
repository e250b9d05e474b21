//! `FencingTable` and `FencingColumn` on real databases. The results must be the same at every
//! isolation level, and whether the MySQL driver counts found rows or changed rows.

mod cases;
mod connection;

use std::sync::Arc;

use leasehold_testkit::server::SharedSqlServer;
use leasehold_testkit::tempdir;
use libtest_mimic::{Completion, Failed, Trial};

use cases::{CASES, Case};
use connection::Database;

const ISOLATION_LEVELS: [&str; 4] =
    ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

pub(crate) fn trials([postgres, mariadb]: &[Arc<SharedSqlServer>; 2]) -> Vec<Trial> {
    let mut trials = Vec::new();
    for (name, case) in CASES {
        trials.push(Trial::ignorable_test(format!("sqlite::{name}"), move || on_sqlite(*case)));
        for level in ISOLATION_LEVELS {
            let level_name = level.to_lowercase().replace(' ', "_");
            let server = Arc::clone(postgres);
            trials.push(Trial::ignorable_test(
                format!("postgresql::{level_name}::{name}"),
                move || server.run(|url| case(&Database::Postgres { url: url.to_owned(), level })),
            ));
            for found_rows in [false, true] {
                let server = Arc::clone(mariadb);
                let row_mode = if found_rows { "found" } else { "changed" };
                let name = format!("mariadb::{level_name}::rows_{row_mode}::{name}");
                trials.push(Trial::ignorable_test(name, move || {
                    server.run(|url| {
                        case(&Database::Mysql { url: url.to_owned(), level, found_rows })
                    })
                }));
            }
        }
    }
    trials
}

fn on_sqlite(case: Case) -> Result<Completion, Failed> {
    let dir = tempdir("fencing").expect("create a directory");
    let path = dir.path().join("data.db");
    let connection = rusqlite::Connection::open(&path).expect("open the database");
    connection.pragma_update(None, "journal_mode", "WAL").expect("enable WAL");
    case(&Database::Sqlite(path));
    Ok(Completion::Completed)
}
