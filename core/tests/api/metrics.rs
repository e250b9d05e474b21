//! Metrics and statistics, in virtual time.

use std::sync::atomic::Ordering;

use leasehold::observability::{MetricKind, MetricsOptions};
use leasehold::{Client, ClientOptions, ErrorKind, block_on};
use leasehold_testkit::scaled;

use crate::common::instrumented::instrumented_client;
use crate::common::{Fixture, expect_granted, millis, seconds, start_waiting};

/// Returns the value of the sample that is written as `leasehold_<sample>`.
fn value(client: &Client, sample: &str) -> f64 {
    let (text, start) = (client.metrics_text().unwrap(), format!("leasehold_{sample} "));
    let value = text.lines().find_map(|line| line.strip_prefix(&start));
    value.unwrap_or_else(|| panic!("no {sample} in {text}")).parse().unwrap()
}

#[track_caller]
fn assert_group(client: &Client, group: &str, expected: &[(&str, f64)]) {
    let actual = |name| (name, value(client, &format!("{name}{{group=\"{group}\"}}")));
    assert_eq!(expected.iter().map(|(name, _)| actual(*name)).collect::<Vec<_>>(), expected);
}

fn with_metrics(metrics: MetricsOptions) -> ClientOptions {
    ClientOptions::default().metrics(metrics)
}

#[test]
fn measures_waiting_and_holding() {
    let fixture = &Fixture::new();
    let Fixture { runtime, client, .. } = fixture;
    let first = runtime.run(client.lock("job:1").acquire()).unwrap();
    runtime.advance(seconds(4));
    let mut waiter = start_waiting(fixture, client.lock("job:1"));
    runtime.advance(seconds(1));
    let gauges = [("longest_hold_seconds", 5.0), ("longest_wait_seconds", 1.0)];
    assert_group(client, "job:", &gauges);
    assert_group(client, "job:", &[("held_locks", 1.0), ("waiters", 1.0)]);
    let now = client.stats().unwrap().lock("job:1").cloned().unwrap();
    assert_eq!((now.held, now.waiting), (1, 1));
    let busy_memory = value(client, "memory_bytes");

    runtime.run(first.release());
    runtime.run(expect_granted(fixture, &mut waiter).release());
    let expected = [
        ("acquires_total", 2.0),
        ("acquire_seconds_count", 2.0),
        ("acquire_seconds_sum", 1.0),
        ("wait_seconds_count", 1.0),
        ("wait_seconds_sum", 1.0),
        ("hold_seconds_count", 2.0),
        ("hold_seconds_sum", 5.0),
        ("release_seconds_count", 2.0),
        ("held_locks", 0.0),
        ("waiters", 0.0),
        ("longest_hold_seconds", 0.0),
    ];
    assert_group(client, "job:", &expected);
    let bucket = |le| value(client, &format!("hold_seconds_bucket{{group=\"job:\",le=\"{le}\"}}"));
    assert_eq!(["2.5", "5", "+Inf"].map(bucket), [1.0, 2.0, 2.0]);
    assert!(value(client, "memory_bytes") < busy_memory);
    let stats = client.stats().unwrap().lock("job:1").cloned().unwrap();
    assert_eq!((stats.wait_time.p50, stats.hold_time.max), (seconds(1), seconds(5)));
}

#[test]
fn the_release_time_is_the_round_trip() {
    let Fixture { runtime, client, .. } = &Fixture::simulated_redis();
    let lease = runtime.run(client.lock("x").acquire()).unwrap();
    runtime.advance(seconds(5));
    let start = runtime.now();
    runtime.run(lease.release());
    let elapsed = runtime.now().since(start).as_secs_f64();
    assert_group(client, "other", &[("release_seconds_sum", elapsed)]);
}

#[test]
fn each_call_has_one_outcome() {
    let fixture = &Fixture::new();
    let Fixture { runtime, client, other } = fixture;
    let _held = runtime.run(other.lock("x").acquire()).unwrap();
    assert!(runtime.run(client.lock("x").try_acquire()).unwrap().is_err());
    runtime.run(client.lock("x").wait(seconds(2)).acquire()).unwrap_err();
    let waiter = start_waiting(fixture, client.lock("x"));
    let full = runtime.run(client.lock("x").max_queue(1).acquire()).unwrap_err();
    assert_eq!(full.kind(), ErrorKind::QueueFull);
    drop(waiter);
    let expected = [
        ("calls_total", 4.0),
        ("busy_total", 1.0),
        ("timeouts_total", 1.0),
        ("cancellations_total", 1.0),
        ("acquires_total", 0.0),
        ("wait_seconds_count", 2.0),
        ("waiters", 0.0),
    ];
    assert_group(client, "other", &expected);
    assert_eq!(value(client, r#"failures_total{group="other",reason="queue_full"}"#), 1.0);
}

#[test]
fn counts_only_the_leases_that_reach_the_caller() {
    let Fixture { runtime, client, other } = &Fixture::new();
    let multi = || client.multi_lock(["a:1", "b:1"].map(|name| client.lock(name)));
    let held = runtime.run(other.lock("b:1").acquire()).unwrap();
    runtime.run(multi().wait(seconds(1)).acquire()).unwrap_err();
    let rolled_back =
        [("timeouts_total", 1.0), ("wait_seconds_count", 0.0), ("hold_seconds_count", 0.0)];
    assert_group(client, "a:", &rolled_back);
    assert_group(client, "b:", &[("timeouts_total", 1.0), ("wait_seconds_count", 1.0)]);
    drop(runtime.run(multi().try_acquire_each()).unwrap());
    assert_group(client, "a:", &[("acquires_total", 1.0), ("hold_seconds_count", 1.0)]);
    assert_group(client, "b:", &[("acquires_total", 0.0), ("busy_total", 1.0)]);

    let ticket = runtime.run(held.detach()).unwrap();
    runtime.run(runtime.run(client.resume(&ticket)).unwrap().release());
    assert_group(other, "b:", &[("held_locks", 0.0)]);
    let _all = runtime.run(multi().acquire()).unwrap();
    assert_group(client, "b:", &[("acquires_total", 2.0), ("held_locks", 1.0)]);
}

#[test]
fn counts_renewals_and_losses() {
    let (runtime, store, client) = instrumented_client();
    let _lease = runtime.run(client.lock("job:1").acquire()).unwrap();
    runtime.advance(seconds(25));
    assert_group(&client, "job:", &[("renewals_total", 2.0), ("renewal_failures_total", 0.0)]);
    store.unavailable.store(true, Ordering::SeqCst);
    runtime.advance(seconds(60));
    assert_group(&client, "job:", &[("renewals_total", 2.0), ("held_locks", 0.0)]);
    assert!(value(&client, r#"renewal_failures_total{group="job:"}"#) > 1.0);
    let losses =
        |reason| value(&client, &format!(r#"losses_total{{group="job:",reason="{reason}"}}"#));
    assert_eq!(["store_unreachable", "expired"].map(losses), [1.0, 0.0]);
}

#[test]
fn contention_and_utilization_follow_the_recent_past() {
    let Fixture { runtime, client, .. } = &Fixture::new();
    let ratios = || {
        ["contention", "utilization"].map(|name| {
            (value(client, &format!("{name}_ratio{{group=\"other\"}}")) * 100.0).round()
        })
    };
    for _ in 0..400 {
        let lease = runtime.run(client.lock("x").acquire()).unwrap();
        assert!(runtime.run(client.lock("x").try_acquire()).unwrap().is_err());
        runtime.advance(millis(250));
        runtime.run(lease.release());
        runtime.advance(millis(750));
    }
    assert_eq!(ratios(), [50.0, 25.0]);
    runtime.advance(seconds(900));
    assert_eq!(ratios(), [0.0, 0.0]);
}

#[test]
fn configured_groups_exist_from_the_start_and_labels_are_escaped() {
    let groups = vec!["tenant:*:export".to_owned()];
    let labels = [("service".to_owned(), "a\"b\n".to_owned())].into();
    let options = with_metrics(MetricsOptions::default().groups(groups).labels(labels));
    let client = leasehold::connect_with("memory://", options).unwrap();
    let held =
        |group| value(&client, &format!(r#"held_locks{{group="{group}",service="a\"b\n"}}"#));
    assert_eq!(["tenant:*:export", "other"].map(held), [0.0, 0.0]);
    let _leases = ["tenant:1:export", "tenant:2:export", "tenant:1"]
        .map(|name| client.lock(name).acquire_blocking().unwrap());
    assert_eq!(["tenant:*:export", "other"].map(held), [2.0, 1.0]);
}

#[test]
fn invalid_options_are_named() {
    let default = MetricsOptions::default;
    let label = |name: &str| default().labels([(name.into(), "".into())].into());
    for (options, expected) in [
        (label("group"), "metrics.labels contains \"group\""),
        (label("a-b"), "metrics.labels contains \"a-b\""),
        (label("__name__"), "metrics.labels contains \"__name__\""),
        (default().groups(vec!["".into()]), "metrics.groups[0] is empty"),
        (default().groups(vec!["a".into(); 51]), "metrics.groups has 51"),
        (default().report_interval(millis(0)), "metrics.report_interval"),
    ] {
        let error = leasehold::connect_with("memory://", with_metrics(options)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().starts_with(expected), "{error}");
    }
}

#[test]
fn disabling_metrics_leaves_the_events() {
    let options = with_metrics(MetricsOptions::default().enabled(false));
    let client = leasehold::connect_with("memory://", options).unwrap();
    let mut events = client.events().unwrap();
    let _lease = client.lock("x").acquire_blocking().unwrap();
    assert!(block_on(events.next()).is_some());
    assert_eq!((&*client.metrics_text().unwrap(), client.stats().unwrap().total.calls), ("", 0));
}

/// Each name has a prefix of its own, which is the worst case for the default groups.
#[test]
fn distinct_names_do_not_grow_the_metrics_or_displace_the_hottest() {
    let client = leasehold::connect("memory://").unwrap();
    let cycle = |name: &str| block_on(client.lock(name).acquire_blocking().unwrap().release());
    let series =
        || client.metrics().unwrap().families.iter().map(|it| it.series.len()).sum::<usize>();
    let (names, mut early_series) = (scaled(20_000, 1_000_000), 0);
    for index in 0..names {
        cycle(&format!("{index}:once"));
        if index % 50 == 0 {
            cycle("hot");
        }
        if index == 100 {
            early_series = series();
        }
    }
    let stats = client.stats().unwrap();
    assert_eq!(series(), early_series);
    assert!(value(&client, "memory_bytes") < 1e6 && stats.locks.len() <= 512);
    let (hottest, hot) = &stats.locks[0];
    assert_eq!((hottest.as_str(), hot.acquires), ("hot", names as u64 / 50));
    assert_eq!(stats.total.acquires, names as u64 + hot.acquires);
    assert_group(&client, "other", &[("acquires_total", stats.total.acquires as f64 - 50.0)]);
}

#[test]
fn every_metric_is_documented() {
    let page = include_str!("../../../docs/operations/metrics.md");
    let families = leasehold::connect("memory://").unwrap().metrics().unwrap().families;
    for family in &families {
        let suffix = if family.kind == MetricKind::Counter { "_total" } else { "" };
        assert!(page.contains(&format!("\n| `{}{suffix}` |", family.name)), "{}", family.name);
    }
    assert_eq!(page.matches("\n| `leasehold_").count(), families.len());
}
