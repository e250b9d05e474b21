//! `holder URL NAME TTL_MS [read | COUNT/CAPACITY]` acquires an exclusive lock, a read lock or
//! semaphore permits, and prints `granted TOKEN BOOT_NANOS`. It then reads commands from stdin, and
//! prints one line for each:
//!
//! * `held` prints `held true` or `held false REASON`.
//! * `write PATH` makes a fenced write to the `FencedResource` at PATH, and prints `written` or
//!   `rejected`.
//! * `listen` prints `listening`. Each later release request prints
//!   `release-requested PID REASON`.
//! * `release` prints `released OUTCOME`.
//! * `exit` releases all leases as an exit hook would, prints `released` and exits.
//!
//! When stdin is closed, it exits without an explicit release.

use std::io::BufRead;
use std::process::ExitCode;
use std::time::Duration;

use leasehold::Lease;
use leasehold_testkit::oracle::boot_nanos;
use rusqlite::{Connection, params};

fn main() -> ExitCode {
    match hold() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            match error.downcast_ref::<leasehold::Error>() {
                Some(error) => println!("error {} {error:?}", error.kind().code()),
                None => println!("error {error}"),
            }
            ExitCode::FAILURE
        }
    }
}

fn hold() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, name, ttl, mode @ ..] = &arguments[..] else {
        return Err("usage: holder URL NAME TTL_MS [read | COUNT/CAPACITY]".into());
    };
    let client = leasehold::connect(url)?;
    println!("ready");
    let lock = match mode.first().map(String::as_str) {
        None => client.lock(name),
        Some("read") => client.rwlock(name).read(),
        Some(permits) => {
            let (count, capacity) = permits.split_once('/').ok_or("expected COUNT/CAPACITY")?;
            client.semaphore(name, capacity.parse()?).permits(count.parse()?)
        }
    };
    let lease = lock.ttl(Duration::from_millis(ttl.parse()?)).acquire_blocking()?;
    // The token is 0 if the store has none.
    println!("granted {} {}", lease.fencing_token().unwrap_or_default(), boot_nanos());
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        if line == "exit" {
            let released_all = leasehold::release_all(Duration::from_secs(5));
            println!("released {released_all} {:?}", lease.lost_reason());
            return Ok(());
        }
        println!("{}", handle_command(&line, &lease)?);
    }
    Ok(())
}

fn handle_command(line: &str, lease: &Lease) -> Result<String, Box<dyn std::error::Error>> {
    if line == "held" {
        let held = lease.is_held();
        let reason = lease.lost_reason().map_or(String::new(), |reason| format!(" {reason}"));
        return Ok(format!("held {held}{reason}"));
    }
    if line == "listen" {
        lease.on_release_requested(|request| {
            println!("release-requested {} {}", request.requester.pid, request.reason)
        });
        return Ok("listening".to_owned());
    }
    if line == "release" {
        return Ok(format!("released {:?}", leasehold::block_on(lease.release())));
    }
    let path = line.strip_prefix("write ").ok_or_else(|| format!("unknown command: {line}"))?;
    let database = Connection::open(path)?;
    database.busy_timeout(Duration::from_secs(10))?;
    let written = database.execute(
        "UPDATE resource SET token = ?1, writes = writes + 1 WHERE token <= ?1",
        params![lease.fencing_token().unwrap() as i64],
    )?;
    Ok(if written == 1 { "written" } else { "rejected" }.to_owned())
}
