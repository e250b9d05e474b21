//! `contender URL NAME COUNT DIR [--hold-us N] [--ttl-ms N] [--who ID] [--tasks N]` acquires a lock
//! COUNT times, and logs each critical section in DIR for the oracle. With `--tasks`, N threads
//! each do that with `fair(false)`.
//!
//! It prints `ready` and waits for a line on stdin. It then prints `granted TOKEN` for each grant,
//! and `done` at the end. On failure, it prints `error CODE MESSAGE` and exits.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use leasehold::{Client, ErrorKind};
use leasehold_testkit::oracle::Log;

struct Arguments {
    url: String,
    name: String,
    count: u64,
    dir: PathBuf,
    hold: Duration,
    ttl: Duration,
    id: String,
    tasks: Option<u64>,
}

fn main() -> ExitCode {
    let arguments = match parse_arguments(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(error) => {
            eprintln!("contender: {error}");
            return ExitCode::from(2);
        }
    };
    let client = match leasehold::connect(&arguments.url) {
        Ok(client) => client,
        Err(error) => return report_error(&error),
    };
    println!("ready");
    let mut line = String::new();
    if std::io::stdin().read_line(&mut line).is_err() {
        return ExitCode::from(2);
    }
    let result = match arguments.tasks {
        None => contend(&arguments, &client, 0),
        Some(tasks) => contend_in_threads(&arguments, &client, tasks),
    };
    match result {
        Ok(()) => {
            println!("done");
            ExitCode::SUCCESS
        }
        Err(error) => report_error(&error),
    }
}

fn report_error(error: &leasehold::Error) -> ExitCode {
    println!("error {} {error:?}", error.kind().code());
    ExitCode::FAILURE
}

/// Runs `tasks` contending threads that share one client.
fn contend_in_threads(arguments: &Arguments, client: &Client, tasks: u64) -> leasehold::Result<()> {
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..tasks).map(|task| scope.spawn(move || contend(arguments, client, task))).collect();
        threads.into_iter().try_for_each(|thread| {
            thread.join().unwrap_or_else(|_| {
                Err(leasehold::Error::new(ErrorKind::Internal, "a thread panicked"))
            })
        })
    })
}

#[allow(clippy::disallowed_methods, reason = "simulates work under the lock")]
fn contend(arguments: &Arguments, client: &Client, task: u64) -> leasehold::Result<()> {
    let log_error = |cause: std::io::Error| {
        leasehold::Error::new(ErrorKind::Internal, "failed to write the oracle's log")
            .with_source(cause)
    };
    let lock = client.lock(&arguments.name).ttl(arguments.ttl).fair(arguments.tasks.is_none());
    let id = match arguments.tasks {
        Some(_) => format!("{}-{task}", arguments.id),
        None => arguments.id.clone(),
    };
    let mut log = Log::open(&arguments.dir, &id).map_err(log_error)?;
    for _ in 0..arguments.count {
        let lease = lock.clone().acquire_blocking()?;
        println!("granted {}", lease.fencing_token().unwrap());
        let section = log.enter(lease.fencing_token().unwrap()).map_err(log_error)?;
        if !arguments.hold.is_zero() {
            std::thread::sleep(arguments.hold);
        }
        // Do not write if the lease was lost, because another contender may hold the lock.
        lease.check(Duration::ZERO)?;
        section.leave().map_err(log_error)?;
        leasehold::block_on(lease.release());
    }
    Ok(())
}

fn parse_arguments(mut args: impl Iterator<Item = String>) -> Result<Arguments, String> {
    const USAGE: &str =
        "usage: contender URL NAME COUNT DIR [--hold-us N] [--ttl-ms N] [--who ID] [--tasks N]";
    let mut next = || args.next().ok_or(USAGE);
    let (url, name, count, dir) = (next()?, next()?, next()?, next()?);
    let mut arguments = Arguments {
        url,
        name,
        count: number(&count)?,
        dir: dir.into(),
        hold: Duration::ZERO,
        ttl: Duration::from_secs(30),
        id: format!("rust-{}", std::process::id()),
        tasks: None,
    };
    while let Some(option) = args.next() {
        let value = args.next().ok_or(USAGE)?;
        match option.as_str() {
            "--hold-us" => arguments.hold = Duration::from_micros(number(&value)?),
            "--ttl-ms" => arguments.ttl = Duration::from_millis(number(&value)?),
            "--who" => arguments.id = value,
            "--tasks" => arguments.tasks = Some(number(&value)?),
            _ => return Err(format!("unknown option {option}; {USAGE}")),
        }
    }
    Ok(arguments)
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text} is not a number"))
}
