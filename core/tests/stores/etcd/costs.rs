//! What a grant costs etcd, by its own metrics.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, Sender, channel};

use leasehold::{Client, Lease, Lock, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::{EtcdCluster, EtcdSetup};

use super::{
    Group, LONG, SHORT, TIMEOUT, acquire, assert_held_for, await_waiters, connect, eventually,
};

pub(super) const CASES: &[Group] = &[(
    EtcdSetup::Single,
    cases![
        a_grant_costs_the_same_at_any_queue_length,
        a_reader_joins_without_reading_the_other_readers,
        a_release_of_permits_reaches_only_the_first_waiters,
        waiters_share_the_refresh_of_their_session,
    ],
)];

const BYTES_SENT: &str = "etcd_network_client_grpc_sent_bytes_total";
const PROPOSALS: &str = "etcd_server_proposals_committed_total";
const CALLS: &str = "grpc_server_started_total";

/// Returns for each prefix the sum of the series that start with it.
pub(super) fn metrics<const N: usize>(cluster: &EtcdCluster, prefixes: [&str; N]) -> [u64; N] {
    let mut stream = TcpStream::connect(cluster.address(0)).expect("a connection");
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("a request");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("a response");
    let value = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
    let sum =
        |prefix| text.lines().filter(|it| it.starts_with(prefix)).filter_map(value).sum::<f64>();
    prefixes.map(|prefix| sum(prefix) as u64)
}

/// The callers of one client that wait for one lock.
struct Queue<'a> {
    cluster: &'a EtcdCluster,
    client: Client,
    sender: Sender<Lease>,
    granted: Receiver<Lease>,
}

impl<'a> Queue<'a> {
    fn new(cluster: &'a EtcdCluster) -> Self {
        let (sender, granted) = channel();
        Self { cluster, client: connect(&cluster.url()), sender, granted }
    }

    /// Adds waiters, each with a key of its own, and returns once etcd has `count` more watches.
    fn join(&self, lock: &Lock, count: u64) {
        let watches =
            || metrics(self.cluster, ["grpc_server_started_total{grpc_method=\"Watch\""])[0];
        let before = watches();
        for _ in 0..count {
            // With a small `max_queue`, every caller has a key.
            let waiter = lock.clone().max_queue(1000).acquire();
            let sender = self.sender.clone();
            let task = async move { _ = waiter.await.map(|lease| sender.send(lease).is_ok()) };
            leasehold::internal::spawn(Box::pin(task)).expect("the runtime starts");
        }
        eventually("the waiters watch", || watches() >= before + count);
    }

    /// Returns the least bytes, proposals and calls of `action`. Its other runs overlap with periodic
    /// requests.
    fn cost(&self, mut action: impl FnMut()) -> [u64; 3] {
        let totals = || metrics(self.cluster, [BYTES_SENT, PROPOSALS, CALLS]);
        let mut least = [u64::MAX; 3];
        for _ in 0..8 {
            let before = totals();
            action();
            let after = totals();
            least = std::array::from_fn(|index| least[index].min(after[index] - before[index]));
        }
        least
    }

    /// Returns the cost of a join, a release and a grant, with `waiters` in the queue.
    fn cost_of_a_grant(&self, lock: &Lock, holders: usize, waiters: u64) -> [u64; 3] {
        let mut leases: Vec<_> =
            (0..holders).flat_map(|_| lock.clone().acquire_blocking()).collect();
        self.join(lock, waiters);
        self.cost(|| {
            self.join(lock, 1);
            block_on(leases.remove(0).release());
            leases.push(self.granted.recv_timeout(TIMEOUT).expect("a grant"));
        })
    }
}

fn a_grant_costs_the_same_at_any_queue_length(cluster: &EtcdCluster) {
    let queue = Queue::new(cluster);
    let [bytes, proposals, calls] =
        queue.cost_of_a_grant(&queue.client.lock("x").ttl(LONG), 1, 100);
    assert!(bytes <= 2000 && proposals == 2 && calls <= 5, "{bytes}, {proposals}, {calls}");
}

fn a_reader_joins_without_reading_the_other_readers(cluster: &EtcdCluster) {
    let queue = Queue::new(cluster);
    let _writer = acquire(&queue.client, "x", LONG);
    let read = queue.client.rwlock("x").read().ttl(LONG);
    queue.join(&read, 100);
    let [bytes, ..] = queue.cost(|| queue.join(&read, 1));
    assert!(bytes <= 2000, "{bytes} bytes");
}

fn a_release_of_permits_reaches_only_the_first_waiters(cluster: &EtcdCluster) {
    let [short, long] = [20, 200].map(|waiters| {
        let queue = Queue::new(cluster);
        let lock = queue.client.semaphore(format!("{waiters:03}"), 3).permits(1).ttl(LONG);
        let [bytes, ..] = queue.cost_of_a_grant(&lock, 3, waiters);
        block_on(queue.client.close(std::time::Duration::ZERO));
        bytes
    });
    assert!(long < short + short / 2, "{long} bytes with 200 waiters, and {short} with 20");
}

fn waiters_share_the_refresh_of_their_session(cluster: &EtcdCluster) {
    let queue = Queue::new(cluster);
    let holder = connect(&cluster.url());
    let lease = acquire(&holder, "x", LONG);
    queue.join(&queue.client.lock("x").ttl(SHORT), 30);
    await_waiters(&holder, "x", 30);
    let keep_alives =
        || metrics(cluster, ["grpc_server_started_total{grpc_method=\"LeaseKeepAlive\""])[0];
    let (before, start) = (keep_alives(), std::time::Instant::now());
    assert_held_for(&lease, SHORT);
    // One is due after each third of the ttl.
    let sent = keep_alives() - before;
    assert!(sent <= start.elapsed().as_secs() + 2, "{sent} keep-alives");
}
