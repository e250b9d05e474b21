//! One client's requests to the simulated store, and their faults.

use std::sync::Arc;

use leasehold::raw::Env;
use leasehold::raw::limits::{MAX_TIME_LIMIT, REQUEST_TIMEOUT};
use leasehold::raw::runtime::within_limit;
use leasehold::raw::sys::lock;
use leasehold::{BoxFuture, Error, Finding, Result};
use leasehold_record::{
    Dated, Key, ListQuery, Page, Record, RecordBackend, Stored, Traffic, Version,
};
use tokio::sync::mpsc;

use super::World;
use super::server::Server;
use crate::sim::scheduler::Incarnation;
use crate::sim::{MS, SECOND};

/// The store's time at the start of a schedule.
pub(super) const EPOCH: u64 = 1_767_225_600 * SECOND;
const PAGE_SIZE: usize = 8;

pub(super) struct SimBackend {
    pub(super) world: Arc<World>,
    pub(super) process: Incarnation,
    pub(super) env: Env,
}

/// One copy of a request on its way to the store.
struct Copy {
    request_delay: u64,
    /// `None` if the response is lost.
    response_delay: Option<u64>,
}

impl SimBackend {
    /// Returns the copies that reach the store, and whether the connection breaks at once.
    fn route(&self) -> (Vec<Copy>, bool) {
        let World { random, fault_rate, oracle, .. } = &*self.world;
        let usual = || MS + self.world.added_delay() + random.exponential(20 * MS);
        let long = || random.below(random.choose(&[2, 6, 12]) * SECOND);
        let copy = |request_delay, response_delay| Copy { request_delay, response_delay };
        if !self.world.is_active() || !random.one_in(*fault_rate) {
            return (vec![copy(usual(), Some(usual()))], false);
        }
        lock(oracle).counts.faults += 1;
        match random.below(7) {
            0 => (vec![], random.one_in(2)),
            1 => (vec![copy(usual(), None)], random.one_in(2)),
            2 => (vec![copy(long(), None)], true),
            3 => (vec![copy(long(), Some(usual()))], false),
            4 => (vec![copy(usual(), Some(long()))], false),
            // A proxy repeats the request, and passes on one of the responses.
            5 => (vec![copy(usual(), None), copy(100 * MS + usual(), Some(usual()))], false),
            _ => (vec![copy(usual(), Some(usual())), copy(long(), None)], false),
        }
    }

    async fn send<T: Send + 'static>(
        &self,
        traffic: Traffic,
        request: impl Fn(&mut Server) -> T + Clone + Send + 'static,
    ) -> Result<Dated<T>> {
        let scheduler = &self.world.scheduler;
        let node = self.process.node;
        let sent = scheduler.local_now(node);
        let (sender, mut responses) = mpsc::unbounded_channel();
        // The destructors of a crashed process must have no effects.
        let (copies, breaks) =
            if scheduler.is_alive(self.process) { self.route() } else { (vec![], true) };
        for Copy { request_delay, response_delay } in copies {
            let world = Arc::clone(&self.world);
            let (request, sender) = (request.clone(), sender.clone());
            scheduler.schedule(scheduler.now() + request_delay, move || {
                let value = request(&mut lock(&world.server));
                let now = world.scheduler.now() + world.store_stalls[node].as_nanos() as u64;
                let error = lock(&world.clock_errors)[node].as_nanos() as u64;
                let skew = world.random.choose(&[0, world.host_skew.as_nanos() as u64]);
                let response = (value, (EPOCH + now + skew + error) / SECOND);
                if let Some(delay) = response_delay {
                    world.scheduler.schedule(now + delay, move || drop(sender.send(response)));
                }
            });
        }
        if breaks {
            return Err(Error::no_response().with_source("the connection was reset"));
        }
        let env = &self.env;
        let floor = if traffic == Traffic::Renewals { MAX_TIME_LIMIT } else { REQUEST_TIMEOUT };
        let response = within_limit(env, floor, responses.recv()).await;
        let (value, date) = response.flatten().ok_or_else(Error::no_response)?;
        let received = env.now();
        env.record_response(sent);
        if let Some(stall) = self.world.stalls[self.process.node] {
            env.sleep_until(received + stall).await;
        }
        Ok(Dated { value, date, sent, received })
    }
}

impl RecordBackend for SimBackend {
    fn read<'a>(
        &'a self,
        key: &'a Key,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Stored>>>> {
        let key = key.clone();
        Box::pin(self.send(traffic, move |server| server.read(&key)))
    }

    fn write<'a>(
        &'a self,
        key: &'a Key,
        expected: Option<&'a Version>,
        record: &'a Record,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Version>>>> {
        let (key, expected, json) = (key.clone(), expected.cloned(), record.encode(""));
        Box::pin(self.send(traffic, move |server| server.write(&key, expected.as_ref(), &json)))
    }

    fn delete<'a>(&'a self, key: &'a Key, expected: &'a Version) -> BoxFuture<'a, Result<()>> {
        let (key, expected) = (key.clone(), expected.clone());
        Box::pin(async move {
            let deleted =
                self.send(Traffic::Requests, move |server| server.delete(&key, &expected)).await?;
            lock(&self.world.oracle).counts.deletions += u64::from(deleted.value);
            Ok(())
        })
    }

    fn list<'a>(
        &'a self,
        query: &'a ListQuery<'a>,
        cursor: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Dated<Page>>> {
        let (kind, after) = (query.kind, cursor.unwrap_or_default().to_owned());
        Box::pin(self.send(Traffic::Requests, move |server| {
            let keys = server.records.keys();
            let keys = keys.filter(|key| key.kind == kind && key.name.as_str() > after.as_str());
            let records: Vec<_> = keys.take(PAGE_SIZE).filter_map(|key| server.read(key)).collect();
            let next = records.get(PAGE_SIZE - 1).map(|last| last.record.name().to_owned());
            Page { records, next }
        }))
    }

    fn diagnose<'a>(&'a self, _: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn close(&self) {}
}
