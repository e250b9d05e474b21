//! The simulated record store, behind a [`Link`].

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::raw::Store;
use leasehold::raw::sys::lock;
use leasehold::{BoxFuture, Error, ErrorKind, Finding, Result};
use leasehold_record::{
    Dated, Key, ListQuery, Page, Record, RecordBackend, RecordStore, Settings, Stored, Traffic,
    Version,
};
use tokio::sync::oneshot;

use super::link::{Link, Refusal};
use crate::sim::records::Server;

struct SlowBackend {
    link: Arc<Link>,
    server: Arc<Mutex<Server>>,
}

/// Returns one store per link, all on one new server.
pub(super) fn open(links: [Arc<Link>; 2]) -> [Arc<dyn Store>; 2] {
    let server = Arc::default();
    links.map(|link| {
        let env = link.env.clone();
        let backend = Arc::new(SlowBackend { link, server: Arc::clone(&server) });
        let settings = Settings { clock_skew: Duration::from_secs(1), sweep: None };
        Arc::new(RecordStore::new("simulated", backend, settings, &env)) as _
    })
}

impl SlowBackend {
    /// The server handles the request even if the future is dropped.
    async fn send<T: Send + 'static>(
        &self,
        traffic: Traffic,
        request: impl FnOnce(&mut Server) -> T + Send + 'static,
    ) -> Result<Dated<T>> {
        let env = self.link.env.clone();
        let sent = env.now();
        let trip = self.link.send(traffic == Traffic::Renewals);
        let server = Arc::clone(&self.server);
        let (sender, response) = oneshot::channel();
        self.link.env.spawn(Box::pin(async move {
            env.sleep_until(trip.handled_at).await;
            let date = env.timestamp().wall_us / 1_000_000;
            let result = match trip.refusal {
                None => Ok(request(&mut lock(&server))),
                Some(Refusal::Throttled) => Err(Error::new(ErrorKind::StoreUnavailable, "429")),
                Some(Refusal::Denied) => Err(Error::new(ErrorKind::StoreFailed, "403")),
            };
            env.sleep_until(trip.answered_at).await;
            let _ =
                sender.send(result.map(|value| Dated { value, date, sent, received: env.now() }));
        }));
        let response = response.await.expect("the server responds");
        self.link.env.record_response(sent);
        response
    }
}

impl RecordBackend for SlowBackend {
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
        let key = key.clone();
        let expected = expected.cloned();
        let json = record.encode("");
        Box::pin(self.send(traffic, move |server| server.write(&key, expected.as_ref(), &json)))
    }

    fn delete<'a>(&'a self, _: &'a Key, _: &'a Version) -> BoxFuture<'a, Result<()>> {
        unreachable!("sweeps are off")
    }

    fn list<'a>(
        &'a self,
        _: &'a ListQuery<'a>,
        _: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Dated<Page>>> {
        unreachable!("no workload lists")
    }

    fn diagnose<'a>(&'a self, _: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        unreachable!("no workload diagnoses")
    }

    fn close(&self) {}
}
