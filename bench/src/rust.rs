//! The implementations that run in this process.

#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use redis::Script;

use crate::{Job, Result, Runner, median};

const TTL: Duration = Duration::from_secs(30);
const HOLD_TIME: Duration = Duration::from_millis(2);
const ACQUIRE: &str = "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 30000)";
const RELEASE: &str = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])";
const CREATE_TABLE: &str = "CREATE TABLE IF NOT EXISTS raw (name VARCHAR(100) PRIMARY KEY)";
/// The default size of leasehold's pool.
const SQL_CONNECTIONS: usize = 4;

pub(crate) fn runner() -> Result<Runner> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(Box::new(move |job| {
        runtime.block_on(async {
            match job.implementation {
                "leasehold" => leasehold(job, true).await,
                "leasehold without metrics" => leasehold(job, false).await,
                "two raw scripts" => raw_redis(job).await,
                "rslock" => rslock(job).await,
                "raw insert and delete" if job.url.starts_with("postgres") => {
                    raw_postgres(job).await
                }
                "raw insert and delete" => raw_mysql(job).await,
                "raw create and delete" => raw_zookeeper(job).await,
                #[cfg(feature = "etcd")]
                "raw transaction and delete" => raw_etcd(job).await,
                other => Err(format!("unknown implementation {other:?}").into()),
            }
        })
    }))
}

/// Runs as a [worker](crate::worker) that only contends.
pub(crate) fn contend() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    println!("ready");
    for line in std::io::stdin().lines() {
        let line = line?;
        let [implementation, url, _, millis] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("unknown job {line:?}").into());
        };
        let duration = Duration::from_millis(millis.parse()?);
        println!("{}", runtime.block_on(measure_waits(implementation, url, duration))?.join(" "));
    }
    Ok(())
}

async fn measure_waits(implementation: &str, url: &str, duration: Duration) -> Result<Vec<String>> {
    // Both connect on first use.
    let client = leasehold::connect(url)?;
    let mut manager = rslock::LockManager::new(vec![url]);
    if implementation.ends_with("+1ms") {
        // It sleeps for a random number of whole milliseconds below this, so for 1 ms on average.
        manager.set_retry(u32::MAX, Duration::from_millis(3));
    }
    let mut waits = Vec::new();
    let start = Instant::now();
    while start.elapsed() < duration {
        let began = Instant::now();
        let mut hold = || {
            waits.push(began.elapsed().as_secs_f64().to_string());
            std::thread::sleep(HOLD_TIME);
        };
        if implementation == "leasehold" {
            let lease = client.lock("hot").ttl(TTL).await?;
            hold();
            lease.release().await;
        } else {
            let guard = manager.acquire("hot", TTL).await?;
            hold();
            guard.release().await;
        }
    }
    Ok(waits)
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

async fn leasehold(job: &Job<'_>, metrics: bool) -> Result<f64> {
    let mut options = leasehold::ClientOptions::default();
    options.metrics.enabled = metrics;
    let client = leasehold::connect_with(job.url, options)?;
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
    let urls = hosts(job).split(',').map(|host| format!("redis://{host}"));
    let manager = rslock::LockManager::new(urls.collect());
    measure(job, async |name| {
        manager.acquire(name, TTL).await?.release().await;
        Ok(())
    })
    .await
}

fn hosts<'a>(job: &Job<'a>) -> &'a str {
    job.url.split(['/', '?']).nth(2).unwrap_or_default()
}

/// The least that a lock in a SQL database must send. It has no expiry, fencing token or queue.
fn raw_sql(name: &str) -> [String; 2] {
    [format!("INSERT INTO raw VALUES ('{name}')"), format!("DELETE FROM raw WHERE name = '{name}'")]
}

async fn raw_postgres(job: &Job<'_>) -> Result<f64> {
    let mut clients = Vec::new();
    for _ in 0..SQL_CONNECTIONS {
        let (client, connection) = tokio_postgres::connect(job.url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        clients.push(tokio::sync::Mutex::new(client));
    }
    clients[0].get_mut().batch_execute(CREATE_TABLE).await?;
    let next = Cell::new(0);
    measure(job, async |name| {
        for statement in raw_sql(name) {
            let client = clients[next.replace(next.get() + 1) % SQL_CONNECTIONS].lock().await;
            client.batch_execute(&statement).await?;
        }
        Ok(())
    })
    .await
}

async fn raw_mysql(job: &Job<'_>) -> Result<f64> {
    use mysql_async::prelude::Queryable;
    let options =
        format!("pool_min={SQL_CONNECTIONS}&pool_max={SQL_CONNECTIONS}&reset_connection=false");
    let pool = mysql_async::Pool::from_url(format!("{}?prefer_socket=false&{options}", job.url))?;
    pool.get_conn().await?.query_drop(CREATE_TABLE).await?;
    measure(job, async |name| {
        for statement in raw_sql(name) {
            pool.get_conn().await?.query_drop(statement).await?;
        }
        Ok(())
    })
    .await
}

/// The least that a lock on ZooKeeper must send. It has no fencing token or queue.
async fn raw_zookeeper(job: &Job<'_>) -> Result<f64> {
    use zookeeper_client::{Acls, Client, CreateMode};
    struct Spawner;
    impl spawns_core::Spawn for Spawner {
        fn spawn(&self, task: spawns_core::Task) {
            tokio::spawn(Box::into_pin(task.future));
        }
    }
    let _scope = spawns_core::enter(&Spawner);
    let client = Client::connect(hosts(job)).await?;
    let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    measure(job, async |name| {
        let path = format!("/raw-{name}");
        client.create(&path, b"", &ephemeral).await?;
        Ok(client.delete(&path, None).await?)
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
