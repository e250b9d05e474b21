//! `oracle-check DIR` checks the oracle logs in DIR and prints a summary. It exits with 1 if mutual
//! exclusion was violated.

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let Some(dir) = std::env::args().nth(1) else {
        eprintln!("usage: oracle-check DIR");
        return ExitCode::from(2);
    };
    match leasehold_testkit_base::oracle::check_logs(Path::new(&dir)) {
        Ok(result) => {
            println!("{result}");
            for (first, second) in result.overlaps.iter().take(5) {
                println!("overlap: {first:?} and {second:?}");
            }
            for (first, second) in result.token_regressions.iter().take(5) {
                println!("tokens out of order: {first:?}, then {second:?}");
            }
            if result.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("oracle-check: {dir}: {error}");
            ExitCode::from(2)
        }
    }
}
