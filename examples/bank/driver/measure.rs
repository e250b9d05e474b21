//! Measures the bank without faults, and the two limits on it: the store and the ledger.

use std::time::Duration;

use futures_util::future::try_join_all;

use super::teller::Teller;
use super::{WORKERS, transfer};
use crate::ledger::Ledger;
use crate::protocol::Request;
use crate::{Result, worker};

/// The figures that the project's requirements quote for a bank on a Redis cluster.
const REFERENCE: [&str; 5] = ["10000", "50000", "-", "15", "5"];

/// The seconds that a transfer spent in total, to acquire, and to release.
type Sample = [f64; 3];

pub(super) async fn run(url: &str, tellers: &mut [Teller<'_>], duration: Duration) -> Result<()> {
    print_row("", ["transfers/s", "locks/s", "p99 ms", "acquire p99", "release p99"]);
    let bank = tellers.iter_mut().map(|teller| repeat(duration, async || teller.transfer().await));
    print_results("this bank", &try_join_all(bank).await?, true);
    let store = (0..WORKERS.len() as u32).map(|index| store_alone(url, index, duration));
    print_results("limit: store alone", &try_join_all(store).await?, true);
    print_results("limit: ledger alone", &[ledger_alone(duration).await?], false);
    print_row("reference (cluster)", REFERENCE);
    if cfg!(debug_assertions) {
        println!("This is a debug build. For real figures, run `make demo-bank PROFILE=release`.");
    }
    Ok(())
}

/// Acquires and releases two locks that no other client uses.
async fn store_alone(url: &str, index: u32, duration: Duration) -> Result<Vec<Sample>> {
    let (client, env) = (leasehold::connect(url)?, leasehold::raw::default_env()?);
    client.ping().await?;
    repeat(duration, async || {
        let started = env.now();
        let leases = worker::account_locks(&client, [2 * index, 2 * index + 1]).acquire().await?;
        let acquired = env.now();
        leases.release().await;
        Ok([acquired.since(started), env.now().since(acquired)].map(|time| time.as_secs_f64()))
    })
    .await
}

/// Executes transfers on a scratch ledger, with one writer and no locks.
async fn ledger_alone(duration: Duration) -> Result<Vec<Sample>> {
    let dir = tempfile::tempdir()?;
    let mut ledger = Ledger::create(&dir.path().join("ledger.db"))?;
    let mut id = 0;
    repeat(duration, async || {
        id += 1;
        let request = Request { transfer: transfer(id), breakpoint: false };
        worker::execute(&mut ledger, &request, [id.into(); 2]).map(|()| [0.0; 2])
    })
    .await
}

/// Runs `operation` back to back for `duration`, and at least once.
async fn repeat(
    duration: Duration,
    mut operation: impl AsyncFnMut() -> Result<[f64; 2]>,
) -> Result<Vec<Sample>> {
    let env = leasehold::raw::default_env()?;
    let (deadline, mut samples) = (env.now() + duration, Vec::new());
    while samples.is_empty() || env.now() < deadline {
        let started = env.now();
        let [acquire, release] = operation().await?;
        samples.push([env.now().since(started).as_secs_f64(), acquire, release]);
    }
    Ok(samples)
}

fn print_results(title: &str, clients: &[Vec<Sample>], uses_locks: bool) {
    let seconds = |samples: &[Sample]| samples.iter().map(|[total, ..]| total).sum::<f64>();
    let rate: f64 = clients.iter().map(|samples| samples.len() as f64 / seconds(samples)).sum();
    let [total, acquire, release] = [0, 1, 2].map(|column| {
        let mut times: Vec<f64> = clients.iter().flatten().map(|sample| sample[column]).collect();
        times.sort_by(f64::total_cmp);
        format!("{:.1}", times[(times.len() * 99).div_ceil(100) - 1] * 1000.0)
    });
    let (transfers, locks) = (format!("{rate:.0}"), format!("{:.0}", 2.0 * rate));
    if uses_locks {
        print_row(title, [&transfers, &locks, &total, &acquire, &release]);
    } else {
        print_row(title, [&transfers, "-", &total, "-", "-"]);
    }
}

fn print_row(title: &str, cells: [&str; 5]) {
    println!("{title:<20}{}", cells.map(|cell| format!("{cell:>13}")).concat());
}
