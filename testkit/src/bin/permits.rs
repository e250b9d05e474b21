//! `permits URL NAME CAPACITY DIR SEED` repeatedly acquires a random number of permits, holds them
//! for a random time, and releases them. Some waits time out. It runs until it is killed or stdin
//! is closed, and writes a `HoldLog` to DIR.
//!
//! It prints `ready`, then `granted COUNT` for each grant, and `done` at the end.

use std::io::Read;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::SeededRandom;
use leasehold_testkit::permit_checker::HoldLog;

/// Long enough that renewals usually succeed on a busy machine.
const TTL: Duration = Duration::from_millis(250);

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("error {error}");
            ExitCode::FAILURE
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "simulates work under the permits")]
fn run() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, name, capacity, dir, seed] = &arguments[..] else {
        return Err("usage: permits URL NAME CAPACITY DIR SEED".into());
    };
    let (client, capacity) = (leasehold::connect(url)?, capacity.parse::<u32>()?);
    let (random, mut log) = (SeededRandom::new(seed.parse()?), HoldLog::open(Path::new(dir))?);
    println!("ready");
    let stop = Arc::new(AtomicBool::new(false));
    let stop_on_eof = Arc::clone(&stop);
    std::thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        stop_on_eof.store(true, Ordering::SeqCst);
    });
    while !stop.load(Ordering::SeqCst) {
        let count = 1 + random.below(u64::from(capacity) / 4) as u32;
        let timeout = Duration::from_millis(50 + random.below(2000));
        let permits = client.semaphore(name, capacity).permits(count).ttl(TTL).wait(timeout);
        let lease = match block_on(permits.acquire()) {
            // On a loaded machine, a short wait can end before the store has responded.
            Err(error)
                if matches!(error.kind(), ErrorKind::Timeout | ErrorKind::StoreUnavailable) =>
            {
                continue;
            }
            lease => lease?,
        };
        println!("granted {count}");
        let until = Instant::now() + Duration::from_millis(random.below(120));
        let keep_holding = || Instant::now() < until && !stop.load(Ordering::SeqCst);
        log.hold(&lease, count, keep_holding, || std::thread::sleep(Duration::from_millis(1)))?;
        block_on(lease.release());
    }
    println!("done");
    Ok(())
}
