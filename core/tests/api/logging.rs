//! What is logged without any caller asking: long waits, and losses.

use std::fmt::{Debug, Write};
use std::sync::{Arc, Mutex};

use leasehold::recipes::Schedule;
use leasehold::testing::TestStore;
use leasehold::{Client, Lease};
use tracing::field::Field;
use tracing::subscriber::DefaultGuard;
use tracing::{Event, Instrument, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

use crate::common::seconds;

/// The events of this thread, each with the name of its span.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<(Level, String)>>>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut line = context.event_span(event).map_or("", |span| span.name()).to_owned();
        event
            .record(&mut |field: &Field, value: &dyn Debug| _ = write!(line, " {field}={value:?}"));
        self.0.lock().unwrap().push((*event.metadata().level(), line));
    }
}

impl Log {
    fn at(&self, level: Level) -> Vec<String> {
        let events = self.0.lock().unwrap();
        events.iter().filter(|event| event.0 == level).map(|event| event.1.clone()).collect()
    }
}

/// On a paused runtime, everything that the store does runs in the test's thread.
fn set_up() -> (TestStore, Client, Log, DefaultGuard) {
    let log = Log::default();
    let guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(log.clone()));
    let store = TestStore::new().unwrap();
    let client = store.client().unwrap();
    (store, client, log, guard)
}

#[allow(clippy::disallowed_methods, reason = "the paused clock of the test")]
async fn run_for(limit: u64, work: impl Future) {
    assert!(tokio::time::timeout(seconds(limit), work).await.is_err(), "the work has finished");
}

async fn hold(store: &TestStore, name: &str) -> Lease {
    store.client().unwrap().lock(name).note("the import").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_wait_without_a_limit_warns_once_and_names_the_holder() {
    let (store, client, log, _guard) = set_up();
    let _lease = hold(&store, "x").await;
    run_for(9, client.lock("x").acquire()).await;
    assert!(log.at(Level::WARN).is_empty());
    run_for(300, client.lock("x").acquire()).await;
    let [warning] = &log.at(Level::WARN)[..] else { panic!("{:?}", log.at(Level::WARN)) };
    assert!(warning.contains(r#"for lock "x", held by"#), "{warning}");
    assert!(warning.contains(r#"for "the import"; 0 other waiters"#), "{warning}");
}

#[tokio::test(start_paused = true)]
async fn cohorts_permits_and_multi_locks_warn_too() {
    let (store, client, log, _guard) = set_up();
    let _leases = [hold(&store, "a").await, hold(&store, "b").await];
    let _permit = client.semaphore("c", 1).permits(1).await.unwrap();
    run_for(20, client.lock("a").fair(false).acquire()).await;
    run_for(20, client.multi_lock([client.lock("b"), client.lock("free")]).acquire()).await;
    run_for(20, client.semaphore("c", 1).permits(1).acquire()).await;
    assert_eq!(log.at(Level::WARN).len(), 3, "{:?}", log.at(Level::WARN));
}

#[tokio::test(start_paused = true)]
async fn a_client_limits_its_warnings() {
    let (store, client, log, _guard) = set_up();
    let names = ["a", "b", "c", "d", "e"];
    let _leases = futures_util::future::join_all(names.map(|name| hold(&store, name))).await;
    let waits = names.iter().cycle().take(200).map(|name| client.lock(name).acquire());
    run_for(30, futures_util::future::join_all(waits)).await;
    assert_eq!(log.at(Level::WARN).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn limited_waits_campaigns_and_jobs_do_not_warn() {
    let (store, client, log, _guard) = set_up();
    let _leases = [hold(&store, "x").await, hold(&store, "job").await];
    let _leadership = store.client().unwrap().election("e").campaign().await.unwrap();
    run_for(30, client.lock("x").wait(seconds(60)).acquire()).await;
    run_for(30, client.election("e").campaign().acquire()).await;
    run_for(30, client.scheduled("job", Schedule::every(seconds(5)).unwrap()).next_tick()).await;
    let warnings = log.at(Level::WARN);
    assert!(!warnings.iter().any(|line| line.contains("still waiting")), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_wait_without_a_limit_warns_once_about_an_outage() {
    let (store, client, log, _guard) = set_up();
    client.lock("x").await.unwrap().release().await;
    store.set_outage(true);
    run_for(
        120,
        futures_util::future::join(client.lock("x").acquire(), client.lock("y").acquire()),
    )
    .await;
    let warnings = log.at(Level::WARN);
    assert_eq!(warnings.iter().filter(|line| line.contains("waiting for it")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_one_warning_even_with_a_listener() {
    let (store, client, log, _guard) = set_up();
    let heard = client.lock("heard").await.unwrap();
    heard.on_lost(drop);
    store.lose("heard").unwrap();
    // This task finds the expiry before the watchdog does.
    let scoped = client.lock("scoped").max_hold(seconds(1));
    scoped.with_lock(async |_| std::future::pending::<()>().await).await.unwrap_err();
    store.advance(seconds(60)).unwrap();
    assert_eq!(log.at(Level::WARN).len(), 2, "{:?}", log.at(Level::WARN));
}

#[tokio::test(start_paused = true)]
async fn a_warning_over_the_limit_is_only_delayed() {
    let (store, client, log, _guard) = set_up();
    let _lease = hold(&store, "x").await;
    run_for(11, client.lock("x").acquire()).await;
    run_for(300, client.lock("x").acquire()).await;
    assert_eq!(log.at(Level::WARN).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn latches_and_barriers_warn_too() {
    let (_store, client, log, _guard) = set_up();
    run_for(20, client.count_down_latch("latch", 1).wait(None)).await;
    run_for(20, client.double_barrier("barrier", 2).enter(None)).await;
    assert_eq!(log.at(Level::WARN).len(), 2, "{:?}", log.at(Level::WARN));
}

#[tokio::test(start_paused = true)]
async fn a_queued_candidate_warns_about_an_outage() {
    let (store, client, log, _guard) = set_up();
    // A leader's client would warn too.
    let _lease = store.client().unwrap().lock("e").ttl(seconds(3600)).renew(false).await.unwrap();
    let mut campaign = Box::pin(client.election("e").campaign().acquire());
    run_for(1, &mut campaign).await;
    store.set_outage(true);
    run_for(120, campaign).await;
    let warnings = log.at(Level::WARN);
    assert_eq!(warnings.iter().filter(|line| line.contains("waiting for it")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn acquires_and_releases_are_events_in_the_span_of_the_caller() {
    let (_store, client, log, _guard) = set_up();
    let cycle = async { client.lock("x").await.unwrap().release().await };
    cycle.instrument(tracing::info_span!("request")).await;
    let [acquired, released] = &log.at(Level::DEBUG)[..] else { panic!("two events") };
    assert!(acquired.starts_with(r#"request message=acquire finished name="x""#), "{acquired}");
    assert!(released.starts_with(r#"request message=lock released name="x""#), "{released}");
}

#[tokio::test(start_paused = true)]
async fn a_tick_that_is_claimed_but_never_run_is_a_warning() {
    let (_store, client, log, _guard) = set_up();
    let job = client.scheduled("job", Schedule::every(seconds(5)).unwrap());
    drop(job.try_tick().await.unwrap());
    // A background task writes it.
    tokio::task::yield_now().await;
    let [warning] = &log.at(Level::WARN)[..] else { panic!("{:?}", log.at(Level::WARN)) };
    assert!(warning.contains("abandoned"), "{warning}");
}
