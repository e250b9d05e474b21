//! `participant URL limit NAME ALGORITHM LIMIT WINDOW_MS` prints `ready` and waits for a line. It
//! then takes the weights 1, 2, 3, 1, 2, 3 as fast as it can, and prints `done`.
//!
//! For each admission it prints `admitted WEIGHT START END`, with the wall time before and after the
//! call in microseconds.

use std::time::Duration;

use leasehold::raw::default_env;
use leasehold::{Client, block_on};

use super::{RunResult, USAGE, lines};

pub(super) fn run(client: &Client, arguments: &[&str]) -> RunResult {
    let [name, algorithm, limit, window] = arguments else { return Err(USAGE.into()) };
    let (env, window) = (default_env()?, Duration::from_millis(window.parse()?));
    let limiter = client.rate_limiter(name, limit.parse()?, window).algorithm(algorithm.parse()?);
    println!("ready");
    lines().next();
    for weight in [1, 2, 3, 1, 2, 3] {
        loop {
            let start = env.timestamp().wall_us;
            if block_on(limiter.try_acquire(weight))?.allowed {
                println!("admitted {weight} {start} {}", env.timestamp().wall_us);
                break;
            }
            // Ignore `retry_after`, so that a permit that returns early is taken.
            block_on(env.sleep_until(env.now() + Duration::from_millis(10)));
        }
    }
    println!("done");
    Ok(())
}
