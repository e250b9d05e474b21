//! The fencing token that a client offers with its first vote.

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{Client, Name, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction, Proxy};

use super::Redlock;
use super::votes::{FUTURE_TOKEN, set_last_token};
use crate::support::{TTL, acquire, connect, eventually, is_busy};

/// Returns the token of one cycle, and whether it needed a confirmation.
fn cycle(client: &Client, proxies: &[Proxy]) -> (u64, bool) {
    let count =
        |proxy: &Proxy| proxy.add_trigger(Direction::ToServer, "\r\nconfirm\r\n", Action::Count, 1);
    let triggers: Vec<_> = proxies.iter().map(count).collect();
    let lease = acquire(client, "x", TTL);
    block_on(lease.release());
    let confirmed = proxies.iter().zip(triggers).any(|(proxy, it)| proxy.stats().fired(it) > 0);
    (lease.fencing_token().unwrap(), confirmed)
}

/// Returns a client whose offers all nodes accept. They do not in their first seconds.
fn client_with_offers(nodes: &Redlock) -> (Client, Vec<Proxy>) {
    let (url, proxies) = nodes.behind_proxies();
    let client = connect(&url);
    let is_old = |info: &str| !(0..3).any(|it| info.contains(&format!("uptime_in_seconds:{it}\r")));
    eventually("the nodes are old enough", || {
        nodes.0.iter().all(|node| is_old(&node.admin(&["INFO", "server"]).text()))
    });
    assert!(cycle(&client, &proxies).1, "a new client does not know the nodes' time");
    (client, proxies)
}

pub(super) fn free_cycle_is_ten_commands_per_node(nodes: &Redlock) {
    let (client, proxies) = client_with_offers(nodes);
    let commands = |_| {
        nodes.0[0].reset_stats();
        cycle(&client, &proxies);
        let stats = || nodes.0[0].commandstats();
        eventually("the node has the release", || stats().contains_key("del"));
        let mut stats = stats();
        // The test reads them with `INFO`, which one of the ten is too.
        stats.retain(|name, _| !["info", "config|resetstat"].contains(&name.as_str()));
        stats.values().map(|(calls, _)| calls).sum::<u64>() + 1
    };
    assert_eq!((0..5).map(commands).min(), Some(10));
}

fn last_token(nodes: &Redlock, node: usize) -> String {
    let keys = LockKeys::new("", Dialect::Plain, &Name::new("x").expect("a name"));
    nodes.0[node].admin(&["GET", &keys.last_token]).text()
}

pub(super) fn free_lock_takes_one_round_trip(nodes: &Redlock) {
    let (client, proxies) = client_with_offers(nodes);
    let (tokens, confirmed): (Vec<_>, Vec<_>) = (0..20).map(|_| cycle(&client, &proxies)).unzip();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    // After a slow response, the client's idea of the time can be behind a node's last token.
    assert!(confirmed.iter().filter(|it| **it).count() <= 2, "{confirmed:?}");
}

/// The earlier lease was granted by nodes 0 and 1, so node 2 accepts the offer.
pub(super) fn offer_below_a_stored_token_is_declined(nodes: &Redlock) {
    let (client, _proxies) = client_with_offers(nodes);
    (0..2).for_each(|node| set_last_token(nodes, node, FUTURE_TOKEN));
    let lease = block_on(client.lock("x").try_acquire()).expect("a response").expect("free");
    assert!(lease.fencing_token().unwrap() > FUTURE_TOKEN);
}

/// An offer can be slightly older than the tokens that the nodes have lost.
pub(super) fn node_that_has_lost_its_tokens_declines_offers(nodes: &Redlock) {
    let (client, proxies) = client_with_offers(nodes);
    nodes.0.iter().for_each(|node| _ = node.admin(&["FLUSHALL"]));
    assert!(cycle(&client, &proxies).1);
}

/// Only node 0 accepts the offer. Its token would make that node reject the winner's lower one.
pub(super) fn lost_race_does_not_keep_the_winner_off_a_node(nodes: &Redlock) {
    let (client, _proxies) = client_with_offers(nodes);
    eventually("the release has reached node 0", || {
        nodes.0[0].admin(&["KEYS", "x"]).list().is_empty()
    });
    set_last_token(nodes, 0, 7);
    (1..3).for_each(|node| nodes.occupy(node, "x"));
    nodes.0[0].reset_stats();
    assert!(is_busy(&client, "x"));
    eventually("the lease is withdrawn", || nodes.0[0].commandstats().contains_key("del"));
    assert_eq!(nodes.0[0].commandstats()["set"].0, 4, "the key, the token, its undo, a tombstone");
    assert_eq!(last_token(nodes, 0), "7");
}

pub(super) fn node_that_loses_a_lease_twice_gets_it_back_twice(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let lease = acquire(&client, "x", TTL);
    for _ in 0..3 {
        eventually("node 0 has the lease", || {
            block_on(lease.extend(TTL)).expect("renewed");
            !nodes.0[0].admin(&["KEYS", "x"]).list().is_empty()
        });
        nodes.delete(0, "x");
    }
}
