//! The fuzz target for the replies and notifications of Redis.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_engine::raw::queue::{AcquireResponse, BackendListener, HandOffNotice, QueueBackend};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{
    AcquireRequest, AttemptId, BatchMode, InspectQuery, LeaseRef, QueueOptions, RateAlgorithm,
    RateRequest, RenewResponse, ResizeRequest, TransferRequest,
};
use leasehold_engine::{
    BoxFuture, Error, ErrorKind, ForceReleaseOptions, LockMode, Name, Owner, Result,
};
use redis::{Cmd, Value};
use serde_json::Value as Json;

use super::error::Redirect;
use super::{ConnectionRole, PubSub, RedisConfig, Subscriber, Transport};

/// A server that sends the given replies, and then disconnects. It is also the listener.
#[derive(Default)]
struct Playback {
    replies: Mutex<VecDeque<Value>>,
    subscriber: OnceLock<Arc<dyn Subscriber>>,
    notified: Mutex<Option<String>>,
}

/// Shared by all inputs, because hashing the scripts is slow.
static STORE: LazyLock<(Arc<Playback>, Arc<dyn QueueBackend>)> = LazyLock::new(|| {
    let server = Arc::new(Playback::default());
    let env = leasehold_engine::raw::default_env();
    let store = super::open(server.clone(), &env.expect("threads start"), &RedisConfig::default());
    store.subscribe(Arc::downgrade(&server) as _);
    (server, store)
});

/// A lock is granted or renewed only if a reply says so, and an invalid reply is a store error.
///
/// The input is the name of an operation, a space, and the replies or the notification.
pub fn replies(input: &str) -> bool {
    let (server, store) = &*STORE;
    let Some((operation, text)) = input.split_once(' ') else { return false };
    if operation == "notify" {
        server.subscriber.get().expect("the store subscribes").on_message(text.as_bytes());
        let notified = lock(&server.notified).take();
        return notified.inspect(|kind| assert!(text.starts_with(kind), "{kind}")).is_some();
    }
    let replies = parse_replies(text);
    replies.iter().for_each(|reply| _ = Redirect::of(reply));
    let sent = format!("{replies:?}");
    *lock(&server.replies) = replies.into();
    let result = call(&**store, operation, &sent).now_or_never().expect("no operation waits");
    result.inspect_err(|error| assert_ne!(error.kind(), ErrorKind::Internal, "{error:?}")).is_ok()
}

/// Parses a sequence of JSON values, which mutate better than RESP with its length prefixes. A string
/// that starts with `-` is an error reply, and an object is a string that contains it.
pub(crate) fn parse_replies(text: &str) -> Vec<Value> {
    fn convert(json: Json) -> Value {
        match json {
            Json::Null => Value::Nil,
            Json::Bool(flag) => Value::Boolean(flag),
            Json::Number(number) => number.as_i64().map_or(Value::Nil, Value::Int),
            Json::String(text) if text.starts_with('-') => {
                redis::parse_redis_value(format!("{text}\r\n").as_bytes()).unwrap_or_default()
            }
            Json::String(text) => Value::BulkString(text.into()),
            Json::Array(values) => Value::Array(values.into_iter().map(convert).collect()),
            Json::Object(_) => Value::BulkString(json.to_string().into()),
        }
    }
    serde_json::Deserializer::from_str(text)
        .into_iter()
        .map_while(Result::ok)
        .map(convert)
        .collect()
}

async fn call(store: &dyn QueueBackend, operation: &str, sent: &str) -> Result<()> {
    let request = request()?;
    let name = &request.name.clone();
    let lease = LeaseRef::of(&request);
    let kv = store.kv().expect("Redis has entries");
    match operation {
        "acquire" => match store.acquire(&[request], BatchMode::Independent).await?[..] {
            [AcquireResponse::Granted { fencing_token, .. }] => {
                assert!(sent.contains(&format!("int({fencing_token})")));
            }
            [AcquireResponse::Queued { retry_after, .. }] => assert!(retry_after <= HEARTBEAT),
            ref responses => assert_eq!(responses.len(), 1),
        },
        "renew" => match store.renew(&[lease]).await?[..] {
            [RenewResponse::Renewed { .. }] => assert!(sent.contains("renewed")),
            ref responses => assert_eq!(responses.len(), 1),
        },
        "release" => assert_eq!(store.release(&[lease], None).await?.len(), 1),
        "transfer" => {
            let request = TransferRequest { from: lease.attempt_id, to: lease, resumer: None };
            assert_ne!(store.transfer(&request).await?, Some(0));
        }
        "list" => {
            let query = InspectQuery::Prefix { prefix: String::new(), after: None, limit: 2 };
            let locks = store.inspect(&query).await?;
            assert!(locks.len() <= 2 && locks.is_sorted_by(|a, b| a.name < b.name));
            let mut holders = locks.iter().flat_map(|lock| lock.holders());
            assert!(holders.all(|holder| holder.remaining_ttl <= holder.store_ttl));
        }
        "force_release" => drop(store.force_release(name, &ForceReleaseOptions::default()).await?),
        "resize" => _ = store.resize(name, &ResizeRequest { from: 1, to: 2, version: 0 }).await?,
        "waits" => drop(store.wait_graph().expect("Redis has one").edges(Owner::from_id(1)).await?),
        "get" => assert!(kv.get(name).await?.is_none_or(|entry| entry.version > 0)),
        "rate" => {
            let name = name.clone();
            let algorithm = RateAlgorithm::default();
            let id = String::new();
            let request = RateRequest {
                name,
                operation: leasehold_engine::raw::RateOperation::Take,
                algorithm,
                window_us: 1,
                limit: 1,
                capacity: 1,
                weight: 1,
                id,
            };
            let limits = store.rate_limits().expect("Redis has rate limiters");
            assert!(!limits.decide(&request).await?.allowed || sent.contains("allowed"));
        }
        // The other checks of `diagnose` only classify error replies.
        "diagnose" => {
            let env = leasehold_engine::raw::default_env()?;
            super::diagnose::check_server(&*STORE.0, &env, &mut Vec::new()).await?;
        }
        _ => return Err(Error::invalid_input("unknown operation")),
    }
    Ok(())
}

const HEARTBEAT: Duration = Duration::from_secs(1);

fn request() -> Result<AcquireRequest> {
    Ok(AcquireRequest {
        name: Name::new("lock")?,
        mode: LockMode::Exclusive,
        attempt_id: AttemptId::from_bytes([1; 16]),
        ttl: 30 * HEARTBEAT,
        lock_delay: HEARTBEAT,
        auto_renew: true,
        wait: Some(QueueOptions {
            waiter_ttl: 3 * HEARTBEAT,
            handoff_ttl: HEARTBEAT,
            direct_handoff: false,
            heartbeat_interval: HEARTBEAT,
            max_queue: 10,
            priority: 0,
            token_count: 1,
            backlog: 0,
        }),
        owner: None,
        client_info: Arc::default(),
    })
}

impl Transport for Playback {
    fn send(&self, _: ConnectionRole, commands: Vec<Cmd>) -> BoxFuture<'_, Result<Vec<Value>>> {
        let replies: Option<_> = commands.iter().map(|_| lock(&self.replies).pop_front()).collect();
        let closed = || Error::new(ErrorKind::StoreUnavailable, "no more replies");
        Box::pin(std::future::ready(replies.ok_or_else(closed)))
    }

    fn subscribe(&self, _channel: &str, subscriber: Arc<dyn Subscriber>) -> PubSub {
        let _ = self.subscriber.set(subscriber);
        PubSub::Counted
    }

    fn close(&self) {}
}

impl BackendListener for Playback {
    fn on_grant(&self, _notice: HandOffNotice) {
        *lock(&self.notified) = Some("grant ".to_owned());
    }

    fn on_kv_change(&self, name: &Name) {
        *lock(&self.notified) = Some(format!("kv {}", name.as_str()));
    }

    fn on_disconnect(&self) {}
}
