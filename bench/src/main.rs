//! Measures uncontended acquire/release cycles, and prints tables of the overhead of metrics, of languages and of
//! stores. A further table is about one contended lock. See `bench/README.md`.

mod contention;
mod metrics;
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
    ("Python threads", || Worker::python("threads"), &["leasehold", "redis-py"]),
    ("Python asyncio", || Worker::python("asyncio"), &["leasehold", "redis-py"]),
    (
        "Node",
        Worker::node,
        &[
            "leasehold",
            "redis-semaphore",
            "redis-semaphore+pipelining",
            "redlock",
            "redlock+pipelining",
        ],
    ),
    ("JVM threads", Worker::jvm, &["leasehold", "Redisson"]),
    ("Go", Worker::go, &["leasehold", "redsync"]),
    ("Swift", Worker::swift, &["leasehold"]),
    ("WebAssembly on ioredis", Worker::wasm, &["leasehold"]),
];
const LIMITERS: &[Group] = &[
    ("Python threads", || Worker::python("threads"), &["leasehold-limiter", "limits"]),
    (
        "Node",
        Worker::node,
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
    let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis))?;
    let delay = calibrate(server.address())?;
    let redis = Target::new("redis://HOSTS", &[server.address()], delay);
    println!(
        "Round trip through the proxy: {:.2?}\n",
        rust::round_trip(redis.proxies[0].address())?
    );
    let selected = |table: &&Table| arguments.tables.is_empty() || arguments.tables.contains(table);
    Table::value_variants().iter().filter(selected).try_for_each(|table| match table {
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
    println!("| {unit} per second | | {COLUMNS} | server µs each |\n|---|---|--:|--:|--:|--:|--:|");
    for &(label, start, implementations) in groups.iter().filter(|it| arguments.includes(it.0)) {
        let Ok(mut run) = start().inspect_err(|error| eprintln!("skipped {label}: {error}")) else {
            continue;
        };
        let cpu_time = || cpu_time(server);
        for row in measure_rows(&mut run, implementations, redis, &cpu_time, arguments)? {
            println!("| {label} | {} | {} | {:.0} |", row.name, row.rates(), row.server_micros());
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

/// The medians of one implementation, for each column.
struct Row<'a> {
    name: &'a str,
    cells: [Cell; 4],
}

#[derive(Clone, Copy)]
struct Cell {
    rate: f64,
    /// The server's CPU time per cycle.
    server_micros: f64,
}

impl Row<'_> {
    fn rates(&self) -> String {
        self.cells.map(|cell| format!("{:.0}", cell.rate)).join(" | ")
    }

    /// Returns the figure for 64 tasks behind the proxy.
    fn server_micros(&self) -> f64 {
        self.cells[1].server_micros
    }

    /// Takes the cells in which another setting of the same library is faster.
    fn improve(&mut self, setting: &Self) {
        for (cell, other) in self.cells.iter_mut().zip(setting.cells) {
            if other.rate > cell.rate {
                *cell = other;
            }
        }
    }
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
    let mut samples = vec![<[Vec<Cell>; 4]>::default(); implementations.len()];
    for round in 0..=arguments.rounds {
        let duration = if round == 0 { 3 * duration } else { duration };
        for (column, (url, tasks)) in target.columns().into_iter().enumerate() {
            for (row, implementation) in samples.iter_mut().zip(implementations) {
                let before = cpu_time();
                let rate = run(&Job { implementation, url, tasks, duration })?;
                let server_micros = 1e6 * (cpu_time() - before) / (rate * duration.as_secs_f64());
                row[column].extend((round > 0).then_some(Cell { rate, server_micros }));
            }
        }
    }
    let medians = |cells: Vec<Cell>| Cell {
        rate: median(cells.iter().map(|cell| cell.rate).collect()),
        server_micros: median(cells.iter().map(|cell| cell.server_micros).collect()),
    };
    let mut rows: Vec<Row<'_>> = Vec::new();
    for (name, cells) in implementations.iter().zip(samples) {
        let row = Row { name, cells: cells.map(medians) };
        match rows.last_mut().filter(|_| name.contains('+')) {
            Some(library) => library.improve(&row),
            None => rows.push(row),
        }
    }
    Ok(rows)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
