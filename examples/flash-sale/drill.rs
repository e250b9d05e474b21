//! The failure drill: a sharded sale in which three worker processes are killed and one is paused.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::audit::Receipts;
use crate::fault::Fault;
use crate::inventory;
use crate::shard::Shard;
use crate::stock::ITEMS;

const UNITS: usize = 1000;
const HEALTHY_WORKERS: usize = 3;
/// A process that is paused in a SQLite transaction blocks all others, so the pause is limited.
const MAX_PAUSE: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs the drill on the shards at `urls`. Returns a summary if the audit passes.
pub(crate) async fn run(urls: &[String]) -> Result<String> {
    let (shards, logs) = (Shard::connect_all(urls)?, tempfile::tempdir()?);
    inventory::reset(&shards, UNITS).await?;
    let spawn = |number, fault| spawn(number, fault, urls, logs.path());

    // The victims start first, or the sale could end before their faults. Worker 1's local shard
    // has none of the hot item, so that worker is certain to start a transfer.
    let kills = [Fault::KillInTransfer, Fault::KillHoldingLock, Fault::KillBeforeConfirming];
    for (number, fault) in (1..).zip(kills) {
        let status = spawn(number, Some(fault))?.wait().await?;
        if status.code().is_some() {
            return Err(format!("worker {number} ended before {fault:?}: {status}").into());
        }
    }
    let mut paused = spawn(0, Some(Fault::PauseBeforeWrite))?;
    let pid = wait_until_paused(&mut paused).await?;
    let healthy = (1..=HEALTHY_WORKERS).map(|number| spawn(kills.len() + number, None));
    let mut workers = healthy.collect::<Result<Vec<_>>>()?;

    // The paused worker resumes after the others have sold the stock that it was about to sell.
    timeout(MAX_PAUSE, wait_for_success(&mut workers)).await.unwrap_or(Ok(()))?;
    kill_process(pid, Signal::CONT)?;
    workers.push(paused);
    wait_for_success(&mut workers).await?;

    let receipts = read_receipts(logs.path())?;
    let (sold, stock) = (receipts.audit(&shards, UNITS).await?, UNITS * ITEMS);
    if sold != stock {
        return Err(format!("the sale ended with only {sold} of {stock} units sold").into());
    }
    let confirmed: usize = receipts.confirmed.iter().sum();
    let in_doubt = sold - confirmed;
    Ok(format!(
        "{sold} of {stock} units sold: {confirmed} confirmed, {in_doubt} to orders in doubt"
    ))
}

fn spawn(number: usize, fault: Option<Fault>, urls: &[String], logs: &Path) -> Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["worker", &number.to_string()]).args(urls);
    if let Some(fault) = fault.and_then(|fault| fault.to_possible_value()) {
        command.args(["--fault", fault.get_name()]);
    }
    leasehold_process::bind_to_parent(command.as_std_mut());
    Ok(command.stdout(File::create(logs.join(number.to_string()))?).kill_on_drop(true).spawn()?)
}

async fn wait_until_paused(worker: &mut Child) -> Result<Pid> {
    let pid = worker.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or("no process id")?;
    while worker.try_wait()?.is_none() {
        if let Ok(Some(_)) =
            waitid(WaitId::Pid(pid), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG)
        {
            return Ok(pid);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err("a worker ended before its pause".into())
}

async fn wait_for_success(workers: &mut [Child]) -> Result<()> {
    for worker in workers {
        let status = worker.wait().await?;
        if !status.success() {
            return Err(format!("a worker failed: {status}").into());
        }
    }
    Ok(())
}

fn read_receipts(logs: &Path) -> Result<Receipts> {
    let mut receipts = Receipts::default();
    for log in fs::read_dir(logs)? {
        for line in fs::read_to_string(log?.path())?.lines() {
            let (event, item) = line.split_once(' ').ok_or("a worker's log is truncated")?;
            receipts.record(event, item.parse()?);
        }
    }
    Ok(receipts)
}
