//! `make demo-flash-sale`: measures four designs of an inventory, then kills and pauses workers of
//! the last one and audits the stock. See README.md in this directory.

mod audit;
mod chart;
mod demand;
mod drill;
mod fault;
mod inventory;
mod measure;
#[path = "../demo/redis.rs"]
mod redis;
mod shard;
mod sharded;
mod stock;
mod worker;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;

use crate::redis::Redis;
use crate::stock::SHARDS;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Runs a flash sale in four stages, and then a failure drill
#[derive(Parser)]
struct Arguments {
    /// The store of the database stage [default: a temporary SQLite file]
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// How long each measurement takes
    #[arg(long, default_value = "2s", value_parser = parse_duration)]
    duration: Duration,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(clap::Subcommand)]
enum Role {
    #[command(hide = true)]
    Worker(worker::Worker),
}

fn parse_duration(text: &str) -> leasehold::Result<Duration> {
    leasehold::internal::parse_duration("the duration", text)
}

// Child processes die with the thread that starts them, so they must be started on the main thread.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let result = match Arguments::parse() {
        Arguments { role: Some(Role::Worker(worker)), .. } => {
            worker.run().await.map_err(Into::into)
        }
        Arguments { database, duration, .. } => tokio::select! {
            result = run(database, duration) => result,
            _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
        },
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("the flash sale failed: {error}");
    ExitCode::FAILURE
}

async fn run(database: Option<String>, duration: Duration) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = |shard| format!("sqlite://{}/{shard}.db", dir.path().display());
    let sqlite: Vec<_> = (0..SHARDS).map(file).collect();
    // Another process can take the chosen port before the server binds it.
    let servers = (0..SHARDS).map(|_| Redis::start().or_else(|_| Redis::start()));
    let servers: std::io::Result<Vec<_>> = servers.collect();
    let servers = servers.map_err(|cause| format!("cannot start redis-server: {cause}"))?;
    let redis: Vec<_> = servers.iter().map(|server| server.url.clone()).collect();

    let mut rows = Vec::new();
    for (stage, urls, target) in [
        ("in-process", vec!["memory://flash-sale".to_owned()], (1_000.0, 50.0)),
        ("database", vec![database.unwrap_or_else(|| file(0))], (5_000.0, 100.0)),
        ("Redis", redis[..1].to_vec(), (50_000.0, 20.0)),
        ("sharded Redis", redis.clone(), (500_000.0, 5.0)),
    ] {
        println!(
            "measuring {stage}: {} workers, {} buyers each",
            measure::WORKERS,
            inventory::BUYERS
        );
        rows.push(chart::Row { stage, measured: measure::measure(&urls, duration).await?, target });
    }
    chart::print(&rows);

    println!("\nFailure drill on {SHARDS} shards: three workers are killed and one is paused");
    let (on_redis, on_sqlite) = tokio::try_join!(drill::run(&redis), drill::run(&sqlite))?;
    println!("  Redis:  {on_redis}\n  SQLite: {on_sqlite}");
    Ok(())
}
