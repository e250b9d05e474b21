//! `make demo-bank`: Rust and Python workers move money between accounts while they are killed and
//! paused. Start reading at `worker.rs`; README.md gives an overview.

mod audit;
mod driver;
mod ledger;
mod protocol;
#[path = "../demo/redis.rs"]
mod redis;
mod risk;
mod worker;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Runs bank transfers, first undisturbed and then under faults, and verifies the ledger.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// The lock store: `sqlite` or `redis` for a temporary one, or a URL
    #[arg(long, default_value = "sqlite")]
    store: String,
    /// A new file in which to keep the ledger [default: a temporary file]
    #[arg(long)]
    ledger: Option<PathBuf>,
    /// The duration of each measurement, in milliseconds
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(u64).range(1..))]
    measure_ms: u64,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Verifies the ledger of an earlier run
    Verify {
        ledger: PathBuf,
        /// The head that the run printed. Without it, a rewritten or shortened chain can pass
        #[arg(long)]
        head: Option<String>,
    },
    #[command(hide = true)]
    Worker { url: String, ledger: PathBuf },
}

// Workers die with the thread that starts them, so they must be started on the main thread.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let result = match &arguments.command {
        Some(Command::Worker { url, ledger }) => worker::run(url, ledger).await,
        Some(Command::Verify { ledger, head }) => verify(ledger, head.as_deref()).map(drop),
        None => tokio::select! {
            result = demo(&arguments) => result,
            _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
        },
    };
    if let Err(error) = &result {
        eprintln!("error: {error}");
    }
    ExitCode::from(u8::from(result.is_err()))
}

async fn demo(arguments: &Arguments) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("leasehold-bank-").tempdir()?;
    let ledger = arguments.ledger.clone().unwrap_or_else(|| dir.path().join("ledger.db"));
    if ledger.exists() {
        return Err(format!("{} exists: give --ledger a new file", ledger.display()).into());
    }
    let redis = (arguments.store == "redis").then(redis::Redis::start).transpose();
    let redis = redis.map_err(|cause| format!("cannot start redis-server: {cause}"))?;
    let url = match (&redis, arguments.store.as_str()) {
        (Some(redis), _) => redis.url.clone(),
        (None, "sqlite") => format!("sqlite://{}/locks.db", dir.path().display()),
        (None, url) if url.starts_with("memory:") => {
            return Err("processes cannot share a memory store: use `--store sqlite`".into());
        }
        (None, url) => url.to_owned(),
    };

    let duration = Duration::from_millis(arguments.measure_ms);
    let submitted = driver::run(&url, &ledger, duration).await?;
    match verify(&ledger, None)?.records {
        recorded if recorded == submitted => {
            println!("ok  each of the {submitted} transfers is recorded exactly once");
            Ok(())
        }
        recorded => Err(format!("{recorded} of {submitted} transfers are recorded").into()),
    }
}

fn verify(ledger: &Path, expected_head: Option<&str>) -> Result<audit::Summary> {
    let summary = audit::verify(ledger)?;
    let audit::Summary { records, approved, reportable, total, head } = &summary;
    if let Some(expected) = expected_head.filter(|expected| expected != head) {
        return Err(format!("the head is {head}, expected {expected}").into());
    }
    println!("ok  the total is unchanged: {total}");
    println!("ok  the audit chain verifies, with head {head}");
    println!(
        "ok  its {records} records ({approved} approved, {reportable} reportable) explain every balance"
    );
    Ok(summary)
}
