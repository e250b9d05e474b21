//! Takes part in an election, latch or barrier from a separate process.
//!
//! `participant URL lead NAME TTL_MS VALUE` campaigns, prints `leading TOKEN`, and reads commands
//! from stdin:
//!
//! * `proclaim VALUE` prints `proclaimed ok` or `proclaimed ERROR_CODE`.
//! * `resign` prints `resigned OUTCOME` and exits.
//!
//! `participant URL count NAME COUNT TIMES` counts a latch of COUNT down TIMES times, and prints
//! `counted`. On the command `wait`, it prints `waits`, and `waited ok` once the latch opens.
//!
//! `participant URL enter NAME PARTIES TTL_MS` prints `ready`, enters a double barrier, and prints
//! `entered`. On the command `leave`, it leaves and prints `left ok`.
//!
//! When stdin is closed, it exits without resigning or leaving explicitly.

mod cache;
mod job;
mod rate_limiter;
mod registry;
mod saga;

use std::io::BufRead;
use std::process::ExitCode;
use std::time::Duration;

use leasehold::{Client, Result, block_on};

const USAGE: &str = "usage: participant URL RECIPE ARGUMENTS (see the module documentation)";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("error {error}");
            ExitCode::FAILURE
        }
    }
}

type RunResult = std::result::Result<(), Box<dyn std::error::Error>>;

fn run() -> RunResult {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let [url, rest @ ..] = &arguments[..] else { return Err(USAGE.into()) };
    let client = leasehold::connect(url)?;
    match rest {
        ["lead", name, ttl, value] => lead(&client, name, ttl.parse()?, value),
        ["count", name, count, times] => count_down(&client, name, count.parse()?, times.parse()?),
        ["enter", name, parties, ttl] => enter(&client, name, parties.parse()?, ttl.parse()?),
        ["limit", rest @ ..] => rate_limiter::run(&client, rest),
        ["cache", name, ttl, callers] => cache::get(&client, name, ttl.parse()?, callers.parse()?),
        ["register", service, id, ttl] => registry::register(&client, service, id, ttl.parse()?),
        ["saga", id, stop, fail, log] => saga::run(&client, id, stop, fail, log),
        ["job", name, skew, log, hang_at] => {
            job::run(url, name, skew.parse()?, log, hang_at.parse()?)
        }
        _ => Err(USAGE.into()),
    }
}

fn lead(client: &Client, name: &str, ttl_ms: u64, value: &str) -> RunResult {
    let campaign = client.election(name).campaign().ttl(Duration::from_millis(ttl_ms)).value(value);
    let leadership = block_on(campaign.acquire())?;
    println!("leading {}", leadership.fencing_token());
    for line in lines() {
        match line.split_once(' ') {
            Some(("proclaim", value)) => {
                println!("proclaimed {}", outcome(block_on(leadership.proclaim(value))));
            }
            _ if line == "resign" => {
                println!("resigned {:?}", block_on(leadership.resign()));
                return Ok(());
            }
            _ => return Err(format!("unknown command: {line}").into()),
        }
    }
    Ok(())
}

fn count_down(client: &Client, name: &str, count: u64, times: u32) -> RunResult {
    let latch = client.count_down_latch(name, count);
    for _ in 0..times {
        block_on(latch.count_down(1))?;
    }
    println!("counted");
    for _ in lines().filter(|line| line == "wait") {
        println!("waits");
        println!("waited {}", outcome(block_on(latch.wait(None))));
    }
    Ok(())
}

fn enter(client: &Client, name: &str, parties: u32, ttl_ms: u64) -> RunResult {
    let barrier = client.double_barrier(name, parties).ttl(Duration::from_millis(ttl_ms));
    println!("ready");
    let entry = block_on(barrier.enter(None))?;
    println!("entered");
    if lines().any(|line| line == "leave") {
        println!("left {}", outcome(block_on(entry.leave(None))));
    }
    Ok(())
}

fn lines() -> impl Iterator<Item = String> {
    std::io::stdin().lock().lines().map_while(std::result::Result::ok)
}

fn outcome<T>(result: Result<T>) -> &'static str {
    result.map_or_else(|error| error.kind().code(), |_| "ok")
}
