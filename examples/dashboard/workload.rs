//! The processes of an imaginary shop. Each role shows something that the dashboard can reveal.

use std::error::Error;
use std::time::Duration;

use leasehold::recipes::{SagaFailure, SagaStep, Schedule};
use leasehold::{Client, Lease, Lock, Result};
use tokio::time::sleep;

/// One process runs each entry.
pub(crate) const ROLES: &[&str] = &[
    "checkout",
    "checkout",
    "checkout",
    "checkout",
    "export",
    "report",
    "report",
    "report",
    "import",
    "transfer to bob",
    "transfer to alice",
    "sync",
    "orders",
];

/// Short, so that a holder notices a force release soon.
const TTL: Duration = Duration::from_secs(15);

/// Runs `role` until the process is killed.
pub(crate) async fn run(role: &str, url: &str) -> Result<(), Box<dyn Error>> {
    let client = leasehold::connect(url)?;
    let lock = |name: &str| client.lock(name).ttl(TTL).note(role);
    loop {
        let result = match role {
            "checkout" => checkout(lock).await,
            "export" => export(&client).await,
            "report" => report(lock("report:daily")).await,
            "import" => import(lock("import:suppliers")).await,
            "transfer to bob" => transfer(lock("account:alice"), lock("account:bob")).await,
            "transfer to alice" => transfer(lock("account:bob"), lock("account:alice")).await,
            "sync" => sync(&client).await,
            "orders" => orders(&client).await,
            _ => return Err(format!("unknown role {role:?}").into()),
        };
        if let Err(error) = result {
            eprintln!("{role}: {error}");
        }
        work(1500).await?;
    }
}

/// Contends for a popular product.
async fn checkout(lock: impl Fn(&str) -> Lock) -> Result<()> {
    let _order = lock(&format!("order:{}", 10_000 + random(90_000)?)).await?;
    let product = if random(4)? == 0 { "stock:teapot" } else { "stock:espresso-machine" };
    let _stock = lock(product).await?;
    work(2500).await
}

/// Shares a read lock and a semaphore among three tasks.
async fn export(client: &Client) -> Result<()> {
    let task = async || {
        let _catalog = client.rwlock("catalog").read().note("export").await?;
        let _slot = client.semaphore("export:slots", 2).permits(1).note("export").await?;
        work(8000).await
    };
    tokio::try_join!(task(), task(), task()).map(drop)
}

/// Is stuck, but complies with a release request.
async fn report(lock: Lock) -> Result<()> {
    lock.await?.release_requests().await.map(drop)
}

/// Works for longer than its lease, which is not renewed.
async fn import(lock: Lock) -> Result<()> {
    let _lease = lock.ttl(Duration::from_secs(4)).renew(false).await?;
    sleep(Duration::from_secs(6)).await;
    Ok(())
}

/// Deadlocks with the opposite transfer. Neither has an owner, so neither detects the cycle.
async fn transfer(from: Lock, to: Lock) -> Result<()> {
    let from: Lease = from.await?;
    sleep(Duration::from_secs(3)).await;
    tokio::select! {
        to = to.acquire() => to.map(drop),
        _ = from.lost() => Ok(()),
    }
}

/// Runs a job that sometimes takes longer than its period.
async fn sync(client: &Client) -> Result<()> {
    let job = client.scheduled("sync:prices", Schedule::every(Duration::from_secs(10))?);
    job.run(async |_| work(25_000).await).await
}

/// Leaves one saga failed, and one abandoned.
async fn orders(client: &Client) -> Result<()> {
    let saga = client.saga("order", ["charge", "ship"].map(SagaStep::new));
    let run = saga.start("order-1", None).await?;
    let failing = run.drive(async |task| match (task.step(), task.is_compensation()) {
        ("ship", false) => Err(SagaFailure::permanent("the address is unknown")),
        ("charge", true) => Err(SagaFailure::permanent("the refund was refused")),
        _ => Ok(None),
    });
    let _ = failing.await?;
    saga.start("order-2", None).await?.release().await;
    std::future::pending().await
}

async fn work(max_millis: u64) -> Result<()> {
    sleep(Duration::from_millis(random(max_millis)?)).await;
    Ok(())
}

fn random(bound: u64) -> Result<u64> {
    let id = leasehold::raw::default_env()?.attempt_id();
    Ok(u128::from_be_bytes(*id.as_bytes()) as u64 % bound)
}
