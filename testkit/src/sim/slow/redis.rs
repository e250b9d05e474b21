//! The simulated Redis server, behind a [`Link`].

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use leasehold::internal::redis::{ByteStream, Connector, RedisConfig};
use leasehold::raw::queue::QueueStore;
use leasehold::raw::redis::ConnectionRole;
use leasehold::raw::sys::lock;
use leasehold::raw::{BootTime, Store};
use leasehold::{BoxFuture, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::link::{Link, Refusal, Trip};
use crate::backend::redis_on;
use crate::sim::redis::{Server, take_request};

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Shared {
    server: Server,
    /// Each connection's replies, with the times of their arrival.
    replies: HashMap<u64, UnboundedSender<(BootTime, Vec<u8>)>>,
}

#[derive(Clone)]
struct SlowConnector {
    link: Arc<Link>,
    shared: Arc<Mutex<Shared>>,
}

/// Returns one store per link, all on one new server.
pub(super) fn open(links: [Arc<Link>; 2]) -> [Arc<dyn Store>; 2] {
    let shared = Arc::default();
    links.map(|link| {
        let env = link.env.clone();
        let connector = SlowConnector { link, shared: Arc::clone(&shared) };
        Arc::new(QueueStore::new(redis_on(connector, &env, &RedisConfig::default()), &env)) as _
    })
}

impl Connector for SlowConnector {
    fn connect(&self, role: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let (reader, mut writer) = tokio::io::split(far);
        let (sender, mut replies) = unbounded_channel();
        let id = lock(&self.shared).server.connect();
        lock(&self.shared).replies.insert(id, sender);
        let env = self.link.env.clone();
        self.link.env.spawn(Box::pin(async move {
            while let Some((at, bytes)) = replies.recv().await {
                env.sleep_until(at).await;
                let _ = writer.write_all(&bytes).await;
            }
        }));
        self.link.env.spawn(Box::pin(self.clone().receive(id, role, reader)));
        Box::pin(async { Ok(Box::new(near) as _) })
    }
}

impl SlowConnector {
    async fn receive(self, id: u64, role: ConnectionRole, mut reader: ReadHalf<DuplexStream>) {
        let link = Arc::clone(&self.link);
        let opened_at = link.env.now();
        let (sender, mut requests) = unbounded_channel::<(Trip, Vec<Vec<u8>>)>();
        link.env.spawn(Box::pin(async move {
            while let Some((trip, request)) = requests.recv().await {
                self.link.env.sleep_until(trip.handled_at).await;
                self.handle(id, &trip, &request);
            }
            lock(&self.shared).server.disconnect(id);
        }));
        let mut bytes = Vec::new();
        while reader.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            while let Some(request) = take_request(&mut bytes).expect("valid RESP") {
                let is_renewal = role == ConnectionRole::Renewal && request[0].starts_with(b"EVAL");
                if opened_at >= *lock(&link.cut_at) {
                    let _ = sender.send((link.send(is_renewal), request));
                }
            }
        }
    }

    fn handle(&self, id: u64, trip: &Trip, request: &[Vec<u8>]) {
        let Shared { server, replies } = &mut *lock(&self.shared);
        server.engine.now_us = self.link.env.timestamp().wall_us.cast_signed();
        let outputs = match trip.refusal {
            None => server.request(id, request),
            Some(Refusal::Throttled) => vec![(id, b"-BUSY Redis is busy\r\n".to_vec())],
            Some(Refusal::Denied) => vec![(id, b"-NOPERM no permissions\r\n".to_vec())],
        };
        for (to, bytes) in outputs {
            let _ = replies[&to].send((trip.answered_at, bytes));
        }
    }
}
