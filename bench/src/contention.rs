//! Measures one lock that many tasks want, on each store.
//!
//! Each task acquires and releases the lock in a loop. When the time is up, it finishes its current wait.

#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leasehold_testkit::server::{
    RedisServer, RedisSetup, ServerKind, SqlKind, SqlServer, ZooKeeperEnsemble, ZooKeeperSetup,
};

use crate::worker::root;
use crate::{Arguments, Result, servers};

/// The numbers of clients and of waiters.
const SIZES: [(usize, usize); 5] = [(4, 10), (4, 100), (4, 1000), (4, 10_000), (100, 1000)];
/// The number of waiters with which the other libraries are measured.
const PEER_WAITERS: usize = 100;
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// Prints the table.
pub(crate) fn report(arguments: &Arguments) -> Result<()> {
    let duration = 4 * Duration::from_millis(arguments.millis);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    println!(
        "| one lock on | | clients | waiters | grants per second | p99 wait, ms | longest wait, ms | unrelated lock, p99 ms |"
    );
    println!("|---|---|--:|--:|--:|--:|--:|--:|");
    let ours = |store: &str, url: &str| {
        // With fsync, only the size is measured that the other libraries have.
        let is_wanted = |(_, waiters): &(usize, usize)| {
            arguments.includes(store) && (!store.ends_with("fsync") || *waiters == PEER_WAITERS)
        };
        for (clients, waiters) in SIZES.into_iter().filter(is_wanted) {
            let cells = runtime.block_on(leasehold(url, clients, waiters, duration))?;
            println!("| {store} | leasehold | {clients} | {waiters} | {cells} |");
        }
        Result::<()>::Ok(())
    };
    let peer = |store: &str, library: &str, clients: usize, run: &dyn Fn() -> Result<String>| {
        match arguments.includes(store).then(run) {
            Some(Ok(cells)) => {
                println!("| {store} | {library} | {clients} | {PEER_WAITERS} | {cells} | |")
            }
            Some(Err(error)) => eprintln!("skipped {library}: {error}"),
            None => {}
        }
    };
    let run = |command: &[&str], address: SocketAddr| run_peer(command, address, duration);
    let java = |library| {
        ["java", "-cp", ".cache/peers/jvm/lib/*", "bench/workers/Contention.java", library]
    };

    let directory = leasehold_testkit::tempdir("contention")?;
    ours("SQLite", &format!("sqlite://{}/locks.db", directory.path().display()))?;
    let redis = RedisServer::start(&RedisSetup::new(ServerKind::Redis))?;
    ours("Redis", &redis.url())?;
    let python = [".cache/peers/python/bin/python", "bench/workers/contention.py"];
    peer("Redis", "python-redis-lock", 1, &|| run(&python, redis.address()));
    peer("Redis", "Redisson's fair lock", 1, &|| run(&java("redisson"), redis.address()));
    for (store, kind, options) in servers::SQL.into_iter().filter(|it| arguments.includes(it.0)) {
        let server = SqlServer::start_with_options(kind, options)?;
        ours(store, &server.url())?;
        if kind == SqlKind::Postgres {
            let address = (Ipv4Addr::LOCALHOST, server.port()).into();
            peer(store, "`pg_advisory_lock`", PEER_WAITERS, &|| {
                runtime.block_on(advisory_lock(address, duration))
            });
            peer(store, "ShedLock", 1, &|| run(&java("shedlock"), address));
        }
    }
    let zookeeper = ZooKeeperEnsemble::start(ZooKeeperSetup::Single)?;
    ours("ZooKeeper", &format!("zookeeper://{}", zookeeper.addresses()[0]))?;
    peer("ZooKeeper", "Curator", 1, &|| run(&java("curator"), zookeeper.addresses()[0]));
    #[cfg(feature = "etcd")]
    for (store, setup) in servers::ETCD {
        let etcd = leasehold_testkit::server::EtcdCluster::start(setup)?;
        ours(store, &format!("etcd://{}", etcd.address(0)))?;
        peer(store, "Go's `concurrency.Mutex`", 1, &|| {
            run(&[".cache/peers/go/etcdcontention"], etcd.address(0))
        });
    }
    println!();
    Ok(())
}

/// Returns the cells for the rate, the p99 wait and the longest wait.
fn summarize(waits: Vec<Vec<Duration>>, elapsed: Duration) -> String {
    let waits = waits.concat();
    let rate = waits.len() as f64 / elapsed.as_secs_f64();
    let longest = waits.iter().max().map_or(0, Duration::as_millis);
    format!("{rate:.0} | {:.0} | {longest}", p99_millis(waits))
}

fn p99_millis(mut times: Vec<Duration>) -> f64 {
    times.sort();
    times[times.len() * 99 / 100].as_secs_f64() * 1e3
}

async fn leasehold(
    url: &str,
    clients: usize,
    waiters: usize,
    duration: Duration,
) -> Result<String> {
    let clients = (0..clients).map(|_| leasehold::connect(url)).collect::<Result<Vec<_>, _>>()?;
    for client in &clients {
        client.lock("warm-up").await?.release().await;
    }
    let start = Instant::now();
    let task = |index: usize| {
        let lock = clients[index % clients.len()].lock("hot");
        tokio::spawn(async move {
            let mut waits = Vec::new();
            while waits.is_empty() || start.elapsed() < duration {
                let began = Instant::now();
                let lease = lock.clone().await?;
                waits.push(began.elapsed());
                lease.release().await;
            }
            Ok::<_, leasehold::Error>(waits)
        })
    };
    let (tasks, mut unrelated): (Vec<_>, _) = ((0..waiters).map(task).collect(), Vec::new());
    while unrelated.is_empty() || !tasks.iter().all(tokio::task::JoinHandle::is_finished) {
        let began = Instant::now();
        let lease = clients[0].lock("unrelated").await?;
        unrelated.push(began.elapsed());
        lease.release().await;
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
    let elapsed = start.elapsed();
    let waits = try_join_all(tasks).await?.into_iter().collect::<Result<_, _>>()?;
    Ok(format!("{} | {:.0}", summarize(waits, elapsed), p99_millis(unrelated)))
}

/// An advisory lock belongs to a session, so each waiter needs a connection.
async fn advisory_lock(address: SocketAddr, duration: Duration) -> Result<String> {
    let (url, mut sessions) = (format!("postgres://leasehold@{address}/leasehold"), Vec::new());
    for _ in 0..PEER_WAITERS {
        let (session, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        sessions.push(session);
    }
    let start = Instant::now();
    let task = async |session: &tokio_postgres::Client| -> Result<_> {
        let mut waits = Vec::new();
        while start.elapsed() < duration {
            let began = Instant::now();
            session.simple_query("SELECT pg_advisory_lock(1)").await?;
            waits.push(began.elapsed());
            session.simple_query("SELECT pg_advisory_unlock(1)").await?;
        }
        Ok(waits)
    };
    let waits = try_join_all(sessions.iter().map(task)).await?;
    Ok(summarize(waits, start.elapsed()))
}

/// Runs `COMMAND HOST:PORT WAITERS MILLISECONDS`, which prints the seconds that it has run, and then
/// those of each wait.
fn run_peer(command: &[&str], address: SocketAddr, duration: Duration) -> Result<String> {
    let program =
        if command[0].contains('/') { root().join(command[0]) } else { command[0].into() };
    let arguments =
        [address.to_string(), PEER_WAITERS.to_string(), duration.as_millis().to_string()];
    let output =
        Command::new(program).current_dir(root()).args(&command[1..]).args(arguments).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let text = String::from_utf8(output.stdout)?;
    let times = text.split_whitespace().map(|it| it.parse().map(Duration::from_secs_f64));
    let mut times = times.collect::<Result<Vec<_>, _>>()?;
    let elapsed = times.remove(0);
    Ok(summarize(vec![times], elapsed))
}
