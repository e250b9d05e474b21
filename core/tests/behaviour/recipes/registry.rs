//! The service registry: an instance is listed exactly as long as it holds its lease.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::recipes::{Service, ServiceInstance, ServiceWatcher};
use leasehold::{ErrorKind, ForceReleaseOptions, ReleaseStatus};
use leasehold_testkit::cases;
use tokio::time::timeout;

use crate::Case;
use crate::fixture::{Fixture, LONG, SHORT_TTL, poll_at_most, wait_for_line};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv]:
        watcher_sees_each_change,
        concurrent_registrations_are_all_listed,
        evicted_instance_does_not_affect_successor,
        ended_instances_free_their_space,
        invalid_input_is_rejected;
    [Kv, Processes]:
        killed_instance_disappears,
        paused_instance_is_replaced;
];

const NAME: &str = "payments";
/// Long enough for a process to keep its lease on a busy machine.
const PROCESS_TTL_MS: &str = "3000";

fn services(fixture: &Fixture<'_>) -> [Service; 3] {
    fixture.clients.each_ref().map(|client| client.service(NAME))
}

fn ids(instances: &[ServiceInstance]) -> Vec<&str> {
    instances.iter().map(|instance| instance.id.as_str()).collect()
}

/// Returns the next change, which must arrive long before a `LONG` lease expires.
async fn next(watcher: &mut ServiceWatcher) -> Vec<ServiceInstance> {
    timeout(LONG / 10, watcher.recv()).await.expect("notified in time").expect("watch")
}

async fn evict(fixture: &Fixture<'_>, id: &str) {
    let (lock, options) = (format!("{NAME}/{id}"), ForceReleaseOptions::default());
    fixture.clients[2].force_release(&lock, &options).await.expect("force release");
}

async fn watcher_sees_each_change(fixture: &Fixture<'_>) {
    let [first, second, observer] = services(fixture);
    let mut watcher = observer.watch();
    assert_eq!(next(&mut watcher).await, []);
    let register = first.register().id("b").ttl(LONG).metadata([("zone", "1"), ("port", "80")]);
    let (seen, b) = tokio::join!(next(&mut watcher), register.acquire());
    let b = b.expect("register");
    assert_eq!((ids(&seen), &*seen[0].metadata["port"]), (vec!["b"], "80"));
    assert_eq!(seen[0].fencing_token, b.lease().fencing_token().unwrap());
    assert_eq!(seen[0].client_info.pid, std::process::id());

    let a = second.register().id("a").ttl(LONG).await.expect("register");
    let _other = fixture.clients[0].service("payments/a").register().await.expect("register");
    // A cancelled call loses no change.
    let mut seen = None;
    for polls in 1..=3 {
        if seen.is_none() {
            seen = poll_at_most(next(&mut watcher), polls).await;
        }
    }
    let seen = if let Some(seen) = seen { seen } else { next(&mut watcher).await };
    assert_eq!(ids(&seen), ["a", "b"]);
    assert_eq!(observer.instances().await.expect("list"), seen);

    b.set_metadata([("zone", "2")]).await.expect("update");
    assert_eq!(next(&mut watcher).await[1].metadata, [("zone".into(), "2".into())].into());
    assert_eq!(b.deregister().await, ReleaseStatus::Released);
    assert_eq!(ids(&next(&mut watcher).await), ["a"]);
    let error = b.set_metadata([("zone", "3")]).await.expect_err("deregistered");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error:?}");
    drop(a);
    assert_eq!(next(&mut watcher).await, []);

    let _c = first.register().id("c").ttl(LONG).await.expect("register");
    assert_eq!(ids(&next(&mut watcher).await), ["c"]);
    fixture.clients[0].close(LONG).await;
    assert_eq!(next(&mut watcher).await, []);
}

async fn concurrent_registrations_are_all_listed(fixture: &Fixture<'_>) {
    let services = services(fixture);
    let registrations = services.iter().cycle().take(12).map(|it| it.register().acquire());
    let registrations = try_join_all(registrations).await.expect("register");
    let mut expected: Vec<_> = registrations.iter().map(|it| it.id()).collect();
    expected.sort_unstable();
    assert_eq!(ids(&services[0].instances().await.expect("list")), expected);
}

async fn evicted_instance_does_not_affect_successor(fixture: &Fixture<'_>) {
    let [first, second, observer] = services(fixture);
    let old = first.register().id("a").ttl(LONG).await.expect("register");
    let register = second.register().id("a").metadata([("version", "new")]);
    let error = register.clone().wait(Duration::ZERO).await.expect_err("the id is in use");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
    evict(fixture, "a").await;
    assert_eq!(observer.instances().await.expect("list"), []);

    let new = register.await.expect("register");
    let error = old.set_metadata([("version", "old")]).await.expect_err("evicted");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error:?}");
    old.deregister().await;
    let [instance] = &observer.instances().await.expect("list")[..] else { panic!("not one") };
    assert_eq!(instance.fencing_token, new.lease().fencing_token().unwrap());
    assert_eq!(instance.metadata["version"], "new");
}

async fn ended_instances_free_their_space(fixture: &Fixture<'_>) {
    let [service, ..] = services(fixture);
    let large = service.register().ttl(LONG).metadata([("data", "x".repeat(40 << 10))]);
    let _old = large.clone().id("old").await.expect("register");
    let error = large.clone().id("rejected").await.expect_err("the record is full");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    assert!(error.message().contains(NAME), "{error:?}");
    fixture.await_free("payments/rejected").await;
    evict(fixture, "old").await;
    let _new = large.id("new").await.expect("register");
    assert_eq!(ids(&service.instances().await.expect("list")), ["new"]);
}

async fn invalid_input_is_rejected(fixture: &Fixture<'_>) {
    let client = &fixture.clients[0];
    client.count_down_latch("ready", 2).count_down(1).await.expect("count down");
    for (builder, expected) in [
        (client.service(NAME).register().id("a/b"), "id \"a/b\""),
        (client.service(NAME).register().id(""), "id \"\""),
        (client.service(NAME).register().id("x".repeat(1016)), "1 to 1015 bytes"),
        (client.service(NAME).register().ttl(Duration::ZERO), "ttl"),
        (client.service("leasehold:x").register(), "reserved"),
        (client.service("ready").register(), "in use as \"latch\""),
    ] {
        let error = builder.await.expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
        assert!(error.message().contains(expected), "{error:?}");
    }
}

async fn killed_instance_disappears(fixture: &Fixture<'_>) {
    let [service, ..] = services(fixture);
    let [victim, survivor] = ["victim", "survivor"]
        .map(|id| fixture.spawn_participant(&["register", NAME, id, PROCESS_TTL_MS]));
    let (mut victim, _) = wait_for_line(victim, "registered").await;
    let (survivor, _) = wait_for_line(survivor, "registered").await;
    let mut watcher = service.watch();
    let seen = next(&mut watcher).await;
    let pids: Vec<_> = seen.iter().map(|instance| instance.client_info.pid).collect();
    assert_eq!(pids, [survivor.id(), victim.id()]);
    victim.kill();
    assert_eq!(ids(&next(&mut watcher).await), ["survivor"]);
    assert_eq!(ids(&service.instances().await.expect("list")), ["survivor"]);
    assert!(timeout(SHORT_TTL, watcher.recv()).await.is_err(), "the survivor renews its lease");
}

async fn paused_instance_is_replaced(fixture: &Fixture<'_>) {
    let [service, ..] = services(fixture);
    let process = fixture.spawn_participant(&["register", NAME, "a", PROCESS_TTL_MS]);
    let (mut process, _) = wait_for_line(process, "registered").await;
    fixture.target.pause(&process);
    let new = service.register().id("a").await.expect("the old lease expires");
    process.resume();
    process.send_line("update");
    let (mut process, outcome) = wait_for_line(process, "updated ").await;
    assert_eq!(outcome, ErrorKind::Lost.code());
    process.finish();
    let [instance] = &service.instances().await.expect("list")[..] else { panic!("not one") };
    assert_eq!(
        (instance.fencing_token, instance.metadata.len()),
        (new.lease().fencing_token().unwrap(), 0)
    );
}
