//! The Rust worker. `worker.py` is the same program in Python.

use std::io::stdin;
use std::path::Path;
use std::time::Duration;

use leasehold::{Client, MultiLock};

use crate::Result;
use crate::audit::Record;
use crate::ledger::{Ledger, StaleToken};
use crate::protocol::{Request, Response, Transfer};
use crate::risk::{self, Decision};

/// Short, so that the demo recovers from a fault quickly.
pub(crate) const TTL: Duration = Duration::from_secs(1);

/// Serves requests until stdin closes.
pub(crate) async fn run(url: &str, ledger: &Path) -> Result<()> {
    let client = leasehold::connect(url)?;
    let mut ledger = Ledger::open(ledger)?;
    respond(&Response::Ready)?;
    while let Some(line) = read_line()? {
        let response = match handle(&client, &mut ledger, &serde_json::from_str(&line)?).await {
            Ok(response) => response,
            Err(error) if error.is::<StaleToken>() => Response::Stale,
            Err(error) => Response::Failed { error: error.to_string() },
        };
        respond(&response)?;
    }
    Ok(())
}

/// Returns the locks of both accounts. A multi-lock waits for them in name order, so transfers in
/// opposite directions cannot deadlock.
pub(crate) fn account_locks(client: &Client, accounts: [u32; 2]) -> MultiLock {
    let lock = |account| client.lock(format!("bank:account:{account}")).ttl(TTL);
    client.multi_lock(accounts.map(lock))
}

async fn handle(client: &Client, ledger: &mut Ledger, request: &Request) -> Result<Response> {
    let Transfer { source, target, .. } = request.transfer;
    let env = leasehold::raw::default_env()?;
    let started = env.now();
    let leases = account_locks(client, [source, target]).acquire().await?;
    let acquire_seconds = env.now().since(started).as_secs_f64();

    let result = execute(ledger, request, [leases[0].fencing_token()?, leases[1].fencing_token()?]);

    let started = env.now();
    leases.release().await;
    let release_seconds = env.now().since(started).as_secs_f64();
    result.map(|()| Response::Recorded { acquire_seconds, release_seconds })
}

/// Reads the balances, decides, and writes. It does not check the leases, because the process could
/// be paused right after the check. The ledger checks the fencing tokens instead.
pub(crate) fn execute(ledger: &mut Ledger, request: &Request, tokens: [u64; 2]) -> Result<()> {
    let transfer = request.transfer;
    let [source, target] = ledger.read(transfer, tokens)?;
    let decision = risk::assess(transfer.amount, source);
    if request.breakpoint {
        respond(&Response::Holding)?;
        read_line()?;
    }
    let moved = if decision == Decision::Approved { transfer.amount } else { 0 };
    let record = Record {
        transfer,
        worker: "rust".into(),
        tokens,
        decision,
        reportable: risk::is_reportable(transfer.amount),
        unix_ms: leasehold::raw::default_env()?.timestamp().wall_us / 1000,
    };
    ledger.write(&record, [source - moved, target + moved])
}

fn read_line() -> Result<Option<String>> {
    Ok(stdin().lines().next().transpose()?)
}

fn respond(response: &Response) -> Result<()> {
    println!("{}", serde_json::to_string(response)?);
    Ok(())
}
