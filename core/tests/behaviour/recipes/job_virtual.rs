//! Scheduled jobs in virtual time, which starts at 2026-01-01T00:00:00Z.

use std::future::pending;
use std::time::Duration;

use leasehold::recipes::{Job, JobInfo, JobStatus, MissedTicks, Schedule, Tick};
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
    ticks_that_a_fast_clock_used_up_are_reported_and_reset,
    daylight_saving_neither_skips_nor_repeats,
    run_once_runs_once_per_period,
    a_stuck_run_times_out,
    closing_the_client_ends_the_job,
    stop_lets_a_run_finish,
    cancel_keeps_the_lock_until_the_run_has_ended,
    a_panic_does_not_end_the_schedule,
    each_missed_tick_is_counted_by_one_process,
    other_processes_do_not_queue_behind_a_long_run,
    a_new_schedule_does_not_replay_its_past,
    a_job_without_a_process_is_overdue_until_it_runs,
    unrecorded_missed_ticks_follow_the_policy,
    the_last_outcome_stays_visible_during_a_run,
    a_retired_job_is_hidden_and_repeats_no_tick,
    six_fields_are_read_as_elsewhere_or_rejected,
    invalid_inputs_are_named,
];

pub(super) fn tests() -> Vec<Test> {
    suite::tests(Tier::Basic, "recipes", CASES, |case| {
        let time = VirtualRuntime::new(0);
        let options = with_own_runtime(&time, ClientOptions::default());
        case(&time, &leasehold::connect_with("memory://", options)?);
        Ok(Completion::Completed)
    })
}

/// Runs the next tick, and returns its time in minutes since the start.
fn run_next(time: &VirtualRuntime, job: &Job) -> u64 {
    let tick = time.run(job.next_tick()).unwrap().unwrap();
    assert!(time.timestamp().wall() >= tick.scheduled_at(), "the tick started early");
    time.run(tick.lease().release());
    (leasehold::raw::sys::wall_time::to_micros(tick.scheduled_at()) - START_US) / 60_000_000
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

fn ticks_that_a_fast_clock_used_up_are_reported_and_reset(time: &VirtualRuntime, client: &Client) {
    const YEAR: i64 = 365 * 24 * 3600;
    let is_overdue = |name| time.run(client.inspect_job(name)).unwrap().overdue_since.is_some();
    let run_once = || time.run(client.run_once("once", HOUR, async |_| Ok::<_, ()>(()))).unwrap();
    time.step_wall(YEAR);
    let job = hourly(client, "job");
    run_next(time, &job);
    run_once().expect("the period is unused").unwrap();
    let mut next = Box::pin(job.next_tick());
    assert!(time.poll_once(next.as_mut()).is_pending());

    time.step_wall(-YEAR);
    assert!(is_overdue("job") && is_overdue("once") && run_once().is_none());
    for name in ["job", "once"] {
        assert!(time.run(client.retire_job(name)).unwrap());
    }
    let reset_at = time.timestamp().wall();
    assert_eq!(time.run(next).unwrap().unwrap().scheduled_at(), reset_at + HOUR);
    assert!(!is_overdue("job") && run_once().is_some());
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

    time.advance(24 * HOUR);
    assert_eq!(inspect(time, client, "job").overdue_since, None, "its schedule is unknown");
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

fn metric(client: &Client, series: &str) -> Option<f64> {
    let text = client.metrics_text().unwrap();
    text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

fn stop_lets_a_run_finish(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job");
    let body = async |tick: &Tick| {
        job.clone().stop();
        time.env().sleep_until(time.now() + 2 * HOUR).await;
        tick.lease().check(Duration::ZERO)
    };
    time.run(job.run(body)).unwrap();
    assert_eq!(time.run(client.last_run("job")).unwrap().unwrap().status, JobStatus::Succeeded);
    assert!(time.run(job.next_tick()).unwrap().is_none());

    let runs = metric(client, r#"leasehold_job_runs_total{job_name="job",status="succeeded"}"#);
    assert_eq!(runs, Some(1.0));
    let ended = metric(client, r#"leasehold_job_last_success_timestamp_seconds{job_name="job"}"#);
    assert_eq!(ended.map(|seconds| (seconds as u64 - START_US / 1_000_000) / 60), Some(180));
}

fn cancel_keeps_the_lock_until_the_run_has_ended(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job");
    let status = || time.run(client.last_run("job")).unwrap().unwrap().status;
    let tick = time.run(job.next_tick()).unwrap().unwrap();
    job.cancel();
    assert_eq!(time.run(tick.lease().lost()), LostReason::Shutdown);
    time.advance(5 * MINUTE);
    assert_eq!(status(), JobStatus::Running);
    time.run(tick.report(Some("AbortError")));
    time.run(tick.lease().release());
    assert_eq!(status(), JobStatus::Cancelled);
    assert!(time.run(client.lock("job").try_acquire()).unwrap().is_ok());
}

fn a_panic_does_not_end_the_schedule(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job");
    let mut runs = 0;
    let body = async |_: &Tick| {
        runs += 1;
        assert!(runs > 1, "this panic is expected");
        job.stop();
        Err(std::io::Error::other("password=hunter2"))
    };
    time.run(job.run(body)).unwrap();
    let failures = metric(client, r#"leasehold_job_runs_total{job_name="job",status="failed"}"#);
    assert_eq!(failures, Some(2.0));
    let error = time.run(client.last_run("job")).unwrap().unwrap().error;
    assert_eq!(error.as_deref(), Some(std::any::type_name::<std::io::Error>()));
}

fn each_missed_tick_is_counted_by_one_process(time: &VirtualRuntime, client: &Client) {
    let missed = || metric(client, r#"leasehold_job_missed_ticks_total{job_name="job"}"#);
    assert_eq!(run_next(time, &hourly(client, "job")), 60);
    assert_eq!(missed(), Some(0.0));

    time.advance(210 * MINUTE);
    let jobs = [(); 2].map(|()| hourly(client, "job"));
    let restart = futures_util::future::join(jobs[0].next_tick(), jobs[1].next_tick());
    assert!(time.run(for_a_minute(time, restart)).is_none());
    assert_eq!(missed(), Some(3.0), "they are reported before the next tick");

    time.advance(2 * HOUR);
    assert_eq!(run_next(time, &hourly(client, "job").missed(MissedTicks::Latest)), 360);
    assert_eq!(missed(), Some(4.0));
    assert_eq!(inspect(time, client, "job").missed_ticks, 4);
}

async fn for_a_minute<T>(time: &VirtualRuntime, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = work => Some(result),
        () = time.env().sleep_until(time.now() + MINUTE) => None,
    }
}

fn other_processes_do_not_queue_behind_a_long_run(time: &VirtualRuntime, client: &Client) {
    let job = || client.scheduled("job", Schedule::every(Duration::from_secs(10)).unwrap());
    let (running, other) = (time.run(job().next_tick()).unwrap().unwrap(), job());
    let mut next = Box::pin(other.next_tick());
    assert!(time.run(for_a_minute(time, &mut next)).is_none());
    assert_eq!(time.run(client.inspect("job")).unwrap().waiter_count, 0);
    assert_eq!(metric(client, r#"leasehold_busy_total{group="other"}"#), Some(0.0));

    let released_at = time.now();
    drop(running);
    assert!(time.run(next).unwrap().is_some());
    assert!(time.now().since(released_at) < Duration::from_secs(2));
}

fn a_new_schedule_does_not_replay_its_past(time: &VirtualRuntime, client: &Client) {
    let job =
        |cron| client.scheduled("job", Schedule::cron(cron).unwrap()).missed(MissedTicks::All);
    let old = job("@daily");
    assert_eq!(run_next(time, &old), 24 * 60);
    time.advance(330 * MINUTE);
    assert_eq!(run_next(time, &job("@hourly")), 30 * 60);

    // A process that still has the old schedule does not make the new one begin again.
    time.advance(150 * MINUTE);
    assert!(time.run(for_a_minute(time, old.next_tick())).is_none());
    assert_eq!(run_next(time, &job("@hourly")), 31 * 60, "a restart catches up");
}

fn inspect(time: &VirtualRuntime, client: &Client, name: &str) -> JobInfo {
    time.run(client.inspect_job(name)).unwrap()
}

fn a_job_without_a_process_is_overdue_until_it_runs(time: &VirtualRuntime, client: &Client) {
    let minutes = |tick| (leasehold::raw::sys::wall_time::to_micros(tick) - START_US) / 60_000_000;
    let ticks = || {
        let info = inspect(time, client, "job");
        (info.overdue_since.map(minutes), info.next_tick.map(minutes))
    };
    let job = || hourly(client, "job").grace(5 * MINUTE);
    assert!(time.run(for_a_minute(time, job().next_tick())).is_none());
    assert_eq!(ticks(), (None, Some(60)));
    time.advance(63 * MINUTE);
    assert_eq!(ticks(), (None, Some(120)), "the tick is within the grace period");
    time.advance(2 * MINUTE);
    assert_eq!(ticks(), (Some(60), Some(120)));

    assert!(time.run(for_a_minute(time, job().next_tick())).is_none());
    assert_eq!(ticks(), (Some(60), Some(120)), "a process that skips the tick has not run it");
    assert_eq!(run_next(time, &job()), 120);
    assert_eq!(ticks(), (None, Some(180)));
}

fn unrecorded_missed_ticks_follow_the_policy(time: &VirtualRuntime, client: &Client) {
    for (name, policy, expected) in [
        ("skip", MissedTicks::Skip, 3),
        ("latest", MissedTicks::Latest, 2),
        ("all", MissedTicks::All, 0),
    ] {
        time.set_wall_us(START_US);
        let job = hourly(client, name).missed(policy);
        run_next(time, &job);
        time.advance(210 * MINUTE);
        assert_eq!(inspect(time, client, name).missed_ticks, expected, "{name}");
        run_next(time, &job);
        assert_eq!(inspect(time, client, name).missed_ticks, expected, "{name}, after a restart");
    }
}

fn the_last_outcome_stays_visible_during_a_run(time: &VirtualRuntime, client: &Client) {
    let job = hourly(client, "job");
    let state = || {
        let info = inspect(time, client, "job");
        (info.is_running(), info.needs_attention(), info.last_finished_run.map(|run| run.status))
    };
    run_next(time, &job);
    let tick = time.run(job.next_tick()).unwrap().unwrap();
    assert_eq!(state(), (true, true, Some(JobStatus::Abandoned)));
    time.run(tick.run(async |_| Ok::<_, String>(()))).unwrap().unwrap();
    assert_eq!(state(), (false, false, Some(JobStatus::Succeeded)));

    let _stuck = time.run(job.next_tick()).unwrap().unwrap();
    assert_eq!(state(), (true, false, Some(JobStatus::Succeeded)));
    time.advance(62 * MINUTE);
    assert_eq!(state(), (true, true, Some(JobStatus::Succeeded)), "the run blocks the next tick");
}

fn a_retired_job_is_hidden_and_repeats_no_tick(time: &VirtualRuntime, client: &Client) {
    let retire = || time.run(client.retire_job("job")).unwrap();
    let schedules = || -> Vec<_> {
        time.run(client.list_jobs("")).unwrap().into_iter().map(|job| job.schedule).collect()
    };
    let job = hourly(client, "job");
    assert!(!retire());
    assert_eq!(run_next(time, &job), 60);
    assert_eq!([retire(), retire()], [true, false]);
    assert_eq!(schedules(), []);
    assert!(time.run(job.try_tick()).unwrap().is_err());

    assert_eq!(run_next(time, &job), 120);
    assert_eq!(schedules(), [Some("@hourly UTC".to_owned())], "its process is still running");
}

fn six_fields_are_read_as_elsewhere_or_rejected(time: &VirtualRuntime, _: &Client) {
    const DAY: u64 = 24 * 60;
    let start = time.timestamp().wall();
    // The start is a Thursday.
    for (cron, minutes) in [
        ("0/15 * * * *", 15),
        ("0 5/15 * * * ?", 5),
        ("0 0 0 ? * MON-WED", 4 * DAY),
        ("0 0 0 * * 1", 4 * DAY),
        ("0 0 0 ? * FRI#2", 8 * DAY),
        ("0 0 0 13 * +FRI", 43 * DAY),
        ("0 0 13 * FRI", DAY),
    ] {
        let first = Schedule::cron(cron).unwrap().next_after(start).unwrap();
        assert_eq!(first.duration_since(start).unwrap().as_secs() / 60, minutes, "{cron}");
    }
    for cron in [
        "0 0 0 13 * FRI",
        "0 0 9 ? * 2-6",
        "0 0 0 ? * 6#3",
        "0 0 0 * * */2",
        "0 12 * * ? *",
        "0 0 0 31W * ?",
        "0 0 0 ? * MON-FRI#1",
    ] {
        let error = Schedule::cron(cron).expect_err(cron);
        assert!(error.message().contains("is ambiguous"), "{error}");
    }
}

fn invalid_inputs_are_named(time: &VirtualRuntime, client: &Client) {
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
        (first_tick(hourly(client, &"n".repeat(1001))), "at most 1,000"),
    ] {
        let error = result.expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        assert!(error.message().contains(expected), "{error}");
    }
}
