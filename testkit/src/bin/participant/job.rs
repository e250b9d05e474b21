//! `participant URL job NAME SKEW_MS LOG HANG_AT` runs a job every 100 ms, with a wall clock that is
//! off by SKEW_MS. Each run appends `start TICK` and `end TICK` to the file LOG. The run that finds
//! HANG_AT earlier runs there never ends.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::{BootTime, Clock, Env, Executor, Runtime, Timestamp, default_env};
use leasehold::recipes::{MissedTicks, Schedule};
use leasehold::{BoxFuture, ClientOptions, block_on};
use leasehold_testkit::SeededRandom;

use super::RunResult;

struct Skewed {
    real: Env,
    skew_us: i64,
}

impl Clock for Skewed {
    fn now(&self) -> BootTime {
        self.real.now()
    }

    fn timestamp(&self) -> Timestamp {
        let time = self.real.timestamp();
        Timestamp { wall_us: time.wall_us.saturating_add_signed(self.skew_us), ..time }
    }
}

impl Executor for Skewed {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn(task);
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn_watchdog(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        self.real.sleep_until(until)
    }

    fn process(&self) -> (String, u32) {
        ("participant".to_owned(), std::process::id())
    }
}

pub(super) fn run(url: &str, name: &str, skew_ms: i64, log: &str, hang_at: usize) -> RunResult {
    let skewed = Arc::new(Skewed { real: default_env()?, skew_us: skew_ms * 1000 });
    let random = Arc::new(SeededRandom::new(std::process::id().into()));
    let runtime = Arc::new(Runtime::new(Env::new(Arc::clone(&skewed) as _, random, skewed)));
    let client = leasehold::connect_with(url, ClientOptions::default().runtime(runtime))?;
    let job = client.scheduled(name, Schedule::every(Duration::from_millis(100))?);
    let job = job.missed(MissedTicks::All).ttl(Duration::from_secs(4));
    let mut file = std::fs::OpenOptions::new().append(true).open(log)?;
    Ok(block_on(job.run(async |tick| {
        let earlier_runs = std::fs::read_to_string(log)?.matches("start").count();
        file.write_all(
            format!("start {}\n", leasehold::raw::sys::wall_time::to_micros(tick.scheduled_at()))
                .as_bytes(),
        )?;
        if earlier_runs == hang_at {
            std::future::pending::<()>().await;
        }
        file.write_all(
            format!("end {}\n", leasehold::raw::sys::wall_time::to_micros(tick.scheduled_at()))
                .as_bytes(),
        )
    }))?)
}
