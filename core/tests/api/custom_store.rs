//! A store from outside the crate.

use std::sync::Arc;

use leasehold::raw::memory::MemoryStore;
use leasehold::{Capabilities, Client, ClientOptions, ErrorKind, FaultTolerance};
use leasehold_testkit::VirtualRuntime;

use crate::common::hooked::{Hooked, Hooks, Request, Response};
use crate::common::{seconds, with_own_runtime};

/// Declares few capabilities, but would grant any request.
struct Unchecked(Capabilities);

impl Hooks for Unchecked {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _store: &'a MemoryStore,
        _request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        send()
    }

    fn capabilities(&self) -> Option<&Capabilities> {
        Some(&self.0)
    }
}

#[test]
fn client_enforces_the_declared_capabilities() {
    let runtime = VirtualRuntime::new(0);
    let mut capabilities = Capabilities::minimal("custom", FaultTolerance::default());
    capabilities.max_ttl = Some(seconds(60));
    let backend = Hooked::with_hooks(&runtime, &Arc::default(), Unchecked(capabilities));
    let options = with_own_runtime(&runtime, ClientOptions::default());
    let client = Client::from_queue_backend(Arc::new(backend), options).expect("a client");
    for (lock, expected) in [
        (client.rwlock("x").read(), ErrorKind::Unsupported),
        (client.semaphore("x", 2).permits(1), ErrorKind::Unsupported),
        (client.lock("x").priority(3), ErrorKind::Unsupported),
        (client.lock("x").ttl(seconds(600)), ErrorKind::InvalidInput),
    ] {
        assert_eq!(runtime.run(lock.acquire()).expect_err("rejected").kind(), expected);
    }
    assert!(runtime.run(client.lock("x").acquire()).is_ok());
}
