//! Kills and pauses one worker of each language, while the others keep transferring.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::try_join_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout};
use tokio::try_join;

use super::teller::Teller;
use crate::Result;
use crate::protocol::Response;
use crate::worker::TTL;

/// Longer than the ttl plus the lock-delay, so that another worker can take over.
const PAUSE: Duration = TTL.saturating_mul(2);
const MAX_ATTEMPTS: u32 = 6;
/// About how long a worker runs before a fault at an arbitrary point.
const FAULT_DELAY: Duration = Duration::from_millis(100);

pub(super) async fn run(tellers: &mut [Teller<'_>]) -> Result<()> {
    let (victims, others) = tellers.split_at_mut(tellers.len() / 2);
    let done = Cell::new(false);
    let faults = async {
        try_join_all(victims.iter_mut().map(inject)).await?;
        done.set(true);
        Ok(())
    };
    let load = try_join_all(others.iter_mut().map(|teller| transfer_until(teller, &done)));
    try_join!(faults, load).map(drop)
}

async fn inject(teller: &mut Teller<'_>) -> Result<()> {
    let language = teller.language;
    pause_before_write(teller).await?;
    println!("{language:?} worker paused before its write: the ledger rejected its stale token");

    run_to_breakpoint(teller).await?;
    teller.kill_and_restart().await?;
    teller.transfer().await?;
    println!("{language:?} worker killed before its write: its successor recorded the transfer");

    // These two can also strike inside a transaction, a lock request or a release.
    let (pid, resumed) = (teller.pid()?, Cell::new(false));
    try_join!(transfer_until(teller, &resumed), async {
        sleep(FAULT_DELAY).await;
        pause(pid, PAUSE).await.map(|()| resumed.set(true))
    })?;
    println!("{language:?} worker paused at an arbitrary point");

    timeout(FAULT_DELAY, transfer_until(teller, &Cell::new(false))).await.unwrap_or(Ok(()))?;
    teller.kill_and_restart().await?;
    println!("{language:?} worker killed at an arbitrary point");
    Ok(())
}

/// Pauses a holder until another worker has used one of its accounts, and expects a rejection.
///
/// The driver cannot wait for that event: a worker that is paused inside a transaction of the
/// embedded store blocks the others until it resumes. It therefore tries longer and longer pauses.
async fn pause_before_write(teller: &mut Teller<'_>) -> Result<()> {
    for attempt in 1..=MAX_ATTEMPTS {
        run_to_breakpoint(teller).await?;
        pause(teller.pid()?, PAUSE * attempt).await?;
        if let Response::Stale = teller.proceed().await? {
            return Ok(());
        }
    }
    Err(format!("no write of the paused {:?} worker was rejected", teller.language).into())
}

async fn run_to_breakpoint(teller: &mut Teller<'_>) -> Result<()> {
    for _ in 0..MAX_ATTEMPTS {
        if let Response::Holding = teller.submit(true).await? {
            return Ok(());
        }
    }
    Err(format!("the {:?} worker did not reach its breakpoint", teller.language).into())
}

async fn transfer_until(teller: &mut Teller<'_>, done: &Cell<bool>) -> Result<()> {
    while !done.get() {
        teller.transfer().await?;
    }
    Ok(())
}

async fn pause(worker: Pid, duration: Duration) -> Result<()> {
    kill_process(worker, Signal::STOP)?;
    sleep(duration).await;
    Ok(kill_process(worker, Signal::CONT)?)
}
