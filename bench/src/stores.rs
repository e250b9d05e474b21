//! Compares leasehold with the raw protocol on each store, in Rust.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use leasehold_testkit::server::{
    RedisServer, RedisSetup, ServerKind, SqlKind, SqlServer, ZooKeeperEnsemble, ZooKeeperSetup,
};

use crate::{Arguments, COLUMNS, Job, RATIO_COLUMNS, Result, Target, measure_rows, rust, servers};

/// With this one-way delay, the time of a cycle is almost entirely round trips.
const SLOW_DELAY: Duration = Duration::from_millis(15);

/// Prints the table. `delay` is the proxy's one-way delay for the main figures.
pub(crate) fn compare(delay: Duration, arguments: &Arguments) -> Result<()> {
    println!(
        "| store | | {COLUMNS} | round trips per cycle | {RATIO_COLUMNS} |\n|---|---|--:|--:|--:|--:|--:|--:|--:|"
    );
    let rows = |label, url, addresses: &[SocketAddr], raw| {
        if !arguments.includes(label) {
            return Ok(());
        }
        print_rows(
            label,
            [delay, SLOW_DELAY].map(|it| Target::new(url, addresses, it)),
            raw,
            arguments,
        )
    };
    let start_redis = || RedisServer::start(&RedisSetup::new(ServerKind::Redis));
    let nodes = [start_redis()?, start_redis()?, start_redis()?];
    let addresses = nodes.each_ref().map(RedisServer::address);
    rows("Redis", "redis://HOSTS", &addresses[..1], "two raw scripts")?;
    rows("Redlock", "redlock://HOSTS?quarantine=no", &addresses, "rslock")?;
    for (label, kind, options) in servers::SQL.into_iter().filter(|it| arguments.includes(it.0)) {
        let url = match kind {
            SqlKind::Postgres => "postgres://leasehold@HOSTS/leasehold",
            SqlKind::Mysql | SqlKind::MariaDb => "mysql://leasehold@HOSTS/leasehold",
        };
        let server = SqlServer::start_with_options(kind, options)?;
        rows(label, url, &[(Ipv4Addr::LOCALHOST, server.port()).into()], "raw insert and delete")?;
    }
    let server = ZooKeeperEnsemble::start(ZooKeeperSetup::Single)?;
    rows("ZooKeeper", "zookeeper://HOSTS", &server.addresses(), "raw create and delete")?;
    #[cfg(feature = "etcd")]
    for (label, setup) in servers::ETCD {
        let cluster = leasehold_testkit::server::EtcdCluster::start(setup)?;
        rows(label, "etcd://HOSTS", &[cluster.address(0)], "raw transaction and delete")?;
    }
    Ok(())
}

fn print_rows(
    label: &str,
    [target, slow]: [Target; 2],
    raw: &str,
    arguments: &Arguments,
) -> Result<()> {
    let (mut run, implementations) = (rust::runner()?, ["leasehold", raw]);
    let rows = measure_rows(&mut run, &implementations, &target, &|| 0.0, arguments)?;
    for row in &rows {
        let ratios = row.ratios_of(&rows[0]);
        let implementation = row.name;
        let duration = Duration::from_secs(1);
        let rate = run(&Job { implementation, url: &slow.delayed, tasks: 1, duration })?;
        let round_trips = 1.0 / (rate * 2.0 * SLOW_DELAY.as_secs_f64());
        println!("| {label} | {implementation} | {} | {round_trips:.0} | {ratios} |", row.rates());
    }
    Ok(())
}
