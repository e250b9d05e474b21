//! The server publishes each grant once. If the notification is lost, the waiter finds the grant
//! with its next heartbeat.

use leasehold::raw::BootTime;
use leasehold::{Client, Lease, block_on};
use leasehold_testkit::proxy::{Action, Direction, Selector};

use super::fixture::{Fixture, LONG_TTL, TIMEOUT, Test, eventually, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("heartbeat_finds_grant_with_a_client_per_lock", |fixture| {
        check_lost_notifications(fixture, LOCKS)
    }),
    test("heartbeat_finds_grant_with_a_shared_client", |fixture| {
        check_lost_notifications(fixture, 1)
    }),
    test(
        "heartbeat_finds_grant_after_dead_connection",
        heartbeat_finds_grant_after_dead_connection,
    ),
    test("pattern_subscriber_does_not_stand_for_a_waiter", pattern_subscriber_is_not_a_waiter),
    test("renewal_finds_the_other_dead_connection", renewal_finds_the_other_dead_connection),
];

/// The number of locks that are handed off in each round.
const LOCKS: usize = 50;
const ROUNDS: u64 = 20;
/// The RESP bytes that identify a pub/sub message.
const NOTIFICATION: &str = "$7\r\nmessage\r\n";

/// All holders release together. The server publishes each grant, and the proxy cuts the connection
/// that carries the notification.
fn check_lost_notifications(fixture: &Fixture<'_>, clients: usize) {
    fixture.warm_up();
    let clients: Vec<Client> = (0..clients).map(|_| fixture.new_client()).collect();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("create a runtime");
    let names: Vec<String> = (0..LOCKS).map(|number| format!("push-{number}")).collect();
    let (mut delays, mut cuts) = (Vec::new(), 0);
    for round in 1..=ROUNDS {
        let holders: Vec<Lease> = names
            .iter()
            .map(|name| fixture.other.lock(name).ttl(LONG_TTL).acquire_blocking().expect("acquire"))
            .collect();
        let waiters = names.iter().enumerate().map(|(index, name)| {
            let lock = clients[index % clients.len()].lock(name).ttl(LONG_TTL);
            runtime.spawn(async move {
                let lease = lock.await.unwrap_or_else(|error| panic!("round {round}: {error:?}"));
                let (held, granted) = (lease.is_held(), now());
                lease.release().await;
                assert!(held, "round {round}: the lease was already lost when granted");
                (lease.fencing_token().unwrap(), granted)
            })
        });
        let waiters: Vec<_> = waiters.collect();
        eventually("all waiters are queued", || {
            let locks = block_on(fixture.other.list("push-", None, 100)).expect("list");
            locks.iter().filter(|info| info.waiter_count == 1).count() == LOCKS
        });
        let client_per_lock = clients.len() == LOCKS;
        let times = if client_per_lock { LOCKS as u64 } else { 1 };
        let trigger =
            fixture.proxy.add_trigger(Direction::ToClient, NOTIFICATION, Action::Cut, times);
        let released: Vec<BootTime> = runtime.block_on(async {
            let mut released = Vec::new();
            for lease in &holders {
                released.push(now());
                lease.release().await;
            }
            released
        });
        for ((task, released), old) in waiters.into_iter().zip(released).zip(holders) {
            let (token, granted) = runtime.block_on(task).expect("join");
            assert!(token > old.fencing_token().unwrap());
            delays.push(granted.since(released));
        }
        let fired = fixture.proxy.stats().fired(trigger);
        assert_eq!(fired, times, "round {round}: every notification should be dropped");
        cuts += fired;
    }
    delays.sort_unstable();
    let percentile = |fraction: f64| delays[((delays.len() - 1) as f64 * fraction) as usize];
    let (p50, p99, max) = (percentile(0.5), percentile(0.99), percentile(1.0));
    report(&format!(
        "{} grants, {cuts} connections cut: p50 {p50:.1?}, p99 {p99:.1?}, max {max:.1?}",
        delays.len()
    ));
}

/// The connection silently drops all traffic, and neither side sees an error.
fn heartbeat_finds_grant_after_dead_connection(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let lease = fixture.other.lock("blackholed").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            let lock = fixture.client.lock("blackholed").ttl(LONG_TTL);
            (lock.acquire_blocking().expect("acquire"), now())
        });
        fixture.wait_for_waiters("blackholed", 1);
        // Replies arrive in order, so after the ping the waiter knows that it is queued.
        block_on(fixture.client.ping()).expect("request succeeds");
        fixture.blackhole_connections();
        let released = now();
        block_on(lease.release());
        let (next, granted) = waiter.join().expect("join");
        let elapsed = granted.since(released);
        assert!(next.is_held() && next.fencing_token().unwrap() > lease.fencing_token().unwrap());
        report(&format!("granted {elapsed:.1?} after the release"));
    });
}

/// A server that does not tell the subscribers apart grants a provisional lease, which soon expires.
fn pattern_subscriber_is_not_a_waiter(fixture: &Fixture<'_>) {
    let mut monitor = fixture.server.connect(TIMEOUT).expect("connect");
    monitor.query(&["PSUBSCRIBE", "*"]).expect("subscribe");
    let channels = || fixture.server.admin(&["PUBSUB", "CHANNELS"]).list().len();
    for (name, permission) in [("counted", "+pubsub"), ("denied", "-pubsub")] {
        fixture.proxy.accept_connections();
        let lease = fixture.other.lock(name).acquire_blocking().expect("acquire");
        let client = fixture.new_client();
        let mut wait = leasehold_testkit::ManualPoller::new(client.lock(name).acquire());
        crate::support::eventually("the waiter is queued", || {
            wait.poll().is_pending() && fixture.has_queue(name)
        });
        fixture.proxy.refuse_connections();
        fixture.proxy.reset(Selector::All);
        eventually("the waiter is disconnected", || channels() == 1);
        fixture.server.admin(&["ACL", "SETUSER", "default", permission]);
        block_on(lease.release());
        let holder = block_on(fixture.other.inspect(name)).expect("inspect").holder;
        assert!(holder.is_none_or(|it| it.provisional && name == "denied"), "{name}");
    }
}

fn renewal_finds_the_other_dead_connection(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("moved").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    block_on(lease.extend(LONG_TTL)).expect("renew");
    fixture.blackhole_connections();
    eventually("a renewal succeeds", || block_on(lease.extend(LONG_TTL)).is_ok());
    eventually("both connections were closed", || fixture.proxy.stats().open() <= 1);
    block_on(lease.release());
    fixture.wait_until_free("moved");
}
