//! The transport's life cycle, and a transport without pub/sub.

use std::sync::Arc;
use std::sync::mpsc::channel;

use leasehold::internal::redis::{Standalone, TcpConnector, open};
use leasehold::raw::redis::{ConnectionRole, Transport};
use leasehold::{BoxFuture, Client, ClientOptions, block_on};
use redis::{Cmd, Value};

use super::fixture::{Fixture, TIMEOUT, Test, eventually, test};

pub(super) const TESTS: &[Test] = &[
    test("close_closes_the_connections", close_closes_the_connections),
    test("polling_waiters_keep_their_order", polling_waiters_keep_their_order),
];

fn close_closes_the_connections(fixture: &Fixture<'_>) {
    fixture.warm_up();
    assert_eq!(fixture.proxy.stats().open(), 2, "one connection for requests and one for renewals");
    assert!(block_on(fixture.client.close(TIMEOUT)));
    fixture.proxy.wait_for(|stats| stats.open() == 0);
}

struct WithoutPubSub(Standalone);

impl Transport for WithoutPubSub {
    fn send(
        &self,
        role: ConnectionRole,
        commands: Vec<Cmd>,
    ) -> BoxFuture<'_, leasehold::Result<Vec<Value>>> {
        self.0.send(role, commands)
    }

    fn close(&self) {
        self.0.close();
    }
}

fn polling_client(url: &str) -> Client {
    let url = leasehold_testkit::backend::redis_url(url);
    let (config, env) =
        (url.config(), leasehold::raw::default_env().expect("create the default environment"));
    let transport =
        WithoutPubSub(Standalone::new(Arc::new(TcpConnector::new(url, &env)), &env, &config));
    let backend = open(Arc::new(transport), &env, &config);
    Client::from_queue_backend(backend, ClientOptions::default()).expect("create a client")
}

/// A hand-off must not skip a polling waiter for a later one that has a subscription.
fn polling_waiters_keep_their_order(fixture: &Fixture<'_>) {
    let polling = polling_client(&fixture.server.url());
    assert!(!polling.capabilities().expect("capabilities").push);
    let holder = fixture.other.lock("x").acquire_blocking().expect("acquire");
    let (granted, grants) = channel();
    std::thread::scope(|scope| {
        for (position, client) in (1..).zip([&polling, &fixture.client, &polling, &fixture.client])
        {
            let granted = granted.clone();
            scope.spawn(move || {
                let lease = client.lock("x").wait(TIMEOUT).acquire_blocking().expect("acquire");
                granted.send((position, lease.fencing_token().unwrap())).expect("send");
            });
            let waiters =
                || block_on(fixture.other.inspect("x")).expect("request succeeds").waiter_count;
            eventually("the waiter is queued", || waiters() == position);
        }
        block_on(holder.release());
    });
    let (positions, tokens): (Vec<u64>, Vec<u64>) = grants.try_iter().unzip();
    assert_eq!(positions, [1, 2, 3, 4]);
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}
