//! `database postgresql|mariadb` runs a database server for tests in other languages.
//!
//! It prints `ready URL`, or `absent REASON` if the server is not available. It exits when stdin is
//! closed.

use std::io::Read;
use std::process::ExitCode;

use leasehold_testkit::server::{SqlKind, SqlServer};

fn main() -> ExitCode {
    let name = std::env::args().nth(1).unwrap_or_default();
    let Some(kind) = SqlKind::ALL.into_iter().find(|kind| kind.name() == name) else {
        eprintln!("usage: database postgresql|mariadb");
        return ExitCode::from(64);
    };
    let server = match SqlServer::start(kind) {
        Ok(server) => server,
        Err(reason) => {
            println!("absent {}", reason.replace('\n', " "));
            return ExitCode::from(2);
        }
    };
    println!("ready {}", server.url());
    let _ = std::io::stdin().read_to_end(&mut Vec::new());
    drop(server);
    ExitCode::SUCCESS
}
