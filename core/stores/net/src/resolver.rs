//! Looks up host names apart from the connections that need them.
//!
//! A lookup takes 5 s while the first name server is down, which is longer than a connection may take.
//! Every connection still asks for one, so that a failover by DNS is followed. Only a renewal uses the
//! previous addresses meanwhile, because the former server may still grant locks.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::runtime::{excused, timeout_at};
use leasehold_engine::raw::sys::{lock, thread};
use leasehold_engine::raw::{BootTime, Env};
use tokio::sync::SetOnce;

/// How long a lookup may take before a renewal uses the previous addresses.
const LOOKUP_PATIENCE: Duration = Duration::from_millis(250);
/// How long a lookup does not count towards a time limit. It covers two name servers that are down.
const EXCUSED_TIME: Duration = Duration::from_secs(10);

type Lookup = Arc<SetOnce<io::Result<Vec<IpAddr>>>>;
pub(crate) type Answered = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;
type NameService = dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync;

/// The lookups of one store. At most one per host is in flight.
pub struct Resolver {
    env: Env,
    look_up: Arc<NameService>,
    hosts: Mutex<HashMap<String, Host>>,
}

#[derive(Clone)]
struct Host {
    latest: Lookup,
    started: BootTime,
    /// The last successful result before `latest`.
    previous: Option<Vec<IpAddr>>,
    /// Whether `previous` differs from the result before it. Some services answer differently each time.
    has_moved: bool,
}

/// The addresses of a host.
#[derive(Default)]
pub struct Addresses {
    /// In the order in which to try them.
    pub list: Vec<IpAddr>,
    /// The lookup for which they stand in.
    awaited: Option<Lookup>,
}

impl Addresses {
    /// Returns a future that completes with the lookup for which these addresses stand in.
    pub(crate) fn answered(&self) -> Option<Answered> {
        let lookup = self.awaited.clone()?;
        Some(Box::pin(async move { _ = lookup.wait().await }))
    }

    /// Fails if these addresses stood in for a lookup that has found the host elsewhere. A connection to
    /// them must then end.
    pub fn ensure_current(&self) -> io::Result<()> {
        match self.awaited.as_ref().and_then(|lookup| lookup.get()) {
            Some(Ok(found)) if are_disjoint(found, &self.list) => {
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the host has a new address"))
            }
            _ => Ok(()),
        }
    }
}

impl Resolver {
    /// Creates a resolver that asks the system. `env` is the store's.
    #[must_use]
    pub fn new(env: &Env) -> Self {
        let look_up = |name: &str| Ok((name, 0).to_socket_addrs()?.map(|it| it.ip()).collect());
        Self { env: env.clone(), look_up: Arc::new(look_up), hosts: Mutex::default() }
    }

    /// Returns the addresses of `name`, for a new connection.
    pub async fn resolve(&self, name: &str, for_renewals: bool) -> io::Result<Addresses> {
        if let Ok(address) = name.parse() {
            return Ok(Addresses { list: vec![address], awaited: None });
        }
        let env = &self.env;
        let Host { latest, started, previous, has_moved } = self.join_lookup(name)?;
        if let Some(list) = previous.filter(|_| for_renewals && !has_moved)
            && timeout_at(env, env.now() + LOOKUP_PATIENCE, latest.wait()).await.is_none()
        {
            return Ok(Addresses { list, awaited: Some(latest) });
        }
        if env.now() < started + EXCUSED_TIME {
            excused(env, timeout_at(env, started + EXCUSED_TIME, latest.wait())).await;
        }
        match latest.wait().await {
            Ok(list) => Ok(Addresses { list: list.clone(), awaited: None }),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        }
    }

    /// Starts a lookup, unless one is in flight.
    fn join_lookup(&self, name: &str) -> io::Result<Host> {
        let mut hosts = lock(&self.hosts);
        let (previous, has_moved) = match hosts.get(name).map(|host| (host, host.latest.get())) {
            Some((host, None)) => return Ok(host.clone()),
            Some((host, Some(Ok(list)))) => {
                let has_moved =
                    host.previous.as_ref().is_some_and(|earlier| are_disjoint(earlier, list));
                (Some(list.clone()), has_moved)
            }
            Some((host, Some(Err(_)))) => (host.previous.clone(), false),
            None => (None, false),
        };
        let host = Host { latest: Lookup::default(), started: self.env.now(), previous, has_moved };
        let lookup = Arc::clone(&host.latest);
        let look_up = Arc::clone(&self.look_up);
        let own_name = name.to_owned();
        thread("leasehold-dns", move || drop(lookup.set(look_up(&own_name))))?;
        hosts.insert(name.to_owned(), host.clone());
        Ok(host)
    }
}

fn are_disjoint(one: &[IpAddr], other: &[IpAddr]) -> bool {
    !one.iter().any(|address| other.contains(address))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use leasehold_engine::block_on;
    use leasehold_engine::raw::default_env;
    use leasehold_engine::raw::runtime::{connect_within_limit, run_unless};

    use super::*;

    const OLD: [u8; 4] = [10, 0, 0, 1];
    const NEW: [u8; 4] = [10, 0, 0, 2];

    /// Each lookup lasts until the test sends its answer.
    fn set_up() -> (Resolver, Sender<[u8; 4]>) {
        let (answers, receiver) = channel::<[u8; 4]>();
        let receiver = Mutex::new(receiver);
        let look_up = move |_: &str| Ok(Vec::from_iter(lock(&receiver).recv().map(IpAddr::from)));
        (Resolver { look_up: Arc::new(look_up), ..Resolver::new(&default_env().unwrap()) }, answers)
    }

    #[test]
    fn request_waits_for_a_lookup_that_takes_longer_than_a_connection() {
        let (resolver, answers) = set_up();
        answers.send(OLD).unwrap();
        block_on(resolver.resolve("store", false)).unwrap();
        let env = &resolver.env;
        let connect =
            connect_within_limit(env, LOOKUP_PATIENCE / 10, resolver.resolve("store", false));
        let later = env.sleep_until(env.now() + 2 * LOOKUP_PATIENCE);
        assert!(block_on(run_unless(connect, later)).is_ok(), "it did not wait");
    }

    #[test]
    fn previous_address_serves_renewals_only_until_a_slow_lookup_replaces_it() {
        let (resolver, answers) = set_up();
        let resolve = || block_on(resolver.resolve("store", true)).unwrap();
        answers.send(OLD).unwrap();
        resolve();
        for answer in [OLD, NEW] {
            let guesses = [resolve(), resolve()];
            answers.send(answer).unwrap();
            for guess in guesses {
                assert_eq!(guess.list, [IpAddr::from(OLD)]);
                block_on(guess.awaited.as_ref().unwrap().wait()).as_ref().unwrap();
                assert_eq!(guess.ensure_current().is_ok(), answer == OLD);
            }
        }
        let env = &resolver.env;
        let next =
            timeout_at(env, env.now() + 2 * LOOKUP_PATIENCE, resolver.resolve("store", true));
        assert!(block_on(next).is_none(), "it guesses again after a wrong guess");
    }
}
