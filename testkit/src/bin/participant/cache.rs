//! `participant URL cache NAME LEASE_TTL_MS CALLERS` prints `ready`. On the command `go`, CALLERS
//! threads get the key `key`, and each prints `missed` on a miss, then `got VALUE` or
//! `failed ERROR_CODE`. A loader prints `loading`, and returns the next line of stdin.

use std::time::Duration;

use leasehold::recipes::CacheOptions;
use leasehold::{Client, Error, block_on};

use super::{RunResult, lines};

pub(crate) fn get(client: &Client, name: &str, lease_ttl_ms: u64, callers: u32) -> RunResult {
    let lease_ttl = Duration::from_millis(lease_ttl_ms);
    let options = CacheOptions::new(Duration::from_secs(300)).lease_ttl(lease_ttl);
    let cache = client.cache(name, options)?;
    println!("ready");
    if !lines().any(|line| line == "go") {
        return Ok(());
    }
    let loader = || async {
        println!("loading");
        Ok::<_, Error>(lines().next().map(String::into_bytes))
    };
    let call = || async {
        if cache.get("key").await?.is_none() {
            println!("missed");
        }
        cache.get_or_compute("key", loader).await
    };
    std::thread::scope(|scope| {
        for _ in 0..callers {
            scope.spawn(|| match block_on(call()) {
                Ok(value) => {
                    println!("got {}", String::from_utf8_lossy(&value.unwrap_or_default()))
                }
                Err(error) => println!("failed {}", error.kind().code()),
            });
        }
    });
    // Stay alive, because the test may send a value that no loader reads.
    lines().for_each(drop);
    Ok(())
}
