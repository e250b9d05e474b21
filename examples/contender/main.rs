//! The demo's Rust contender: `demo-contender LOCK URL DIRECTORY ID`.
//!
//! It reads one command per line from stdin, and reports one event per line on stdout. It reads a
//! counter after acquiring the lock and writes the next value later, which is correct only under the
//! lock. Each critical section is logged with `leasehold_testkit_base::oracle`, so that the demo can check
//! for overlaps.

use std::error::Error;
use std::io::{self, BufRead, Write};
use std::path::Path;
use std::time::Duration;

use leasehold_testkit_base::oracle::Log;

const TTL: Duration = Duration::from_secs(2);

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [lock, url, directory, id] = &arguments[..] else {
        return Err("usage: demo-contender LOCK URL DIRECTORY ID".into());
    };
    let client = leasehold::connect(url)?;
    let mut log = Log::open(Path::new(directory), id)?;
    let mut commands = io::stdin().lock().lines();
    while commands.next().transpose()?.as_deref() == Some("take") {
        report("waits")?;
        let lease = client.lock(lock).ttl(TTL).acquire_blocking()?;
        let section = log.enter(lease.fencing_token()?)?;
        report(&format!("held {}", lease.fencing_token()?))?;

        if commands.next().transpose()?.as_deref() != Some("write") {
            break;
        }
        // The process may have been paused while it waited for the command, so check the lease first.
        if lease.is_held() {
            section.leave()?;
            report(&format!("wrote {}", lease.fencing_token()?))?;
        } else {
            let reason = lease.lost_reason().map_or("unknown", |reason| reason.code());
            report(&format!("refused {} {reason}", lease.fencing_token()?))?;
        }
        leasehold::block_on(lease.release());
    }
    Ok(())
}

fn report(line: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()
}
