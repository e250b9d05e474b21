//! The round trips and statements of the common requests. Each is one transaction.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use leasehold::internal::SqlStore;
use leasehold::raw::LeaseRef;
use leasehold::raw::limits::TOMBSTONE_TTL;
use leasehold::raw::queue::QueueBackend;
use leasehold::{Client, Lease, Lock, LockMode, Name, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::{SqlKind, SqlServer};

use super::Case;
use crate::support::{TIMEOUT, await_waiters, connect};

pub(super) const CASES: &[Case] = cases![
    free_cycle_is_two_round_trips,
    reader_and_permit_holder_enter_renew_and_leave_in_one_round_trip_each,
    grant_between_clients_is_a_join_a_release_and_a_confirmation,
    grant_within_a_client_needs_no_confirmation,
    try_and_wait_for_a_busy_lock_need_no_transaction,
    cancellation_on_a_held_lock_is_one_round_trip,
];

/// Forwards connections to a server, and records the text of each request.
struct Recorder {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
    /// Is not recorded.
    observer: Client,
}

/// What was sent, except MySQL's polls.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Cost {
    round_trips: usize,
    statements: usize,
    bytes: usize,
    /// Transactions that do not wait for their flush.
    unflushed: usize,
}

impl Recorder {
    fn start(server: &SqlServer, prefix: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let query = format!("?table_prefix={prefix}&sslmode=disable");
        let url = server.url_with(&listener.local_addr().expect("an address").to_string()) + &query;
        let requests = Arc::<Mutex<Vec<_>>>::default();
        let (recorded, port) = (Arc::clone(&requests), server.port());
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let server = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
                forward(&server, &client, Arc::default());
                forward(&client, &server, Arc::clone(&recorded));
            }
        });
        Self { url, requests, observer: connect(&(server.url() + &query)) }
    }

    /// Returns the least that `action` costs. The first runs connect and prepare, and a heartbeat can
    /// coincide with any.
    fn cost(&self, mut action: impl FnMut()) -> Cost {
        let run = |_| {
            self.take();
            action();
            let requests = self.take();
            Cost {
                round_trips: requests.len(),
                statements: requests.iter().map(|it| it.split("; ").count()).sum(),
                bytes: requests.iter().map(String::len).sum(),
                unflushed: requests.iter().filter(|it| it.contains("synchronous_commit")).count(),
            }
        };
        (0..10).map(run).min().expect("a run")
    }

    fn take(&self) -> Vec<String> {
        let mut requests = std::mem::take(&mut *self.requests.lock().expect("not poisoned"));
        requests.retain(|request| !request.contains("last_seq - waiter_rows"));
        requests
    }

    /// Lets `waiter` join the queue behind `lease`, and returns the lease that the release hands to it.
    fn hand_off(&self, lease: &Lease, waiter: Lock) -> Lease {
        std::thread::scope(|scope| {
            let granted = scope.spawn(|| waiter.wait(TIMEOUT).acquire_blocking());
            await_waiters(&self.observer, lease.name().as_str(), 1);
            block_on(lease.release());
            granted.join().expect("no panic").expect("granted")
        })
    }
}

/// A request is small and is written at once, so each read returns one.
fn forward(from: &TcpStream, to: &TcpStream, record: Arc<Mutex<Vec<String>>>) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a socket"));
    to.set_nodelay(true).expect("an option");
    std::thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            let text = String::from_utf8_lossy(&buffer[..len]).into_owned();
            record.lock().expect("not poisoned").push(text);
            if to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(std::net::Shutdown::Both);
    });
}

fn cycle(lock: Lock) {
    block_on(lock.acquire_blocking().expect("free").release());
}

fn free_cycle_is_two_round_trips(server: &SqlServer) {
    let recorder = Recorder::start(server, "cycle_");
    let client = connect(&recorder.url);
    let mut names = 0..;
    let cost = recorder.cost(|| cycle(client.lock(format!("new {:?}", names.next()))));
    assert_eq!(cost.round_trips, 2);
    if server.kind() == SqlKind::Postgres {
        assert!(cost.statements <= 11 && cost.bytes <= 1100 && cost.unflushed == 0, "{cost:?}");
    } else {
        assert_eq!(cost.statements, 8);
    }
}

fn reader_and_permit_holder_enter_renew_and_leave_in_one_round_trip_each(server: &SqlServer) {
    let recorder = Recorder::start(server, "shared_");
    let client = connect(&recorder.url);
    let locks: [fn(&Client) -> Lock; 3] =
        [|it| it.lock("x"), |it| it.rwlock("r").read(), |it| it.semaphore("s", 5).permits(1)];
    let _others = locks[1..].iter().map(|lock| lock(&recorder.observer).acquire_blocking());
    let _others = Vec::from_iter(_others);
    for lock in locks {
        let cost = recorder.cost(|| {
            let lease = lock(&client).acquire_blocking().expect("granted");
            block_on(lease.extend(TIMEOUT)).expect("renewed");
            block_on(lease.release());
        });
        assert_eq!(cost.round_trips, 3);
    }
}

fn grant_between_clients_is_a_join_a_release_and_a_confirmation(server: &SqlServer) {
    let recorder = Recorder::start(server, "between_");
    let clients = [(); 2].map(|()| connect(&recorder.url));
    let cost_of = |lock: fn(&Client) -> Lock| {
        let mut lease = lock(&clients[0]).acquire_blocking().expect("free");
        let mut turns = clients.iter().cycle().skip(1);
        recorder.cost(|| lease = recorder.hand_off(&lease, lock(turns.next().expect("endless"))))
    };
    let cost = cost_of(|client| client.lock("x"));
    assert_eq!(cost.round_trips, 3);
    if server.kind() == SqlKind::Postgres {
        assert!(cost.statements <= 19 && cost.unflushed == 1, "{cost:?}");
    } else {
        // Four of them keep a stalled client from blocking the row.
        assert!(cost.statements <= 28, "{cost:?}");
    }
    assert_eq!(cost_of(|client| client.semaphore("s", 1).permits(1)).round_trips, 3);
}

fn grant_within_a_client_needs_no_confirmation(server: &SqlServer) {
    let recorder = Recorder::start(server, "within_");
    let client = connect(&recorder.url);
    let mut lease = client.lock("x").acquire_blocking().expect("free");
    assert_eq!(
        recorder.cost(|| lease = recorder.hand_off(&lease, client.lock("x"))).round_trips,
        2
    );
    // A dead holder would keep a longer lease for too long.
    let longer = recorder.cost(|| lease = recorder.hand_off(&lease, client.lock("x").ttl(TIMEOUT)));
    assert_eq!(longer.round_trips, 3);
}

fn try_and_wait_for_a_busy_lock_need_no_transaction(server: &SqlServer) {
    let recorder = Recorder::start(server, "busy_");
    let client = connect(&recorder.url);
    let _lease = recorder.observer.lock("x").acquire_blocking().expect("free");
    assert!(block_on(client.lock("x").try_acquire()).expect("a response").is_err());
    // A wait with two heartbeats, which then leaves the queue.
    client.lock("x").wait(leasehold::raw::limits::WAITER_TTL).acquire_blocking().expect_err("busy");
    await_waiters(&recorder.observer, "x", 0);
    let locks_and_reads = |it: &&String| it.contains("'lock'") && it.contains(" UPDATE");
    assert_eq!(recorder.take().iter().find(locks_and_reads), None);
}

/// Distant waiters that time out would otherwise keep the row locked, and the holder could not renew.
fn cancellation_on_a_held_lock_is_one_round_trip(server: &SqlServer) {
    let recorder = Recorder::start(server, "cancelled_");
    let _lease = recorder.observer.lock("x").acquire_blocking().expect("free");
    let env = leasehold::raw::default_env().expect("a runtime");
    let store = SqlStore::new(&super::parse(&recorder.url), &env).expect("a store");
    let cost = recorder.cost(|| {
        let attempt = LeaseRef {
            name: Name::new("x").expect("a name"),
            mode: LockMode::Exclusive,
            attempt_id: env.attempt_id(),
            ttl: TIMEOUT,
            lock_delay: TIMEOUT,
        };
        block_on(store.release(&[attempt], Some(TOMBSTONE_TTL))).expect("a response");
    });
    assert_eq!(cost.round_trips, 1);
}
