//! The failures that every store must survive.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold::{ErrorKind, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction, Fault};
use leasehold_testkit::server::{Shared, completion};
use leasehold_testkit::{FencedResource, Process, soak, tempdir};
use libtest_mimic::Trial;

use crate::deployment::{Deployment, join};
use crate::languages::{
    forked_child_leaves_parent_connections_alone, languages_exclude_each_other,
};
use crate::recovery;
use crate::support::{SHORT_TTL, TTL, acquire, acquire_error, connect, is_busy, start_holder};

const PAUSE: Duration = Duration::from_secs(5);

type Test = (&'static str, fn(&dyn Deployment));

macro_rules! tests {
    ($($test:ident),* $(,)?) => { [$((stringify!($test), $test as fn(&dyn Deployment))),*] };
}

/// Returns the shared tests, named `<store>::<test>`. `server` is the name that `REQUIRE` uses.
pub(crate) fn trials<D: Deployment + 'static>(
    store: &str,
    server: &'static str,
    start: fn() -> Result<D, String>,
) -> Vec<Trial> {
    let trial = |shared: Arc<Shared<D>>, (name, test): Test| {
        let run = move || completion(server, shared.get(start).map(|servers| test(&*servers)));
        Trial::ignorable_test(format!("{store}::{name}"), run)
    };
    let concurrent = tests![
        paused_holder_cannot_overwrite_its_successor,
        killed_holder_frees_the_lock,
        partitioned_holder_stops_before_its_successor_starts,
        lost_reply_leaves_one_lease,
        wrong_port_is_reported,
        forked_child_leaves_parent_connections_alone,
        languages_exclude_each_other,
    ];
    let disruptive = tests![restart_keeps_exclusion_and_token_order];
    let shared = Arc::default();
    let concurrent = concurrent.map(|test| trial(Arc::clone(&shared), test));
    let mut trials = Vec::from(concurrent);
    trials.extend(disruptive.map(|test| trial(Arc::default(), test)));
    if soak() {
        let name = store.to_owned();
        let run = move || completion(server, start().map(|store| recovery::report(&name, &store)));
        trials.push(Trial::ignorable_test(format!("{store}::recovery_times"), run));
    }
    trials
}

/// Sends a command to a holder, and returns its response.
fn request(holder: &mut Process, command: &str) -> String {
    holder.send_line(command);
    holder.wait_for("")
}

fn paused_holder_cannot_overwrite_its_successor(store: &dyn Deployment) {
    let dir = tempdir("fenced").expect("a directory");
    let path = dir.path().join("resource.db");
    let (resource, write) = (FencedResource::create(&path), format!("write {}", path.display()));
    let (mut paused, _) = start_holder(store, "paused");
    assert_eq!(request(&mut paused, &write), "written");
    paused.pause();
    let paused_at = Instant::now();
    let (mut successor, token) = start_holder(store, "paused");
    assert_eq!(request(&mut successor, &write), "written");
    std::thread::sleep(PAUSE.saturating_sub(paused_at.elapsed()));
    paused.resume();
    assert!(request(&mut paused, "held").starts_with("held false"));
    assert_ne!(request(&mut paused, &write), "written");
    assert_eq!(resource.row(), (token, 2));
}

fn killed_holder_frees_the_lock(store: &dyn Deployment) {
    let (mut holder, token) = start_holder(store, "killed");
    holder.kill();
    assert!(acquire(&connect(&store.url()), "killed", TTL).fencing_token().unwrap() > token);
}

fn partitioned_holder_stops_before_its_successor_starts(store: &dyn Deployment) {
    let (url, proxies) = store.behind_proxies();
    let client = connect(&url);
    let lease = acquire(&client, "partitioned", SHORT_TTL);
    proxies.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole));
    let successor = acquire(&connect(&store.url()), "partitioned", TTL);
    assert_eq!(lease.lost_reason(), Some(LostReason::StoreUnreachable));
    assert!(successor.fencing_token().unwrap() > lease.fencing_token().unwrap());
    proxies.iter().for_each(|proxy| proxy.heal());
    assert!(acquire(&client, "after the partition", TTL).is_held());
    assert_eq!(block_on(successor.release()), ReleaseStatus::Released);
}

/// If the retry did not recognize the first request's lease, it would wait for that to expire.
fn lost_reply_leaves_one_lease(store: &dyn Deployment) {
    let (url, proxies) = store.behind_proxies();
    let (client, other) = (connect(&url), connect(&store.url()));
    block_on(acquire(&client, "warm-up", TTL).release());
    let pattern = store.encoded_name("resent");
    let triggers = proxies.iter().map(|proxy| {
        (proxy, proxy.add_trigger(Direction::ToServer, &pattern, Action::DropReply, 1))
    });
    let triggers: Vec<_> = triggers.collect();
    let lease = client.lock("resent").ttl(TTL).wait(TTL / 2).acquire_blocking().expect("granted");
    assert!(triggers.iter().any(|(proxy, trigger)| proxy.stats().fired(*trigger) == 1));
    assert!(is_busy(&other, "resent"));
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert!(other.lock("resent").ttl(TTL).wait(TTL / 2).acquire_blocking().is_ok());
}

fn wrong_port_is_reported(store: &dyn Deployment) {
    // Nothing can listen on the local port of an established connection.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a listener");
    let target = listener.local_addr().expect("an address");
    let connect = |_| std::net::TcpStream::connect(target).expect("a connection");
    let sockets: Vec<_> = store.addresses().iter().map(connect).collect();
    let closed: Vec<SocketAddr> = sockets.iter().flat_map(|socket| socket.local_addr()).collect();
    let error = acquire_error(&store.url_with(&join(closed)), "127.0.0.1");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
}

/// A store either keeps the lease or forgets it. If it forgets it, the holder finds out.
fn restart_keeps_exclusion_and_token_order(store: &dyn Deployment) {
    let client = connect(&store.url());
    let lease = acquire(&client, "restarted", TTL);
    store.restart();
    let other = connect(&store.url());
    block_on(acquire(&other, "after the restart", TTL).release());
    if block_on(lease.extend(TTL)).is_ok() {
        assert!(is_busy(&other, "restarted"));
    }
    block_on(lease.release());
    assert!(
        acquire(&client, "restarted", TTL).fencing_token().unwrap()
            > lease.fencing_token().unwrap()
    );
}
