//! The implementations that run in this process.

#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use redis::Script;

use crate::{Job, Result, Runner, median};

const TTL: Duration = Duration::from_secs(30);
const ACQUIRE: &str = "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 30000)";
const RELEASE: &str = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])";

pub(crate) fn runner() -> Result<Runner> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(Box::new(move |job| {
        runtime.block_on(async {
            match job.implementation {
                "leasehold" => leasehold(job).await,
                "two raw scripts" => raw_redis(job).await,
                "rslock" => rslock(job).await,
                #[cfg(feature = "etcd")]
                "raw transaction and delete" => raw_etcd(job).await,
                other => Err(format!("unknown implementation {other:?}").into()),
            }
        })
    }))
}

/// Returns the median time of a Redis `PING`.
pub(crate) fn round_trip(address: SocketAddr) -> Result<Duration> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    let ping = |_| {
        let start = Instant::now();
        socket.write_all(b"PING\r\n")?;
        socket.read_exact(&mut [0; b"+PONG\r\n".len()])?;
        Ok(start.elapsed().as_secs_f64())
    };
    Ok(Duration::from_secs_f64(median((0..500).map(ping).collect::<Result<_>>()?)))
}

/// Runs `cycle` in a loop on each task's lock, and returns the cycles per second.
async fn measure(job: &Job<'_>, cycle: impl AsyncFn(&str) -> Result<()>) -> Result<f64> {
    // The first cycle connects and loads scripts.
    cycle("bench:0").await?;
    let start = Instant::now();
    let task = async |index| -> Result<u32> {
        let (name, mut cycles) = (format!("bench:{index}"), 0);
        while start.elapsed() < job.duration {
            cycle(&name).await?;
            cycles += 1;
        }
        Ok(cycles)
    };
    let cycles: u32 = try_join_all((0..job.tasks).map(task)).await?.into_iter().sum();
    Ok(f64::from(cycles) / start.elapsed().as_secs_f64())
}

async fn leasehold(job: &Job<'_>) -> Result<f64> {
    let client = leasehold::Client::connect(job.url)?;
    measure(job, async |name| {
        client.lock(name).ttl(TTL).acquire().await?.release().await;
        Ok(())
    })
    .await
}

/// The least that a lock on Redis must send. It has no fencing token, queue or renewal.
async fn raw_redis(job: &Job<'_>) -> Result<f64> {
    let connection = redis::Client::open(job.url)?.get_multiplexed_async_connection().await?;
    let (acquire, release) = (Script::new(ACQUIRE), Script::new(RELEASE));
    measure(job, async |name| {
        for script in [&acquire, &release] {
            let done: bool =
                script.key(name).arg("token").invoke_async(&mut connection.clone()).await?;
            done.then_some(()).ok_or("the lock is busy")?;
        }
        Ok(())
    })
    .await
}

async fn rslock(job: &Job<'_>) -> Result<f64> {
    let manager = rslock::LockManager::new(vec![job.url]);
    measure(job, async |name| {
        manager.acquire(name, TTL).await?.release().await;
        Ok(())
    })
    .await
}

/// The least that a lock on etcd must send, on a lease that exists already.
#[cfg(feature = "etcd")]
async fn raw_etcd(job: &Job<'_>) -> Result<f64> {
    use etcd_client::{Client, Compare, CompareOp, PutOptions, Txn, TxnOp};
    let mut client = Client::connect([job.url.replace("etcd://", "http://")], None).await?;
    let lease = client.lease_grant(TTL.as_secs().cast_signed(), None).await?.id();
    measure(job, async |name| {
        let mut kv = client.kv_client();
        let absent = Compare::create_revision(name, CompareOp::Equal, 0);
        let put = TxnOp::put(name, "", Some(PutOptions::new().with_lease(lease)));
        let created = kv.txn(Txn::new().when([absent]).and_then([put])).await?.succeeded();
        created.then_some(()).ok_or("the lock is busy")?;
        kv.delete(name, None).await?;
        Ok(())
    })
    .await
}
