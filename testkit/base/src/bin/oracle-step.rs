//! `oracle-step DIR ID [--hold-ms N]` logs one critical section for the oracle. It reads the
//! fencing token from `LEASEHOLD_FENCING_TOKEN`, which `leasehold run` sets.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use leasehold_testkit_base::oracle::Log;

fn main() -> ExitCode {
    match step() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("oracle-step: {error}");
            ExitCode::FAILURE
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "simulates work under the lock")]
fn step() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (dir, id, hold) = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [dir, id] => (dir, id, 0),
        [dir, id, "--hold-ms", hold] => (dir, id, hold.parse()?),
        _ => return Err("usage: oracle-step DIR ID [--hold-ms N]".into()),
    };
    let token = std::env::var("LEASEHOLD_FENCING_TOKEN")
        .map_err(|_| "LEASEHOLD_FENCING_TOKEN is not set")?;
    let mut log = Log::open(Path::new(dir), id)?;
    let section = log.enter(token.parse()?)?;
    std::thread::sleep(Duration::from_millis(hold));
    Ok(section.leave()?)
}
