//! The core's Redis transport, on a connection of `src/connector.ts`.
//!
//! Whatever JavaScript returns is untrusted. If it is malformed, the commands may still have been
//! executed, so it counts as a lost connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use js_sys::{Array, Number, Reflect, Uint8Array};
use leasehold::raw::redis::{
    ConnectionRole, PubSub, RedisUrl, Subscriber, Transport, TransportFactory,
};
use leasehold::raw::{BootTime, Env};
use leasehold::{BoxFuture, Error, ErrorKind, Result};
use redis::{Arg, Cmd, Value};
use send_wrapper::SendWrapper;
use wasm_bindgen::prelude::*;

use crate::host::{self, Task};

/// No script's reply is nested deeper. The limit also ends the conversion of a cyclic array.
const MAX_REPLY_DEPTH: usize = 8;

#[wasm_bindgen]
extern "C" {
    #[derive(Debug)]
    pub type Connector;
    #[wasm_bindgen(method, catch)]
    fn connect(
        this: &Connector,
        url: &str,
        prefix: &str,
        database: u32,
    ) -> std::result::Result<Connection, JsValue>;

    /// Its methods neither throw nor call back into the module before they return.
    type Connection;
    #[wasm_bindgen(method)]
    fn send(this: &Connection, commands: Array) -> Task;
    #[wasm_bindgen(method)]
    fn subscribe(this: &Connection, channel: &str, listener: Listener) -> bool;
    #[wasm_bindgen(method)]
    fn close(this: &Connection);
}

#[derive(Debug)]
pub(crate) struct Factory(SendWrapper<Connector>);

impl Factory {
    pub(crate) fn new(connector: Connector) -> Self {
        Self(SendWrapper::new(connector))
    }
}

impl TransportFactory for Factory {
    fn create(&self, url: &RedisUrl) -> Result<Arc<dyn Transport>> {
        let connection = self.0.connect(&url.to_string(), &url.prefix, url.database);
        let connection = connection.map_err(|thrown| to_error(&thrown))?;
        Ok(Arc::new(JsTransport {
            connection: SendWrapper::new(connection),
            env: leasehold::raw::default_env()?,
            last_response_nanos: AtomicU64::new(0),
            has_pubsub: AtomicBool::new(false),
        }))
    }
}

struct JsTransport {
    connection: SendWrapper<Connection>,
    env: Env,
    last_response_nanos: AtomicU64,
    has_pubsub: AtomicBool,
}

impl Transport for JsTransport {
    fn send(&self, role: ConnectionRole, commands: Vec<Cmd>) -> BoxFuture<'_, Result<Vec<Value>>> {
        Box::pin(SendWrapper::new(async move {
            if commands.is_empty() {
                return Ok(Vec::new());
            }
            let task = self.connection.send(commands.iter().map(encode).collect());
            let replies = host::run(task).await.map_err(|thrown| to_error(&thrown))?;
            let replies = match decode(&replies, MAX_REPLY_DEPTH) {
                Some(Value::Array(replies)) if replies.len() == commands.len() => replies,
                _ => return Err(malformed(commands.len())),
            };
            // Over HTTP, a response says nothing about the other requests.
            if role == ConnectionRole::Requests && !self.is_metered() {
                self.last_response_nanos.store(self.env.now().as_nanos(), Ordering::Relaxed);
            }
            Ok(replies)
        }))
    }

    /// The subscription has its own connection, so it may be down while this client is waiting.
    fn subscribe(&self, channel: &str, subscriber: Arc<dyn Subscriber>) -> PubSub {
        let is_supported = self.connection.subscribe(channel, Listener(subscriber));
        self.has_pubsub.store(is_supported, Ordering::Relaxed);
        if is_supported { PubSub::Uncounted } else { PubSub::Unsupported }
    }

    /// A transport without pub/sub is one over HTTP.
    fn is_metered(&self) -> bool {
        !self.has_pubsub.load(Ordering::Relaxed)
    }

    fn last_response_at(&self) -> BootTime {
        BootTime::from_nanos(self.last_response_nanos.load(Ordering::Relaxed))
    }

    fn close(&self) {
        self.connection.close();
    }
}

impl Drop for JsTransport {
    fn drop(&mut self) {
        self.close();
    }
}

/// Receives the messages of a subscription.
#[wasm_bindgen]
pub struct Listener(Arc<dyn Subscriber>);

#[wasm_bindgen]
impl Listener {
    #[wasm_bindgen(js_name = onMessage)]
    pub fn on_message(&self, payload: &str) {
        self.0.on_message(payload.as_bytes());
    }

    /// Messages may have been lost until now.
    #[wasm_bindgen(js_name = onSubscribed)]
    pub fn on_subscribed(&self) {
        self.0.on_disconnect();
    }
}

fn encode(command: &Cmd) -> Array {
    let encode = |argument: Arg<&[u8]>| match argument {
        Arg::Simple(bytes) => std::str::from_utf8(bytes)
            .map_or_else(|_| Uint8Array::from(bytes).into(), JsValue::from_str),
        _ => JsValue::from_str("0"),
    };
    command.args_iter().map(encode).collect()
}

fn decode(reply: &JsValue, depth: usize) -> Option<Value> {
    if reply.is_null() {
        Some(Value::Nil)
    } else if let Some(text) = reply.as_string() {
        Some(Value::BulkString(text.into_bytes()))
    } else if Number::is_safe_integer(reply) {
        Some(Value::Int(reply.as_f64()? as i64))
    } else if let Some(bytes) = reply.dyn_ref::<Uint8Array>() {
        Some(Value::BulkString(bytes.to_vec()))
    } else if let Some(items) = reply.dyn_ref::<Array>() {
        let depth = depth.checked_sub(1)?;
        items.iter().map(|item| decode(&item, depth)).collect::<Option<_>>().map(Value::Array)
    } else {
        // The parser is the only public constructor of an error reply.
        let message = property(reply, "error")?.replace(['\r', '\n'], " ");
        redis::parse_redis_value(format!("-{message}\r\n").as_bytes()).ok()
    }
}

fn malformed(commands: usize) -> Error {
    let message = format!(
        "the Redis transport returned a malformed result: expected an array of {commands} replies"
    );
    Error::new(ErrorKind::StoreUnavailable, message)
}

/// Converts a thrown value. A `LockError` with one of the codes below means that nothing was sent.
fn to_error(thrown: &JsValue) -> Error {
    let message = thrown.as_string().or_else(|| property(thrown, "message")).unwrap_or_default();
    let code = property(thrown, "code").unwrap_or_default();
    let permanent = [
        ErrorKind::InvalidInput,
        ErrorKind::Unsupported,
        ErrorKind::StoreFailed,
        ErrorKind::ShutDown,
    ];
    match permanent.into_iter().find(|kind| kind.code() == code) {
        Some(kind) => Error::new(kind, message),
        None => Error::new(
            ErrorKind::StoreUnavailable,
            format!("the Redis transport failed: {message}"),
        ),
    }
}

fn property(object: &JsValue, name: &str) -> Option<String> {
    Reflect::get(object, &JsValue::from_str(name)).ok()?.as_string()
}
