//! Sends messages as a binding would.
#![allow(unreachable_pub, dead_code, reason = "each test file uses only some of the helpers")]

use std::time::Duration;

use leasehold::Result;
use leasehold_ffi::{Handle, LeaseHandle, Operation, Payload, ReleaseStatus, Subscription};
use serde_json::{Value, json};

/// A wait that takes longer than this has hung.
pub const TIMEOUT: Duration = Duration::from_secs(60);

pub fn connect(url: &str) -> Result<Handle> {
    open(&Handle::default(), "Connect", json!({ "url": url, "client": { "language": "test" } }))
}

pub fn open(parent: &Handle, name: &str, spec: Value) -> Result<Handle> {
    parent.open(name, &spec.to_string())
}

/// Sends the text in the field `value`, `input` or `undecodable` as a byte string.
fn encode(mut message: Value) -> Payload {
    let mut bytes = Vec::new();
    for field in ["value", "input", "undecodable"] {
        if let Some(text) = message[field].as_str() {
            bytes = text.into();
            message[field] = json!([0, bytes.len()]);
        }
    }
    Payload { json: message.to_string(), bytes }
}

/// Turns the byte string in the field `value` into text.
fn decode(payload: Payload) -> Value {
    let mut record: Value = serde_json::from_str(&payload.json).expect("JSON");
    if let Ok([start, end]) = serde_json::from_value::<[usize; 2]>(record["value"].clone()) {
        record["value"] = String::from_utf8_lossy(&payload.bytes[start..end]).into();
    }
    record
}

pub fn start(handle: &Handle, name: &str, request: Value) -> Operation {
    handle.start(name, encode(request))
}

pub fn start_acquisition(handle: &Handle, name: &str, acquisition: Value) -> Operation {
    handle.acquire(name, encode(acquisition))
}

pub fn call(handle: &Handle, name: &str, request: Value) -> Result<Value> {
    response(&start(handle, name, request))
}

pub fn subscribe(handle: &Handle, name: &str, topic: Value) -> Subscription {
    handle.subscribe(name, &topic.to_string()).expect("a subscription")
}

pub fn response(operation: &Operation) -> Result<Value> {
    assert!(operation.wait_timeout(TIMEOUT), "timed out");
    Ok(decode(operation.take()?.into_response()))
}

pub fn release(lease: &LeaseHandle) -> Result<ReleaseStatus> {
    let operation = lease.release();
    assert!(operation.wait_timeout(TIMEOUT), "timed out");
    Ok(operation.take()?.into_status())
}

pub fn lease(operation: &Operation) -> Result<Option<LeaseHandle>> {
    assert!(operation.wait_timeout(TIMEOUT), "timed out");
    Ok(operation.take()?.into_lease())
}

pub fn next_event(subscription: &Subscription) -> Value {
    assert_eq!(response(&subscription.ready()).expect("an event"), true);
    decode(subscription.try_next().expect("an event"))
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
