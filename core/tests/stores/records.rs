//! What the record stores must do beyond the shared suites, on each of their real servers.

use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::default_env;
use leasehold::{Client, ClientOptions, ErrorKind, Name, block_on};
use leasehold_testkit::leasehold_record::{
    Key, RecordBackend, RecordStore, Settings, SweepSettings, Traffic,
};
use leasehold_testkit::proxy::{Action, Direction, Proxy};
use leasehold_testkit::{Process, binary};

use crate::support::{TTL, acquire, connect, eventually, is_busy};

/// Checks the figures of `docs/stores/record-stores.md`. `url` leads through `proxy`.
pub(crate) fn assert_request_counts(url: &str, proxy: &Proxy) {
    let client = connect(url);
    // A server other than AWS's is checked before the first write.
    block_on(acquire(&client, "warm-up", TTL).release());
    let trigger = proxy.add_trigger(Direction::ToServer, " HTTP/1.1\r\n", Action::Count, u64::MAX);
    let mut counted = 0;
    let mut requests = || {
        let total = proxy.stats().fired(trigger);
        total - std::mem::replace(&mut counted, total)
    };
    let lease = acquire(&client, "warm-up", Duration::from_secs(300));
    assert_eq!(requests(), 2, "acquire");
    assert!(is_busy(&client, "warm-up"));
    assert_eq!(requests(), 1, "a busy lock");
    block_on(lease.extend(Duration::from_secs(400))).expect("the lease is held");
    assert_eq!(requests(), 1, "renewal");
    block_on(lease.release());
    assert_eq!(requests(), 1, "release");
}

/// Each try is a new client, as from cron, which has never seen the lock before.
pub(crate) fn assert_one_try_replaces_a_dead_holder(url: &str) {
    let mut holder = holder(url, "nightly", 1000, &[]);
    holder.wait_for("granted");
    holder.kill();
    eventually("one try succeeds", || !is_busy(&connect(url), "nightly"));
}

pub(crate) fn assert_limits_are_rejected(url: &str) {
    let client = connect(url);
    let errors = [
        block_on(client.rwlock("a").read().try_acquire()).err(),
        block_on(client.semaphore("b", 33).permits(1).try_acquire()).err(),
        block_on(client.semaphore("b", 32).resize(33)).err(),
    ];
    assert!(
        errors.iter().all(|it| it.as_ref().is_some_and(|it| it.kind() == ErrorKind::Unsupported))
    );
}

/// Checks the conditions on which the protocol relies, for a store that may be swept.
pub(crate) fn assert_conditions_are_enforced(url: &str, backend: &dyn RecordBackend) {
    let client = connect(url);
    let key = Key::lock(&Name::new("conditions").expect("a valid name"));
    let read = || block_on(backend.read(&key, Traffic::Requests)).expect("a response").value;
    let lease = acquire(&client, "conditions", Duration::from_secs(300));
    let stale = read().expect("a record");
    let write = |expected| {
        let response = block_on(backend.write(&key, expected, &stale.record, Traffic::Requests));
        response.expect("a response").value
    };
    block_on(lease.release());
    assert_eq!((write(None), write(Some(&stale.version))), (None, None));
    block_on(backend.delete(&key, &stale.version)).expect("a response");
    let current = read().expect("a stale deletion has no effect");
    block_on(backend.delete(&key, &current.version)).expect("a response");
    assert_eq!(write(Some(&current.version)), None, "an update has recreated the record");
    assert!(read().is_none());
}

/// Returns a client that sweeps at each new record, and keeps an unused one for a second.
pub(crate) fn sweeping_client(backend: Arc<dyn RecordBackend>) -> Client {
    let sweep =
        SweepSettings { retention: Duration::from_secs(1), interval: Duration::ZERO, one_in: 1 };
    let settings = Settings { clock_skew: Duration::ZERO, sweep: Some(sweep) };
    let store = RecordStore::new("test", backend, settings, &default_env().expect("a runtime"));
    Client::from_store(Arc::new(store), ClientOptions::default()).expect("a client")
}

/// Checks that a sweep deletes the record of a released lock, but not that of a held one.
pub(crate) fn assert_unused_records_are_swept(backend: &Arc<dyn RecordBackend>) {
    let client = sweeping_client(Arc::clone(backend));
    let held = acquire(&client, "a-held", Duration::from_secs(300));
    block_on(acquire(&client, "b-released", TTL).release());
    let mut number = 0;
    eventually("the record is deleted", || {
        number += 1;
        block_on(acquire(&client, &format!("new-{number}"), TTL).release());
        std::thread::sleep(Duration::from_millis(200));
        !exists(&**backend, "b-released")
    });
    assert!(exists(&**backend, "a-held") && held.is_held());
}

pub(crate) fn exists(backend: &dyn RecordBackend, name: &str) -> bool {
    let key = Key::lock(&Name::new(name).expect("a valid name"));
    block_on(backend.read(&key, Traffic::Requests)).expect("a response").value.is_some()
}

/// Starts a holder that has no variables but `variables`.
pub(crate) fn holder(url: &str, name: &str, ttl_ms: u32, variables: &[(&str, &str)]) -> Process {
    let mut command = std::process::Command::new(binary("leasehold-testkit", "holder"));
    command.args([url, name, &ttl_ms.to_string()]).env_clear().envs(variables.iter().copied());
    Process::start(command.env("PATH", "/usr/bin:/bin"))
}

/// Returns the error of a holder with `variables`.
pub(crate) fn holder_error(url: &str, variables: &[(&str, &str)]) -> String {
    holder(url, "a", 1000, variables).wait_for("error")
}
