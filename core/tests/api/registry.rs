//! The service registry's record over long periods, in virtual time.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold::raw::KvStore;
use leasehold::{ErrorKind, Name};

use crate::common::instrumented::{client_for, instrumented_client};
use crate::common::seconds;

#[test]
fn record_never_expires_while_instance_is_registered() {
    let (runtime, _store, client) = instrumented_client();
    let service = client.service("payments");
    let _registration = runtime.run(service.register().acquire()).expect("registered");
    let mut watcher = service.watch();
    assert_eq!(runtime.run(watcher.recv()).expect("store responds").len(), 1);
    let mut change = Box::pin(watcher.recv());
    for _ in 0..600 {
        runtime.advance(seconds(1));
        assert!(runtime.poll_once(change.as_mut()).is_pending());
    }
}

#[test]
fn each_instance_restores_its_entry_in_lost_record() {
    let (runtime, store, client) = instrumented_client();
    let (service, name) = (client.service("payments"), Name::new("payments").expect("a name"));
    let registrations =
        [(); 2].map(|()| runtime.run(service.register().acquire()).expect("registered"));
    runtime.run(registrations[0].set_metadata([("state", "ready")])).expect("updated");
    let list = || runtime.run(service.instances()).expect("store responds");
    let before = list();
    let entry = runtime.run(store.get(&name)).expect("store responds").expect("a record");
    let delete = store.compare_and_set(&name, entry.version, b"", Some(Duration::ZERO));
    runtime.run(delete).expect("store responds");
    assert_eq!(list(), []);
    runtime.advance(seconds(20));
    assert_eq!(list(), before);
}

#[test]
fn watcher_continues_after_outage() {
    let (runtime, store, client) = instrumented_client();
    let registration = runtime.run(client.service("payments").register().acquire());
    let registration = registration.expect("registered");
    let mut watcher = client_for(&runtime, &store).service("payments").watch();
    assert_eq!(runtime.run(watcher.recv()).expect("store responds").len(), 1);
    store.unavailable.store(true, Ordering::Relaxed);
    let error = runtime.run(watcher.recv()).expect_err("the store is down");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    runtime.advance(seconds(60));
    store.unavailable.store(false, Ordering::Relaxed);
    assert!(!registration.lease().is_held());
    assert_eq!(runtime.run(watcher.recv()).expect("store responds"), []);
}
