//! `participant URL register SERVICE ID TTL_MS` registers an instance, and prints `registered`. On any
//! command, it tries to change its metadata, and prints `updated ok` or `updated ERROR_CODE`.

use std::time::Duration;

use leasehold::{Client, block_on};

use super::{RunResult, lines, outcome};

pub(super) fn register(client: &Client, service: &str, id: &str, ttl_ms: u64) -> RunResult {
    let builder = client.service(service).register().id(id).ttl(Duration::from_millis(ttl_ms));
    let registration = block_on(builder.acquire())?;
    println!("registered");
    for line in lines() {
        println!("updated {}", outcome(block_on(registration.set_metadata([("command", line)]))));
    }
    Ok(())
}
