//! A binding never leaks a lease or loses an event, whichever handles it drops or cancels.

mod common;

use common::*;
use leasehold::ErrorKind;
use leasehold_ffi::{CompletionQueue, Handle, LeaseHandle, LockCall, Operation, ReleaseStatus};
use serde_json::{Value, json};

fn client() -> Handle {
    connect("memory://").unwrap()
}

fn lock(name: &str) -> Value {
    json!({ "name": name, "options": { "ttl": "1h" } })
}

fn acquire(client: &Handle, name: &str) -> Operation {
    acquire_with(client, name, json!({ "ttl": "1h" }))
}

fn acquire_with(client: &Handle, name: &str, options: Value) -> Operation {
    let options = open(&Handle::default(), "ParseOptions", json!({ "options": options })).unwrap();
    client.lock(&LockCall { name, options: Some(&options), ..LockCall::default() })
}

fn held(operation: &Operation) -> LeaseHandle {
    lease(operation).unwrap().expect("a lease")
}

fn await_free(client: &Handle, name: &str) {
    await_counts(client, name, |holders, waiters| holders + waiters == 0);
}

/// Runs `test` with each kind of acquisition, after it has finished but before `Operation::take`.
fn for_each_acquisition(test: impl Fn(&Handle, Operation)) {
    let test = |client: &Handle, operation: Operation| {
        assert!(operation.wait_timeout(TIMEOUT));
        test(client, operation);
    };
    for client in [client(), open(&client(), "OpenBatcher", json!({})).unwrap()] {
        test(&client, acquire(&client, "a"));
    }
    for (name, message) in [
        ("AcquireAdaptive", json!({ "lock": lock("a") })),
        ("AcquireAll", json!({ "locks": [lock("a"), lock("b")] })),
        ("TryAcquireEach", json!({ "locks": [lock("a"), lock("b")] })),
        ("Campaign", json!({ "lock": lock("a"), "value": "" })),
        ("EnterBarrier", json!({ "lock": lock("a"), "parties": 1 })),
    ] {
        println!("{name}");
        let client = open(&client(), "OpenAdaptiveTtl", json!({})).unwrap();
        test(&client, start_acquisition(&client, name, message));
    }
}

/// A garbage collector drops handles while the caller may still be in its critical section.
#[test]
fn a_taken_lease_outlives_its_handles() {
    for_each_acquisition(|client, operation| {
        drop((held(&operation), operation));
        // An inspection waits for the client's background releases of the lock.
        assert_eq!(inspect(client, "a")["holder_count"], 1);
        assert_eq!(call(client, "Close", json!({ "timeout": "0" })).unwrap(), false);
    });
}

#[test]
fn a_lease_that_is_not_taken_is_released() {
    for_each_acquisition(|client, operation| {
        drop(operation);
        ["a", "b"].into_iter().for_each(|name| await_free(client, name));
    });
}

#[test]
fn cancelling_releases_even_a_taken_lease() {
    for_each_acquisition(|client, operation| {
        let kept_by_a_traceback = held(&operation);
        operation.cancel();
        assert_eq!(operation.take().err().unwrap().kind(), ErrorKind::Cancelled);
        assert!(!kept_by_a_traceback.any_held());
        ["a", "b"].into_iter().for_each(|name| await_free(client, name));
    });
}

#[test]
fn min_hold_does_not_apply_to_a_lease_that_was_not_taken() {
    let client = client();
    let options = json!({ "ttl": "1h", "min_hold": "1h" });
    assert!(acquire_with(&client, "a", options).wait_timeout(TIMEOUT));
    await_free(&client, "a");
}

#[test]
fn a_cancelled_attempt_does_not_block_the_next_call() {
    let client = client();
    for _ in 0..300 {
        let holder =
            held(&client.lock(&LockCall { name: "a", try_only: true, ..LockCall::default() }));
        let waiter = acquire(&client, "a");
        assert!(!waiter.is_done());
        waiter.cancel();
        release(&holder).unwrap();
    }
}

#[test]
fn parsed_options_serve_any_client_name_and_owner() {
    let options = json!({ "options": { "ttl": "1h", "note": "shared" } });
    let options = open(&Handle::default(), "ParseOptions", options).unwrap();
    for (client, name, owner) in [(client(), "a", "1f"), (client(), "b", "2e")] {
        let first =
            LockCall { name, options: Some(&options), owner: Some(owner), ..LockCall::default() };
        let holder = held(&client.lock(&first));
        assert!(holder.remaining().as_secs() > 3000);
        assert_eq!(inspect(&client, name)["holders"][0]["client"]["note"], "shared");
        let details = call(&holder.handle(), "DescribeLease", json!({})).unwrap();
        assert!(details["owner"].as_str().unwrap().ends_with(owner));

        let waiter = client.lock(&LockCall { owner: None, wait: Some("1ms"), ..first });
        assert_eq!(lease(&waiter).err().unwrap().kind(), ErrorKind::Timeout);
        assert_eq!(release(&holder).unwrap(), ReleaseStatus::Released);
        assert_eq!(release(&holder).unwrap(), ReleaseStatus::AlreadyReleased);
    }
}

#[test]
fn only_waits_are_cancellable() {
    let latch = open(&client(), "OpenLatch", json!({ "name": "l", "count": 2 })).unwrap();
    let wait = start(&latch, "AwaitLatch", json!({}));
    wait.cancel();
    assert_eq!(response(&wait).unwrap_err().kind(), ErrorKind::Cancelled);
    for _ in 0..2 {
        start(&latch, "CountDown", json!({ "count": 1 })).cancel();
    }
    call(&latch, "AwaitLatch", json!({})).unwrap();
}

#[test]
fn completions_and_losses_reach_the_queue_once() {
    let client = client();
    let queue = CompletionQueue::new().unwrap();
    let first = acquire(&client, "a");
    assert!(!first.notify(&queue, 0), "it has finished");
    let waiters: Vec<_> = (0..50).map(|_| acquire(&client, "a")).collect();
    (1..).zip(&waiters).for_each(|(id, waiter)| assert!(waiter.notify(&queue, id)));
    let next_ids = || std::iter::repeat_with(|| queue.wait()).find(|ids| !ids.is_empty()).unwrap();
    let mut holder = held(&first);
    for (id, waiter) in (1..).zip(&waiters) {
        holder.notify_lost(&queue, 0);
        drop(holder.release());
        assert_eq!(next_ids(), [id]);
        holder = held(waiter);
    }
    holder.notify_lost(&queue, 99);
    call(&client, "Close", json!({ "timeout": "0" })).unwrap();
    assert_eq!(next_ids(), [99]);
}

#[test]
fn an_event_waits_until_it_is_taken() {
    let client = client();
    let changes = subscribe(&client, "LeaderChanges", json!({ "name": "a" }));
    assert_eq!(next_event(&changes), Value::Null);
    changes.ready().cancel();
    let waits = [changes.ready(), changes.ready()];
    let campaign =
        start_acquisition(&client, "Campaign", json!({ "lock": lock("a"), "value": "x" }));
    for wait in waits {
        assert_eq!(response(&wait).unwrap(), true);
        wait.cancel();
    }
    assert_eq!(next_event(&changes)["value"], "x");
    assert_eq!(changes.try_next(), None);
    campaign.cancel();
    assert_eq!(next_event(&changes), Value::Null, "a cancelled leader resigns");
}

#[test]
fn release_requests_end_with_the_lease() {
    let client = client();
    let lease = held(&acquire(&client, "a"));
    let requests = subscribe(&lease.handle(), "ReleaseRequests", json!({}));
    let request = json!({ "request": { "name": "a", "reason": "deploy", "grace_period": "1h" } });
    let request = start(&client, "RequestRelease", request);
    assert_eq!(next_event(&requests)["reason"], "deploy");
    let last = requests.ready();
    release(&lease).unwrap();
    assert_eq!(response(&last).unwrap(), false);
    assert_eq!(response(&request).unwrap()["status"], "released");
}

#[test]
fn an_invalid_message_names_its_field() {
    let client = client();
    let lease = held(&acquire(&client, "a")).handle();
    for (error, start) in [
        (
            call(&client, "Resize", json!({ "name": "s", "new_capacity": -1 })),
            "new_capacity: invalid",
        ),
        (call(&lease, "Extend", json!({ "ttl": "nan" })), "ttl is NaN"),
        (call(&lease, "Proclaim", json!({ "value": "" })), "this is not a leadership lease"),
    ] {
        let error = error.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().starts_with(start) && !error.message().contains("line"), "{error}");
    }
}

#[test]
fn an_adaptive_lock_records_only_holds_that_the_user_released() {
    let history = open(&Handle::default(), "OpenAdaptiveTtl", json!({})).unwrap();
    let both = client().join(&history);
    let acquire = || start_acquisition(&both, "AcquireAdaptive", json!({ "lock": lock("a") }));
    for _ in 0..5 {
        let lease = held(&acquire());
        assert!(lease.remaining().as_secs() <= 30, "the requested ttl is ignored");
        [(); 2].into_iter().for_each(|()| drop(release(&lease)));
        let cancelled = acquire();
        held(&cancelled);
        cancelled.cancel();
    }
    let estimate = call(&history, "Estimate", json!({})).unwrap();
    assert_eq!((&estimate["samples"], &estimate["ttl"]), (&json!(5), &json!(1.0)), "{estimate}");
}

#[test]
fn actions_are_rejected_while_the_audit_buffer_is_full() {
    let spec =
        json!({ "url": "memory://", "client": { "language": "test", "audit_events": true } });
    let client = open(&Handle::default(), "Connect", spec).unwrap();
    let events = subscribe(&client, "AuditEvents", json!({}));
    let force_release =
        || call(&client, "ForceRelease", json!({ "name": "a", "reason": "", "foreign": false }));
    // Each call records two events.
    (0..5000).for_each(|_| assert_eq!(force_release().unwrap(), false));
    let _lease = held(&acquire(&client, "a"));
    assert_eq!(force_release().unwrap_err().kind(), ErrorKind::StoreFailed);
    assert_eq!(inspect(&client, "a")["holder_count"], 1);
    assert_eq!(next_event(&events)["outcome"], "started");
    assert_eq!(next_event(&events)["outcome"], "not_held");
    assert_eq!(force_release().unwrap(), true);
}

#[test]
fn a_loss_is_logged_as_a_warning() {
    let logs = subscribe(&Handle::default(), "Logs", json!({}));
    let store = open(&Handle::default(), "OpenTestStore", json!({})).unwrap();
    let client =
        open(&store, "ConnectTestStore", json!({ "client": { "language": "test" } })).unwrap();
    held(&acquire(&client, "logged"));
    assert_eq!(call(&store, "Lose", json!({ "name": "logged" })).unwrap(), true);
    // Other tests of this process log too.
    let is_from_this_test = |event: &Value| event["message"].as_str().unwrap().contains("logged");
    let event = std::iter::repeat_with(|| next_event(&logs)).find(is_from_this_test).unwrap();
    assert_eq!(event["level"], "warn");
    let message = event["message"].as_str().unwrap();
    assert!(message.starts_with("lease lost") && message.contains(r#" name="logged""#), "{event}");
}
