//! The demo around the bank: it starts the workers, submits transfers, measures and injects faults.

mod faults;
mod measure;
mod teller;

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;

use crate::Result;
use crate::ledger::{ACCOUNTS, Ledger};
use crate::protocol::Transfer;
use teller::{Language, Teller};

const WORKERS: [Language; 4] = [Language::Rust, Language::Python, Language::Rust, Language::Python];
const MAX_AMOUNT: i64 = 500;

/// What the tellers share.
struct Bank<'a> {
    url: &'a str,
    ledger: &'a Path,
    submitted: Cell<u32>,
}

/// Runs the workload on a new ledger, and returns the number of transfers that were submitted.
pub(crate) async fn run(url: &str, ledger: &Path, measure_for: Duration) -> Result<u32> {
    leasehold::connect(url)?.ping().await?;
    Ledger::create(ledger)?;
    let bank = Bank { url, ledger, submitted: Cell::new(0) };
    let mut tellers = try_join_all(WORKERS.map(|language| Teller::start(&bank, language))).await?;

    println!("2 Rust and 2 Python workers, {ACCOUNTS} accounts\n");
    measure::run(url, &mut tellers, measure_for).await?;
    println!();
    faults::run(&mut tellers).await?;
    println!();
    try_join_all(tellers.into_iter().map(Teller::finish)).await?;
    Ok(bank.submitted.get())
}

/// Returns the pseudorandom transfer with this id.
fn transfer(id: u32) -> Transfer {
    let mut random = fastrand::Rng::with_seed(id.into());
    let source = random.u32(..ACCOUNTS);
    let target = (source + random.u32(1..ACCOUNTS)) % ACCOUNTS;
    Transfer { id, source, target, amount: random.i64(1..=MAX_AMOUNT) }
}
