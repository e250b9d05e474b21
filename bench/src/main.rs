//! Measures uncontended acquire/release cycles, and prints tables of the overhead of metrics, of languages and of
//! stores. Two further tables are about one contended lock. See `bench/README.md`.

mod contention;
mod metrics;
mod processes;
mod rust;
mod servers;
mod stores;
mod worker;

use std::net::SocketAddr;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use leasehold_testkit::proxy::{Fault, Proxy};
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind};

use worker::Worker;

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

const ROUND_TRIP: Duration = Duration::from_micros(500);
const COLUMNS: &str = "0.5 ms, 1 task | 0.5 ms, 64 tasks | loopback, 1 task | loopback, 64 tasks";
const RATIO_COLUMNS: &str = "leasehold's ratio, 1 task | 64 tasks";

#[derive(Parser)]
struct Arguments {
    /// How often each figure is measured. The median is reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The duration of one measurement, in milliseconds.
    #[arg(long, default_value_t = 500)]
    millis: u64,
    /// Measures only these stores or languages, for example `etcd,MySQL,Node`.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Runs as the Rust worker of the table `processes`.
    #[arg(long, hide = true)]
    contender: bool,
    /// The tables to print. The default is all of them.
    #[arg(value_enum)]
    tables: Vec<Table>,
}

impl Arguments {
    fn includes(&self, label: &str) -> bool {
        let label = label.trim_end_matches(" with fsync");
        self.only.is_empty() || self.only.iter().any(|name| name.eq_ignore_ascii_case(label))
    }
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Table {
    Processes,
    Metrics,
    Languages,
    Limiters,
    Stores,
    Contention,
}

/// A language, the function that starts its worker, and the implementations that it compares.
/// `NAME+SETTING` is another setting of `NAME`, whose row has the best figure of its settings.
type Group = (&'static str, fn() -> Result<Runner>, &'static [&'static str]);

const LOCKS: &[Group] = &[
    ("Rust", rust::runner, &["leasehold", "two raw scripts", "rslock"]),
    ("Python threads", || Ok(Worker::python("threads")?.into_runner()), &["leasehold", "redis-py"]),
    ("Python asyncio", || Ok(Worker::python("asyncio")?.into_runner()), &["leasehold", "redis-py"]),
    (
        "Node",
        || Ok(Worker::node()?.into_runner()),
        &[
            "leasehold",
            "redis-semaphore",
            "redis-semaphore+pipelining",
            "redlock",
            "redlock+pipelining",
        ],
    ),
    (
        "JVM threads",
        || Ok(Worker::jvm()?.into_runner()),
        &["leasehold", "Redisson", "Redisson-fenced"],
    ),
    ("Go", || Ok(Worker::go()?.into_runner()), &["leasehold", "redsync"]),
    ("Swift", || Ok(Worker::swift()?.into_runner()), &["leasehold"]),
    ("WebAssembly on ioredis", || Ok(Worker::wasm()?.into_runner()), &["leasehold"]),
];
const LIMITERS: &[Group] = &[
    (
        "Python threads",
        || Ok(Worker::python("threads")?.into_runner()),
        &["leasehold-limiter", "limits"],
    ),
    (
        "Node",
        || Ok(Worker::node()?.into_runner()),
        &["leasehold-limiter", "rate-limiter-flexible", "rate-limiter-flexible+pipelining"],
    ),
];

/// One measurement: `tasks` concurrent loops, each on a lock of its own.
struct Job<'a> {
    implementation: &'a str,
    url: &'a str,
    tasks: u32,
    duration: Duration,
}

/// Returns the cycles per second of a job.
type Runner = Box<dyn FnMut(&Job<'_>) -> Result<f64>>;

/// A store's URLs, through delaying proxies and directly.
struct Target {
    delayed: String,
    loopback: String,
    proxies: Vec<Proxy>,
}

impl Target {
    /// `url` has `HOSTS` in place of the addresses.
    fn new(url: &str, addresses: &[SocketAddr], delay: Duration) -> Self {
        let proxies: Vec<_> = addresses.iter().copied().map(Proxy::start).collect();
        proxies.iter().for_each(|proxy| proxy.set_all(Fault::Delay(delay)));
        let url_of = |hosts: Vec<String>| url.replace("HOSTS", &hosts.join(","));
        let delayed = url_of(proxies.iter().map(|proxy| proxy.address().to_string()).collect());
        let loopback = url_of(addresses.iter().map(ToString::to_string).collect());
        Self { delayed, loopback, proxies }
    }

    /// Returns the URL and the number of tasks for each column of the table.
    fn columns(&self) -> [(&str, u32); 4] {
        [(&self.delayed, 1), (&self.delayed, 64), (&self.loopback, 1), (&self.loopback, 64)]
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.contender {
        return rust::contend();
    }
    let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis))?;
    let delay = calibrate(server.address())?;
    let redis = Target::new("redis://HOSTS", &[server.address()], delay);
    println!(
        "Round trip through the proxy: {:.2?}\n",
        rust::round_trip(redis.proxies[0].address())?
    );
    let selected = |table: &&Table| arguments.tables.is_empty() || arguments.tables.contains(table);
    Table::value_variants().iter().filter(selected).try_for_each(|table| match table {
        Table::Processes => processes::report(&redis.delayed, &server, &arguments),
        Table::Metrics => metrics::report(&redis.loopback, &arguments),
        Table::Languages => compare("cycles", LOCKS, &redis, &server, &arguments),
        Table::Limiters => compare("decisions", LIMITERS, &redis, &server, &arguments),
        Table::Stores => stores::compare(delay, &arguments),
        Table::Contention => contention::report(&arguments),
    })
}

fn compare(
    unit: &str,
    groups: &[Group],
    redis: &Target,
    server: &RedisServer,
    arguments: &Arguments,
) -> Result<()> {
    println!(
        "| {unit} per second | | {COLUMNS} | server µs each | {RATIO_COLUMNS} |\n|---|---|--:|--:|--:|--:|--:|--:|--:|"
    );
    for &(label, start, implementations) in groups.iter().filter(|it| arguments.includes(it.0)) {
        let Ok(mut run) = start().inspect_err(|error| eprintln!("skipped {label}: {error}")) else {
            continue;
        };
        let cpu_time = || cpu_time(server);
        let rows = measure_rows(&mut run, implementations, redis, &cpu_time, arguments)?;
        for row in &rows {
            let ratios = row.ratios_of(&rows[0]);
            println!(
                "| {label} | {} | {} | {:.0} | {ratios} |",
                row.name,
                row.rates(),
                row.server_micros()
            );
        }
    }
    println!();
    Ok(())
}

/// Returns the seconds of CPU time that Redis has used.
fn cpu_time(server: &RedisServer) -> f64 {
    let info = server.admin(&["INFO", "cpu"]).text();
    let fields = info.lines().filter_map(|line| line.split_once(':'));
    let own = fields.filter(|(name, _)| ["used_cpu_sys", "used_cpu_user"].contains(name));
    own.filter_map(|(_, seconds)| seconds.parse::<f64>().ok()).sum()
}

/// Returns the one-way delay that gives [`ROUND_TRIP`], together with the proxy's own overhead.
fn calibrate(redis: SocketAddr) -> Result<Duration> {
    let mut delay = ROUND_TRIP / 4;
    for _ in 0..5 {
        let measured =
            rust::round_trip(Target::new("HOSTS", &[redis], delay).proxies[0].address())?;
        delay = (delay + ROUND_TRIP / 2).saturating_sub(measured / 2).max(Duration::from_micros(1));
    }
    Ok(delay)
}

/// The measurements of one implementation, for each column.
struct Row<'a> {
    name: &'a str,
    cells: [Cell; 4],
}

/// The figures of each round.
#[derive(Clone, Default)]
struct Cell {
    rates: Vec<f64>,
    /// The server's CPU time per cycle.
    server_micros: Vec<f64>,
}

impl Cell {
    fn rate(&self) -> f64 {
        median(self.rates.clone())
    }
}

impl Row<'_> {
    fn rates(&self) -> String {
        self.cells.each_ref().map(|cell| format!("{:.0}", cell.rate())).join(" | ")
    }

    /// Returns the cells of [`RATIO_COLUMNS`].
    fn ratios_of(&self, leasehold: &Self) -> String {
        [0, 1]
            .map(|column| ratio_range(&leasehold.cells[column].rates, &self.cells[column].rates))
            .join(" | ")
    }

    /// Returns the figure for 64 tasks behind the proxy.
    fn server_micros(&self) -> f64 {
        median(self.cells[1].server_micros.clone())
    }

    /// Takes the cells in which another setting of the same library is faster.
    fn improve(&mut self, setting: Self) {
        for (cell, other) in self.cells.iter_mut().zip(setting.cells) {
            if other.rate() > cell.rate() {
                *cell = other;
            }
        }
    }
}

/// Returns the least and the greatest ratio of two figures of one round, or nothing for leasehold's own row.
fn ratio_range(leasehold: &[f64], other: &[f64]) -> String {
    if std::ptr::eq(leasehold, other) {
        return String::new();
    }
    let mut ratios: Vec<_> =
        leasehold.iter().zip(other).map(|(first, second)| first / second).collect();
    ratios.sort_by(f64::total_cmp);
    format!("{:.2}–{:.2}", ratios[0], ratios[ratios.len() - 1])
}

/// Returns a row for each library. The implementations alternate within each round, because the speed of a
/// machine drifts. An extra first round warms up connections and JIT compilers.
fn measure_rows<'a>(
    run: &mut Runner,
    implementations: &[&'a str],
    target: &Target,
    cpu_time: &dyn Fn() -> f64,
    arguments: &Arguments,
) -> Result<Vec<Row<'a>>> {
    let duration = Duration::from_millis(arguments.millis);
    let mut samples = vec![<[Cell; 4]>::default(); implementations.len()];
    for round in 0..=arguments.rounds {
        let duration = if round == 0 { 3 * duration } else { duration };
        for (column, (url, tasks)) in target.columns().into_iter().enumerate() {
            for (row, implementation) in samples.iter_mut().zip(implementations) {
                let before = cpu_time();
                let rate = run(&Job { implementation, url, tasks, duration })?;
                let server_micros = 1e6 * (cpu_time() - before) / (rate * duration.as_secs_f64());
                if round > 0 {
                    row[column].rates.push(rate);
                    row[column].server_micros.push(server_micros);
                }
            }
        }
    }
    let mut rows: Vec<Row<'_>> = Vec::new();
    for (name, cells) in implementations.iter().zip(samples) {
        let row = Row { name, cells };
        match rows.last_mut().filter(|_| name.contains('+')) {
            Some(library) => library.improve(row),
            None => rows.push(row),
        }
    }
    Ok(rows)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
