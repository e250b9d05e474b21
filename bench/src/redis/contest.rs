//! One contest on one lock: who contends, how it is watched from outside, what it came to.

use std::time::Duration;

use leasehold::{Client, block_on};

use super::blpop::list_of;
use super::lab::Lab;
use super::order::Did;
use super::stats::Stats;
use super::turns::{Turn, collect};
use crate::rounds::Sample;
use crate::stats::{judge, percentile};
use crate::{Result, clock, tasks};

/// What all contend for.
pub(crate) const LOCK: &str = "bench:contended";

/// How long before the lock goes round it is looked at whether all have asked.
const LOOK: Duration = Duration::from_millis(50);

/// A contest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contest<'a> {
    /// Among whom.
    pub(crate) rival: &'a str,
    /// In how many processes, and how many contenders in each.
    pub(crate) shape: (usize, u32),
    /// How long each holds the lock.
    pub(crate) hold: Duration,
    /// Not counted: one holds, the queue forms.
    pub(crate) run_up: Duration,
    /// Counted.
    pub(crate) span: Duration,
    /// Each contender asks once: all must have done so before it counts.
    pub(crate) asks_once: bool,
}

impl Contest<'_> {
    /// Runs it. The server's figures are of the counted span alone: neither how the queue forms nor
    /// how it empties is in them.
    pub(crate) fn run(&self, lab: &Lab) -> Result<Sample> {
        let (processes, each) = self.shape;
        let (mut server, mut crews) = lab.use_both();
        let list = list_of(LOCK);
        // Each begins with nothing that the contest before it has left.
        server.run(&["FLUSHDB"])?;
        if self.rival == "BLPOP" {
            server.run(&["LPUSH", &list, "token"])?;
        }
        let files = lab.files(processes);
        let hold = u64::try_from(self.hold.as_micros())?;
        let gathered = crews.contend(self.rival, each, hold, &files)?;
        // Those of one client ask together: who waits can be counted, not how often was asked.
        let watched = self.asks_once && self.rival == "leasehold";
        let watch = watched.then(|| Client::connect(&server.url())).transpose()?;
        let before = server.stats()?;
        let open = clock::now() + clock::span(self.run_up);
        let working = gathered.go(open, open + clock::span(self.span))?;
        if self.asks_once {
            clock::pause(self.run_up.saturating_sub(LOOK));
            let asked = match &watch {
                Some(client) => 1 + block_on(client.inspect(LOCK))?.waiter_count,
                None => server.stats()?.since(&before).calls_of("evalsha"),
            };
            if asked < u64::from(each) {
                return Err(format!("{asked} of {each} contenders had asked in time").into());
            }
        }
        clock::pause(Duration::from_nanos(open.saturating_sub(clock::now())));
        server.run(&["CONFIG", "RESETSTAT"])?;
        let (from, before) = (clock::now(), server.stats()?);
        clock::pause(self.span);
        let (until, stats) = (clock::now(), server.stats()?.since(&before));
        let did = working.done()?;
        let mut turns = vec![Vec::new(); processes * each as usize];
        for file in &files {
            collect(file, &mut turns)?;
        }
        sample(&turns, (from, until), &stats, did)
    }
}

fn sample(
    turns: &[Vec<Turn>],
    (from, until): (u64, u64),
    stats: &Stats,
    did: Did,
) -> Result<Sample> {
    let tenures: Vec<Vec<_>> =
        turns.iter().map(|turns| turns.iter().map(Turn::tenure).collect()).collect();
    let turns = turns.iter().flatten().filter(|turn| (from..until).contains(&turn.granted));
    let granted = turns.clone().count() as f64;
    // Who asked before it opened waited for that, not for the others.
    let mut waits: Vec<u64> =
        turns.filter(|turn| turn.asked >= from).map(|turn| turn.granted - turn.asked).collect();
    waits.sort_unstable();
    let mut sample = tasks::sample(&judge(&tenures, from, until))?
        .with("wait p50 ms", percentile(&waits, 0.5) / 1e6)
        .with("wait p99 ms", percentile(&waits, 0.99) / 1e6)
        .with("cpu s/10k", did.cpu * 1e4 / did.count as f64)
        .with("commands", stats.calls() as f64 / granted)
        .commands(stats.calls_each(granted));
    let scripts = stats.calls_of("evalsha");
    if scripts > 0 {
        sample = sample.with("scripts", scripts as f64 / granted);
    }
    if let Some(p99) = stats.script_p99() {
        sample = sample.with("script p99 us", p99);
    }
    Ok(sample)
}
