//! The Redis store on the simulated server. The real Lua scripts run in virtual time with
//! millisecond resolution, over a network without latency or loss.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use leasehold::internal::redis::{ByteStream, Connector, RedisConfig};
use leasehold::raw::queue::{BackendListener, QueueBackend};
use leasehold::raw::redis::ConnectionRole;

use leasehold::BoxFuture;
use leasehold::raw::Env;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::VirtualRuntime;
use crate::backend::redis_on;
use crate::contract::{ClientId, RecordingListener, StoreHarness};
use crate::sim::redis::{Server, Value, take_request};

/// Two clients of one simulated server.
pub struct SimRedisHarness {
    runtime: VirtualRuntime,
    network: Arc<Network>,
    clients: [Client; 2],
}

struct Client {
    store: Option<Arc<dyn QueueBackend>>,
    listener: Arc<RecordingListener>,
}

impl SimRedisHarness {
    /// Creates an empty server.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let runtime = VirtualRuntime::new(seed);
        let network = network(&runtime);
        let clients = [(); 2].map(|()| client(&runtime, &network));
        Self { runtime, network, clients }
    }

    /// Returns the server's unexpired keys.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        let now_ms = self.now_ms();
        let state = self.network.state();
        let keys = state.server.engine.db.live(now_ms);
        keys.map(|(key, _)| String::from_utf8_lossy(key).into_owned()).collect()
    }

    /// Moves all keys, with their remaining times, to a server whose clock is ahead by `offset`.
    pub fn migrate(&self, offset: Duration) {
        let mut state = self.network.state();
        let offset_ms = offset.as_millis() as i64;
        let previous_ms = std::mem::replace(&mut state.clock_offset_ms, offset_ms);
        state.server.engine.db.shift_expiries(offset_ms - previous_ms);
    }

    /// Makes the server replace `correct` with `faulty` in every script that it receives.
    pub fn plant_bug(&self, correct: &'static str, faulty: &'static str) {
        self.network.state().planted_bug = Some((correct, faulty));
    }

    fn now_ms(&self) -> i64 {
        self.network.state().now_us(&self.network.env) / 1000
    }
}

/// Creates an empty simulated server, and returns a function that connects a new client to it.
pub fn sim_redis(runtime: &VirtualRuntime) -> impl Fn() -> Arc<dyn QueueBackend> + use<> {
    let (network, env) = (network(runtime), runtime.env());
    move || redis_on(SimConnector(Arc::clone(&network)), &env, &RedisConfig::default())
}

fn network(runtime: &VirtualRuntime) -> Arc<Network> {
    Arc::new(Network { env: runtime.env(), state: Mutex::default() })
}

fn client(runtime: &VirtualRuntime, network: &Arc<Network>) -> Client {
    let config = RedisConfig::default();
    let store = redis_on(SimConnector(Arc::clone(network)), &runtime.env(), &config);
    let listener = Arc::<RecordingListener>::default();
    let subscriber: Arc<dyn BackendListener> = Arc::clone(&listener) as _;
    store.subscribe(Arc::downgrade(&subscriber));
    Client { store: Some(store), listener }
}

impl StoreHarness for SimRedisHarness {
    fn store(&self, id: ClientId) -> &dyn QueueBackend {
        self.clients[id as usize].store.as_deref().expect("the client has not crashed")
    }

    fn listener(&self, id: ClientId) -> &RecordingListener {
        &self.clients[id as usize].listener
    }

    fn drive(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        self.runtime.block_on(future);
        // Deliver pending notifications.
        self.runtime.settle();
    }

    fn advance(&self, duration: Duration) {
        self.runtime.advance(duration);
    }

    fn tick(&self) -> Duration {
        Duration::from_millis(1)
    }

    fn crash(&mut self, id: ClientId) {
        self.clients[id as usize].store = None;
        self.runtime.settle();
    }

    fn reopen(&mut self) -> bool {
        for client in &mut self.clients {
            client.store = None;
        }
        self.runtime.settle();
        self.clients = [(); 2].map(|()| client(&self.runtime, &self.network));
        true
    }

    fn record_count(&self) -> Option<usize> {
        let now_ms = self.now_ms();
        let state = self.network.state();
        let counts = state.server.engine.db.live(now_ms).map(|(key, entry)| {
            match (super::redis::internal_key_kind(key).as_deref(), &entry.value) {
                (None, _) => 1,
                (Some("queue" | "tombstones" | "watchers"), Value::Sorted(set)) => set.0.len(),
                _ => 0,
            }
        });
        Some(counts.sum())
    }
}

struct Network {
    env: Env,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    server: Server,
    clock_offset_ms: i64,
    planted_bug: Option<(&'static str, &'static str)>,
    receivers: BTreeMap<u64, Arc<ReceiveBuffer>>,
}

impl State {
    fn now_us(&self, env: &Env) -> i64 {
        env.timestamp().wall_us.cast_signed() + self.clock_offset_ms * 1000
    }
}

impl Network {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn disconnect(&self, id: u64) {
        let mut state = self.state();
        state.server.disconnect(id);
        let receiver = state.receivers.remove(&id);
        drop(state);
        if let Some(receiver) = receiver {
            receiver.update(|state| state.closed = true);
        }
    }
}

#[derive(Default)]
struct ReceiveBuffer(Mutex<BufferState>);

#[derive(Default)]
struct BufferState {
    bytes: Vec<u8>,
    closed: bool,
    waker: Option<Waker>,
}

impl ReceiveBuffer {
    fn state(&self) -> MutexGuard<'_, BufferState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut BufferState)) {
        let mut state = self.state();
        change(&mut state);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

struct SimStream {
    network: Arc<Network>,
    id: u64,
    input: Mutex<Vec<u8>>,
    receiver: Arc<ReceiveBuffer>,
}

impl SimStream {
    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        if self.receiver.state().closed {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let mut input = self.input.lock().unwrap_or_else(PoisonError::into_inner);
        input.extend_from_slice(bytes);
        let mut out = Vec::new();
        {
            let mut state = self.network.state();
            state.server.engine.now_us = state.now_us(&self.network.env);
            while let Some(mut request) = take_request(&mut input).map_err(io::Error::other)? {
                if let Some((correct, faulty)) = state.planted_bug
                    && request[0] == b"EVAL"
                {
                    request[1] =
                        String::from_utf8_lossy(&request[1]).replace(correct, faulty).into();
                }
                for (to, bytes) in state.server.request(self.id, &request) {
                    out.extend(
                        state.receivers.get(&to).map(|receiver| (Arc::clone(receiver), bytes)),
                    );
                }
            }
        }
        drop(input);
        for (receiver, bytes) in out {
            receiver.update(|state| state.bytes.extend_from_slice(&bytes));
        }
        Ok(())
    }
}

impl AsyncRead for SimStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.receiver.state();
        let count = state.bytes.len().min(buffer.remaining());
        buffer.put_slice(state.bytes.drain(..count).as_slice());
        if count > 0 || state.closed {
            return Poll::Ready(Ok(()));
        }
        state.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(self.send(bytes).map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        self.network.disconnect(self.id);
    }
}

struct SimConnector(Arc<Network>);

impl Connector for SimConnector {
    fn connect(&self, _: ConnectionRole) -> BoxFuture<'_, leasehold::Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let (network, receiver) = (Arc::clone(&self.0), Arc::<ReceiveBuffer>::default());
            let mut state = network.state();
            let id = state.server.connect();
            state.receivers.insert(id, Arc::clone(&receiver));
            drop(state);
            let input = Mutex::default();
            Ok(Box::new(SimStream { network, id, input, receiver }) as Box<dyn ByteStream>)
        })
    }
}
