//! The queue of a connection's requests, in which acquires and releases are merged.
//!
//! The connection's task takes all requests that are queued when it runs, and sends them in their order.
//! It never waits for more, except for the rest of a caller's [`WriteBatch`].

use std::io;
use std::sync::Arc;

use futures_util::{FutureExt, Stream, StreamExt, stream};
use leasehold_engine::raw::KvEntry;
use leasehold_engine::raw::runtime::WriteBatch;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, RedisResult, Value};
use smallvec::SmallVec;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::coop::unconstrained;

use super::endpoint::Endpoint;
use super::merge::{self, MAX_CALLS, is_mergeable};
use super::sharding::ShardingProbe;

/// The room for replies that are due, in KiB. Redis closes a subscriber's connection once it has buffered
/// 32 MiB for it, or 8 MiB for a minute (`client-output-buffer-limit`).
const WINDOW_KIB: u32 = 8 * 1024;
const ENTRY_KIB: u32 = (KvEntry::MAX_VALUE >> 10) as u32 + 1;
/// Far more than most replies have, so that the window also bounds the number of requests in flight.
const REQUEST_KIB: u32 = 32;

struct Request {
    commands: Vec<Cmd>,
    is_mergeable: bool,
    batch: Option<WriteBatch>,
    replies: oneshot::Sender<RedisResult<Vec<Value>>>,
}

/// Requests that are sent as one pipeline. If there are several, all are mergeable.
type Group = SmallVec<[Request; 1]>;

/// The callers' end of the queue.
pub(super) struct Outbox(mpsc::UnboundedSender<Request>);

impl Outbox {
    /// Returns a queue, and the future that sends its requests through `redis`.
    pub(super) fn new(
        endpoint: Arc<Endpoint>,
        redis: MultiplexedConnection,
        probe: Option<ShardingProbe>,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let writer = Writer { endpoint, redis, probe };
        let run = async move {
            let window = &Semaphore::new(WINDOW_KIB as usize);
            let admit =
                |group| async move { (window.acquire_many(reply_kib(&group)).await, group) };
            // A group is sent on its first poll, which tokio's budget must not postpone past a later one's.
            let send = |(room, group)| unconstrained(writer.send(group)).map(|()| drop(room));
            writer.groups(receiver).then(admit).for_each_concurrent(None, send).await;
        };
        (Self(sender), run)
    }

    /// Sends `commands` as a pipeline, unless the future is dropped before their turn.
    pub(super) async fn send(&self, commands: Vec<Cmd>) -> RedisResult<Vec<Value>> {
        let (replies, receiver) = oneshot::channel();
        let is_mergeable = commands.iter().all(is_mergeable);
        let _ = self.0.send(Request { commands, is_mergeable, batch: WriteBatch::join(), replies });
        receiver.await.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::BrokenPipe).into()))
    }
}

struct Writer {
    endpoint: Arc<Endpoint>,
    redis: MultiplexedConnection,
    probe: Option<ShardingProbe>,
}

impl Writer {
    /// Takes consecutive mergeable requests together, and each other request alone.
    fn groups(&self, receiver: mpsc::UnboundedReceiver<Request>) -> impl Stream<Item = Group> {
        stream::unfold((receiver, None), move |(mut receiver, left_over)| async move {
            let first: Request = match left_over {
                Some(request) => request,
                None => receiver.recv().await?,
            };
            if let Some(batch) = &first.batch {
                batch.wait_for_end(&self.endpoint.env).await;
            }
            let mut group = Group::from_buf([first]);
            while group[0].is_mergeable
                && self.probe.is_some()
                && group.len() < MAX_CALLS
                && let Ok(next) = receiver.try_recv()
            {
                if !next.is_mergeable {
                    return Some((group, (receiver, Some(next))));
                }
                group.push(next);
            }
            Some((group, (receiver, None)))
        })
    }

    async fn send(&self, mut group: Group) {
        group.retain(|request| !request.replies.is_closed());
        let lengths: SmallVec<[usize; 1]> =
            group.iter().map(|request| request.commands.len()).collect();
        let Some((first, others)) = group.split_first_mut() else { return };
        let mut commands = std::mem::take(&mut first.commands);
        others.iter_mut().for_each(|request| commands.append(&mut request.commands));
        let probe = self.probe.as_ref().filter(|_| first.is_mergeable && commands.len() > 1);
        let must_probe = probe.is_some_and(|it| !it.allows_merging(self.endpoint.env.now()));
        let replies = if let Some(probe) = probe.filter(|_| !must_probe) {
            let (pipeline, counts) = merge::merge(commands);
            let replies = send_pipeline(&self.redis, &pipeline).await;
            let merged = replies.iter().flatten().zip(&counts).filter(|(_, count)| **count > 1);
            merged.for_each(|(reply, _)| probe.on_merged_reply(&self.endpoint, reply));
            replies.map(|all| merge::split(all, &counts))
        } else {
            send_pipeline(&self.redis, &pipeline_of(commands)).await
        };
        respond(group, &lengths, replies);
        if let Some(probe) = probe.filter(|_| must_probe) {
            Box::pin(probe.run(&self.endpoint, self.redis.clone())).await;
        }
    }
}

/// Returns how much of the window the replies to `group` may take.
fn reply_kib(group: &Group) -> u32 {
    let returns_entry = |it: &&Cmd| merge::operation(it).is_some_and(|it| it.starts_with(b"kv_"));
    let entries = group.iter().flat_map(|it| &it.commands).filter(returns_entry).count() as u32;
    (entries * ENTRY_KIB + group.len() as u32 * REQUEST_KIB).min(WINDOW_KIB)
}

/// Gives each request of `group` as many `replies` as it had commands.
fn respond(group: Group, lengths: &[usize], replies: RedisResult<Vec<Value>>) {
    let mut replies = replies.map(Vec::into_iter);
    for (request, &length) in group.into_iter().zip(lengths) {
        let own = replies.as_mut().map(|replies| replies.take(length).collect());
        let _ = request.replies.send(own.map_err(|error| error.clone()));
    }
}

pub(super) fn pipeline_of(commands: Vec<Cmd>) -> Pipeline {
    let mut pipeline = Pipeline::with_capacity(commands.len());
    for command in commands {
        pipeline.add_command(command);
    }
    pipeline
}

pub(super) async fn send_pipeline(
    redis: &MultiplexedConnection,
    pipeline: &Pipeline,
) -> RedisResult<Vec<Value>> {
    redis.clone().send_packed_commands(pipeline, 0, pipeline.len()).await
}
