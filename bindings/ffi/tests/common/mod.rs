//! Sends messages as a binding would.
#![allow(unreachable_pub, dead_code, reason = "each test file uses only some of the helpers")]

use std::time::Duration;

use leasehold::Result;
use leasehold_ffi::{Handle, LeaseHandle, Operation, Subscription};
use serde_json::{Value, json};

/// A wait that takes longer than this has hung.
pub const TIMEOUT: Duration = Duration::from_secs(60);

pub fn connect(url: &str) -> Result<Handle> {
    open(&Handle::default(), "Connect", json!({ "url": url, "client": { "language": "test" } }))
}

pub fn open(parent: &Handle, name: &str, spec: Value) -> Result<Handle> {
    parent.open(name, &spec.to_string())
}

pub fn start(handle: &Handle, name: &str, request: Value) -> Operation {
    handle.start(name, request.to_string().as_str().into())
}

pub fn start_acquisition(handle: &Handle, name: &str, acquisition: Value) -> Operation {
    handle.acquire(name, acquisition.to_string().as_str().into())
}

pub fn call(handle: &Handle, name: &str, request: Value) -> Result<Value> {
    response(&start(handle, name, request))
}

pub fn subscribe(handle: &Handle, name: &str, topic: Value) -> Subscription {
    handle.subscribe(name, &topic.to_string()).expect("a subscription")
}

pub fn response(operation: &Operation) -> Result<Value> {
    assert!(operation.wait_timeout(TIMEOUT), "timed out");
    Ok(serde_json::from_str(&operation.take()?.into_response().json).expect("JSON"))
}

pub fn lease(operation: &Operation) -> Result<Option<LeaseHandle>> {
    assert!(operation.wait_timeout(TIMEOUT), "timed out");
    Ok(operation.take()?.into_lease())
}

pub fn next_event(subscription: &Subscription) -> Value {
    assert_eq!(response(&subscription.ready()).expect("an event"), true);
    serde_json::from_str(&subscription.try_next().expect("an event").json).expect("JSON")
}

pub fn inspect(client: &Handle, name: &str) -> Value {
    call(client, "Inspect", json!({ "name": name })).expect("a response")
}

/// Polls a lock until its numbers of holders and waiters satisfy `condition`.
pub fn await_counts(client: &Handle, name: &str, condition: impl Fn(u64, u64) -> bool) {
    let env = leasehold::raw::default_env().expect("threads");
    let deadline = env.now() + TIMEOUT;
    loop {
        let lock = inspect(client, name);
        let count = |key: &str| lock[key].as_u64().expect("a count");
        if condition(count("holder_count"), count("waiter_count")) {
            return;
        }
        assert!(env.now() < deadline, "timed out: {lock}");
        leasehold::block_on(env.sleep_until(env.now() + Duration::from_millis(2)));
    }
}
