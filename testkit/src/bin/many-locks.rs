//! `many-locks URL PREFIX COUNT` holds the locks PREFIX0, PREFIX1 and so on.
//!
//! It prints `held` once it holds all of them, and exits when stdin is closed.

use std::error::Error;
use std::time::Duration;

use leasehold::block_on;

const BATCH_SIZE: usize = 250;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, prefix, count] = &arguments[..] else {
        return Err("usage: many-locks URL PREFIX COUNT".into());
    };
    let client = leasehold::connect(url)?;
    let lock = |index: u32| client.lock(format!("{prefix}{index}")).ttl(Duration::from_secs(600));
    let locks: Vec<_> = (0..count.parse()?).map(lock).collect();
    let batches =
        locks.chunks(BATCH_SIZE).map(|it| block_on(client.multi_lock(it.to_vec()).acquire()));
    let _leases = batches.collect::<Result<Vec<_>, _>>()?;
    println!("held");
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    Ok(())
}
