//! `owner URL ID` acts as one lock owner in deadlock tests. It reads commands from stdin:
//!
//! * `take NAME` acquires the lock, and prints `took NAME`.
//! * `want NAME` prints `wants NAME BOOT_NANOS`, and waits for the lock in the background. It later
//!   prints `got NAME`, or `ended CODE BOOT_NANOS CYCLE_LENGTH MESSAGE` on failure.
//! * `drop NAME` releases the lock, and prints `dropped NAME`.

use std::collections::HashMap;
use std::io::BufRead;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold::{Lease, Owner, block_on};
use leasehold_testkit::oracle::boot_nanos;

type Leases = Arc<Mutex<HashMap<String, Lease>>>;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("error {error}");
            ExitCode::FAILURE
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "each wait blocks an application thread")]
fn run() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, id] = &arguments[..] else { return Err("usage: owner URL ID".into()) };
    let (client, owner) = (leasehold::connect(url)?, Owner::from_id(id.parse()?));
    block_on(client.ping())?;
    let leases = Leases::default();
    println!("ready");
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let (command, name) = line.split_once(' ').ok_or("expected COMMAND NAME")?;
        let lock = client.lock(name).owner(owner).ttl(Duration::from_secs(60));
        let keep = |lease| {
            leases.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), lease)
        };
        match command {
            "take" => {
                drop(keep(lock.acquire_blocking()?));
                println!("took {name}");
            }
            "want" => {
                let (leases, name) = (Arc::clone(&leases), name.to_owned());
                println!("wants {name} {}", boot_nanos());
                std::thread::spawn(move || match lock.acquire_blocking() {
                    Ok(lease) => {
                        let mut leases = leases.lock().unwrap_or_else(PoisonError::into_inner);
                        leases.insert(name.clone(), lease);
                        println!("got {name}");
                    }
                    Err(error) => {
                        let (code, cycle_len) = (error.kind().code(), error.cycle().len());
                        println!("ended {code} {} {cycle_len} {error}", boot_nanos());
                    }
                });
            }
            "drop" => {
                let lease = leases.lock().unwrap_or_else(PoisonError::into_inner).remove(name);
                block_on(lease.ok_or("the lock is not held")?.release());
                println!("dropped {name}");
            }
            _ => return Err(format!("unknown command: {command}").into()),
        }
    }
    Ok(())
}
