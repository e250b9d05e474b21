//! Scheduled jobs in virtual time, which starts at 2026-01-01T00:00:00Z.

use std::future::pending;
use std::time::Duration;

use leasehold::recipes::{Job, JobStatus, MissedTicks, Schedule};
use leasehold::{Client, ClientOptions, ErrorKind, LostReason};
use leasehold_testkit::VirtualRuntime;
use leasehold_testkit::cases;
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;

use crate::common::with_own_runtime;

const START_US: u64 = 1_767_225_600_000_000;
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

type Case = suite::Case<fn(&VirtualRuntime, &Client)>;

const CASES: &[Case] = cases![
    missed_ticks_follow_the_policy,
    a_clock_that_steps_back_repeats_no_tick,
    daylight_saving_neither_skips_nor_repeats,
    run_once_runs_once_per_period,
    a_stuck_run_times_out,
    closing_the_client_ends_the_job,
    invalid_inputs_are_named,
];

pub(super) fn tests() -> Vec<Test> {
    suite::tests(Tier::Basic, "recipes", CASES, |case| {
        let time = VirtualRuntime::new(0);
        let options = with_own_runtime(&time, ClientOptions::default());
        case(&time, &Client::with_options("memory://", options)?);
        Ok(Completion::Completed)
    })
}

/// Runs the next tick, and returns its time in minutes since the start.
fn run_next(time: &VirtualRuntime, job: &Job) -> u64 {
    let tick = time.run(job.next_tick()).unwrap().unwrap();
    assert!(time.timestamp().wall() >= tick.scheduled_at(), "the tick started early");
    time.run(tick.lease().release());
    (leasehold::internal::to_micros(tick.scheduled_at()) - START_US) / 60_000_000
}

fn hourly(client: &Client, name: &str) -> Job {
    client.scheduled(name, Schedule::cron("@hourly").unwrap())
}

fn missed_ticks_follow_the_policy(time: &VirtualRuntime, client: &Client) {
    for (name, policy, grace, expected) in [
        ("skip", MissedTicks::Skip, MINUTE, [300, 360]),
        ("grace", MissedTicks::Skip, 31 * MINUTE, [240, 300]),
        ("latest", MissedTicks::Latest, MINUTE, [240, 300]),
        ("all", MissedTicks::All, MINUTE, [120, 180]),
    ] {
        time.set_wall_us(START_US);
        let job = hourly(client, name).missed(policy).grace(grace);
        assert_eq!(run_next(time, &job), 60, "{name}");
        time.advance(210 * MINUTE);
        assert_eq!([(); 2].map(|()| run_next(time, &job)), expected, "{name}");
    }
}

fn a_clock_that_steps_back_repeats_no_tick(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job");
    assert_eq!(run_next(time, &job), 60);
    time.step_wall(-7200);
    assert_eq!(run_next(time, &job), 120);
}

fn daylight_saving_neither_skips_nor_repeats(time: &VirtualRuntime, client: &Client) {
    const DAY: u64 = 24 * 60;
    // 02:30 does not exist on 29 March (day 87), and exists twice on 25 October (day 297).
    for (index, (zone, day, expected)) in [
        ("Europe/Berlin", 86, [90, DAY + 60, 2 * DAY + 30]),
        ("Europe/Berlin", 296, [30, DAY + 30, 2 * DAY + 90]),
        ("CET-1CEST,M3.5.0,M10.5.0/3", 86, [90, DAY + 60, 2 * DAY + 30]),
        ("-03:30", 86, [360, DAY + 360, 2 * DAY + 360]),
    ]
    .into_iter()
    .enumerate()
    {
        for policy in [MissedTicks::Skip, MissedTicks::All] {
            time.set_wall_us(START_US + day * DAY * 60_000_000);
            let schedule = Schedule::cron_in("30 2 * * *", zone).unwrap();
            let job = client.scheduled(format!("{index}-{policy:?}"), schedule).missed(policy);
            let ticks = [(); 3].map(|()| run_next(time, &job) - day * DAY);
            assert_eq!(ticks, expected, "{zone}, {policy:?}");
        }
    }
}

fn run_once_runs_once_per_period(time: &VirtualRuntime, client: &Client) {
    let run = |result: Result<u8, &'static str>| {
        time.run(client.run_once("job", HOUR, async |_| result)).unwrap()
    };
    let status = || time.run(client.last_run("job")).unwrap().unwrap().status;
    assert_eq!((run(Err("failed")), status()), (Some(Err("failed")), JobStatus::Failed));
    time.advance(59 * MINUTE);
    assert_eq!(run(Ok(1)), None);
    // The caller's timer fires slightly early.
    time.advance(MINUTE - Duration::from_millis(5));
    assert_eq!((run(Ok(2)), status()), (Some(Ok(2)), JobStatus::Succeeded));
    time.advance(MINUTE);
    assert_eq!(run(Ok(3)), None);

    time.advance(HOUR);
    let running = time.run(hourly(client, "job").try_tick()).unwrap().unwrap();
    time.advance(HOUR);
    assert_eq!(run(Ok(4)), None, "runs overlap");
    time.run(running.lease().release());
    assert_eq!(run(Ok(5)), Some(Ok(5)));
}

fn a_stuck_run_times_out(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job").max_run_time(MINUTE);
    let status = || time.run(client.last_run("job")).unwrap().unwrap().status;
    let _stuck = time.run(job.next_tick()).unwrap().unwrap();
    time.advance(2 * MINUTE);
    assert_eq!(status(), JobStatus::TimedOut);
    let tick = time.run(job.next_tick()).unwrap().unwrap();
    let error = time.run(tick.run(async |_| pending::<Result<(), String>>().await)).unwrap_err();
    assert_eq!((error.lost_reason(), status()), (Some(LostReason::MaxHold), JobStatus::TimedOut));
}

fn closing_the_client_ends_the_job(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job");
    let mut run = Box::pin(job.run(async |_| Err("no tick is due")));
    assert!(time.poll_once(run.as_mut()).is_pending());
    time.advance(MINUTE);
    assert!(time.poll_once(run.as_mut()).is_pending());
    time.run(client.close(MINUTE));
    assert!(matches!(time.poll_once(run.as_mut()), std::task::Poll::Ready(Ok(()))));
    assert!(time.run(job.next_tick()).unwrap().is_none());
}

fn invalid_inputs_are_named(time: &VirtualRuntime, client: &Client) {
    time.run(client.count_down_latch("taken", 2).count_down(1)).unwrap();
    let first_tick = |job: Job| time.run(job.next_tick()).map(drop);
    let in_zone = |zone| Schedule::cron_in("@daily", zone).map(drop);
    for (result, expected) in [
        (Schedule::cron("61 * * * *").map(drop), "61 * * * *"),
        (Schedule::cron("* * *").map(drop), "\"* * *\""),
        (Schedule::cron("").map(drop), "\"\""),
        (Schedule::cron("0 0 30 2 *").map(drop), "matches no date"),
        (in_zone("Mars/Olympus"), "Mars/Olympus"),
        (in_zone("UTC+2"), "UTC+2"),
        (in_zone("+02:60"), "+02:60"),
        (Schedule::every(Duration::ZERO).map(drop), "period"),
        ("some".parse::<MissedTicks>().map(drop), "some"),
        (first_tick(hourly(client, "job").grace(Duration::ZERO)), "grace"),
        (first_tick(hourly(client, "job").max_run_time(Duration::ZERO)), "max_run_time"),
        (first_tick(hourly(client, "")), "name"),
        (first_tick(hourly(client, "taken")), "latch"),
    ] {
        let error = result.expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        assert!(error.message().contains(expected), "{error}");
    }
}
