//! The failures that every store must survive.

use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use leasehold::{ErrorKind, Lease, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::deployments::Target;
use leasehold_testkit::proxy::{Action, Direction, Fault};
use leasehold_testkit::suite::Need;
use leasehold_testkit::{FencedResource, Process, cases, tempdir};

use crate::common::support::{
    SHORT_TTL, TTL, acquire, acquire_error, connect, is_busy, start_holder,
};

const PAUSE: Duration = Duration::from_secs(5);

pub(crate) const CASES: &[crate::Case] = cases![
    [Restart]:
        restart_keeps_exclusion_and_token_order;
    [Processes, Tokens]:
        paused_holder_cannot_overwrite_its_successor,
        killed_holder_frees_the_lock;
    [Proxy]:
        partitioned_holder_stops_before_its_successor_starts,
        lost_reply_leaves_one_lease,
        wrong_port_is_reported;
];

#[track_caller]
fn assert_token_increased(store: &Target<'_>, earlier: &Lease, later: &Lease) {
    if store.has(Need::Tokens) {
        assert!(later.fencing_token().unwrap() > earlier.fencing_token().unwrap());
    }
}

/// Sends a command to a holder, and returns its response.
fn request(holder: &mut Process, command: &str) -> String {
    holder.send_line(command);
    holder.wait_for("")
}

fn paused_holder_cannot_overwrite_its_successor(store: &Target<'_>) {
    let dir = tempdir("fenced").expect("a directory");
    let path = dir.path().join("resource.db");
    let (resource, write) = (FencedResource::create(&path), format!("write {}", path.display()));
    let (mut paused, _) = start_holder(store.url(), "paused");
    assert_eq!(request(&mut paused, &write), "written");
    store.pause(&paused);
    let paused_at = Instant::now();
    let (mut successor, token) = start_holder(store.url(), "paused");
    assert_eq!(request(&mut successor, &write), "written");
    std::thread::sleep(PAUSE.saturating_sub(paused_at.elapsed()));
    paused.resume();
    assert!(request(&mut paused, "held").starts_with("held false"));
    assert_ne!(request(&mut paused, &write), "written");
    assert_eq!(resource.row(), (token, 2));
}

fn killed_holder_frees_the_lock(store: &Target<'_>) {
    let (mut holder, token) = start_holder(store.url(), "killed");
    holder.kill();
    assert!(acquire(&connect(store.url()), "killed", TTL).fencing_token().unwrap() > token);
}

fn partitioned_holder_stops_before_its_successor_starts(store: &Target<'_>) {
    let (url, proxies) = store.behind_proxies();
    let client = connect(&url);
    let lease = acquire(&client, "partitioned", SHORT_TTL);
    proxies.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole));
    let successor = acquire(&connect(store.url()), "partitioned", TTL);
    // On a loaded machine, the deadline can pass before a renewal has failed.
    let reason = lease.lost_reason();
    assert!(
        matches!(reason, Some(LostReason::StoreUnreachable | LostReason::Expired)),
        "{reason:?}"
    );
    assert_token_increased(store, &lease, &successor);
    proxies.iter().for_each(|proxy| proxy.heal());
    assert!(acquire(&client, "after the partition", TTL).is_held());
    assert_eq!(block_on(successor.release()), ReleaseStatus::Released);
}

/// If the retry did not recognize the first request's lease, it would wait for that to expire.
fn lost_reply_leaves_one_lease(store: &Target<'_>) {
    let (url, proxies) = store.behind_proxies();
    let (client, other) = (connect(&url), connect(store.url()));
    block_on(acquire(&client, "warm-up", TTL).release());
    let pattern = store.deployment().encoded_name("resent");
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

fn wrong_port_is_reported(store: &Target<'_>) {
    // Nothing can listen on the local port of an established connection.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a listener");
    let target = listener.local_addr().expect("an address");
    let connect = |_| std::net::TcpStream::connect(target).expect("a connection");
    let sockets: Vec<_> = store.deployment().addresses().iter().map(connect).collect();
    let closed: Vec<SocketAddr> = sockets.iter().flat_map(|socket| socket.local_addr()).collect();
    let error = acquire_error(&store.url_at(closed), "127.0.0.1");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
}

/// A store either keeps the lease or forgets it. If it forgets it, the holder finds out.
fn restart_keeps_exclusion_and_token_order(store: &Target<'_>) {
    let client = connect(store.url());
    let lease = acquire(&client, "restarted", TTL);
    store.deployment().restart();
    let other = connect(store.url());
    block_on(acquire(&other, "after the restart", TTL).release());
    if block_on(lease.extend(TTL)).is_ok() {
        assert!(is_busy(&other, "restarted"));
    }
    block_on(lease.release());
    assert_token_increased(store, &lease, &acquire(&client, "restarted", TTL));
}
