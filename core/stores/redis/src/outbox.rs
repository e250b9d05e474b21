//! The queue of a connection's requests, which bounds those in flight.
//!
//! The connection's task takes all requests that are queued when it runs, and sends them in their order
//! and in one write. It never waits for more, except for the rest of a caller's [`WriteBatch`].

use std::io;

use futures_util::{FutureExt, StreamExt, stream};
use leasehold_engine::raw::runtime::WriteBatch;
use leasehold_engine::raw::{Env, KvEntry};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, RedisResult, Value};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::coop::unconstrained;

use super::scripts::script_name;

/// The room for replies that are due, in KiB. Redis closes a subscriber's connection once it has buffered
/// 32 MiB for it, or 8 MiB for a minute (`client-output-buffer-limit`).
const WINDOW_KIB: u32 = 8 * 1024;
const ENTRY_KIB: u32 = (KvEntry::MAX_VALUE >> 10) as u32 + 1;
/// Far more than most replies have, so that the window also bounds the number of requests in flight, to 128.
/// With more, a slow server would grant a burst faster than the engine renews its late grants.
const REQUEST_KIB: u32 = 64;

struct Request {
    commands: Vec<Cmd>,
    batch: Option<WriteBatch>,
    replies: oneshot::Sender<RedisResult<Vec<Value>>>,
}

/// The callers' end of the queue.
pub(super) struct Outbox(mpsc::UnboundedSender<Request>);

impl Outbox {
    /// Returns a queue, and the future that sends its requests through `redis`.
    pub(super) fn new(
        env: Env,
        redis: MultiplexedConnection,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, mut receiver) = mpsc::unbounded_channel::<Request>();
        let run = async move {
            let window = Semaphore::new(WINDOW_KIB as usize);
            let admit = |request: Request| async {
                if let Some(batch) = &request.batch {
                    batch.wait_for_end(&env).await;
                }
                (window.acquire_many(request.reply_kib()).await, request)
            };
            // A request is sent on its first poll, which tokio's budget must not postpone past a later one's.
            let send = |(room, request): (_, Request)| {
                unconstrained(request.send(&redis)).map(|()| drop(room))
            };
            let requests = stream::poll_fn(|context| receiver.poll_recv(context));
            requests.then(admit).for_each_concurrent(None, send).await;
        };
        (Self(sender), run)
    }

    /// Sends `commands` as a pipeline, unless the future is dropped before their turn.
    pub(super) async fn send(&self, commands: Vec<Cmd>) -> RedisResult<Vec<Value>> {
        let (replies, receiver) = oneshot::channel();
        let _ = self.0.send(Request { commands, batch: WriteBatch::join(), replies });
        receiver.await.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::BrokenPipe).into()))
    }
}

impl Request {
    /// Returns how much of the window the replies may take.
    fn reply_kib(&self) -> u32 {
        let scripts = self.commands.iter().filter_map(script_name);
        let entries = scripts.filter(|name| name.starts_with(b"kv_")).count() as u32;
        (entries * ENTRY_KIB + REQUEST_KIB).min(WINDOW_KIB)
    }

    async fn send(self, redis: &MultiplexedConnection) {
        if !self.replies.is_closed() {
            let _ = self.replies.send(send_pipeline(redis, self.commands).await);
        }
    }
}

pub(super) async fn send_pipeline(
    redis: &MultiplexedConnection,
    commands: Vec<Cmd>,
) -> RedisResult<Vec<Value>> {
    let mut pipeline = Pipeline::with_capacity(commands.len());
    for command in commands {
        pipeline.add_command(command);
    }
    redis.clone().send_packed_commands(&pipeline, 0, pipeline.len()).await
}
