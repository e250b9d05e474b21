//! Many clients that wait for one lock on PostgreSQL.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Client, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::SqlServer;

use super::Case;
use crate::support::{TTL, acquire, await_waiters, connect};

pub(super) const CASES: &[Case] = cases![every_waiter_is_served];

fn every_waiter_is_served(server: &SqlServer) {
    const CLIENTS: usize = 100;
    const WAITERS: usize = 1000;
    let url = format!("{}?max_connections=4", server.url());
    let clients: Vec<_> = (0..CLIENTS).map(|_| connect(&url)).collect();
    let first = acquire(&clients[0], "crowded", TTL);
    let is_inside = AtomicBool::new(false);
    let take_turn = async |client: &Client| {
        let lease = client.lock("crowded").wait(Duration::from_secs(600)).await.expect("granted");
        assert!(!is_inside.swap(true, Ordering::SeqCst), "two holders");
        let _ = client.ping().await;
        is_inside.store(false, Ordering::SeqCst);
        lease.release().await
    };
    std::thread::scope(|scope| {
        scope.spawn(|| block_on(join_all(clients.iter().cycle().take(WAITERS).map(take_turn))));
        await_waiters(&clients[0], "crowded", WAITERS as u64);
        block_on(first.release());
    });
}
