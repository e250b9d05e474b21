//! Fencing tokens, split votes and delayed requests.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{Client, Name, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::scaled;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, ShiftedClock};

use super::Redlock;
use crate::support::{TIMEOUT, TTL, acquire, connect, eventually, is_busy};

/// A token from a clock that is more than a century fast.
pub(super) const FUTURE_TOKEN: u64 = 8_000_000_000_000_000;

pub(super) fn set_last_token(nodes: &Redlock, node: usize, token: u64) {
    let keys = LockKeys::new("", Dialect::Plain, &Name::new("x").expect("a name"));
    assert!(!nodes.0[node].admin(&["SET", &keys.last_token, &token.to_string()]).is_error());
}

/// Returns the token of a lease that all nodes but `absent` have granted.
fn token_without(nodes: &Redlock, client: &Client, absent: usize) -> u64 {
    nodes.occupy(absent, "x");
    let lease = acquire(client, "x", TTL);
    block_on(lease.release());
    nodes.delete(absent, "x");
    lease.fencing_token().unwrap()
}

/// Only node 0 starts with the high token, so the others must have learned it from a client.
pub(super) fn tokens_increase_across_majorities_and_restarts(nodes: &Redlock) {
    let client = connect(&nodes.url());
    set_last_token(nodes, 0, FUTURE_TOKEN);
    let mut tokens = vec![FUTURE_TOKEN];
    tokens.extend([2, 0, 1, 2].map(|absent| token_without(nodes, &client, absent)));
    for (restarted, absent) in [(0, 2), (1, 2), (2, 0)] {
        nodes.0[restarted].restart();
        tokens.push(token_without(nodes, &client, absent));
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

pub(super) fn tokens_increase_after_all_nodes_lose_their_data(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let first = token_without(nodes, &client, 0);
    nodes.restart();
    assert!(token_without(nodes, &client, 1) > first);
}

/// All nodes lose their data between two grants, so each token comes from the clocks alone.
pub(super) fn one_wrong_clock_does_not_move_the_tokens() -> Result<(), String> {
    let clock = ShiftedClock::new()?;
    let setup = RedisSetup::new(ServerKind::Redis);
    let wrong = RedisServer::start(&setup.clone().clock(&clock))?;
    let nodes = Redlock([wrong, RedisServer::start(&setup)?, RedisServer::start(&setup)?]);
    let mut tokens = Vec::new();
    for shift in [0, 3600, 0, -3600, 0] {
        clock.set(shift);
        nodes.restart();
        let client = connect(&nodes.url());
        // With node 2 busy, the wrong clock is one of the two that vote.
        tokens.extend([2, 0, 2].map(|absent| token_without(&nodes, &client, absent)));
    }
    // With node 2 down, only the client's clock can tell which of the other two is right.
    for shift in [-3600, 3600, 0] {
        clock.set(shift);
        nodes.restart();
        nodes.0[2].kill();
        tokens.push(acquire(&connect(&nodes.url()), "x", TTL).fencing_token().unwrap());
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    Ok(())
}

pub(super) fn doctor_reports_a_quarantine_that_a_corrected_clock_prolongs() -> Result<(), String> {
    let clock = ShiftedClock::new()?;
    clock.set(86_400);
    let setup = RedisSetup::new(ServerKind::Redis);
    let corrected = RedisServer::start(&setup.clone().clock(&clock))?;
    let nodes = Redlock([corrected, RedisServer::start(&setup)?, RedisServer::start(&setup)?]);
    clock.set(0);
    let client = connect(&nodes.url_with_parameters("max_ttl=1s"));
    eventually("the node is reported", || {
        let findings = block_on(client.diagnose()).expect("findings");
        findings.iter().any(|finding| finding.message.contains("its clock was set back"))
    });
    Ok(())
}

pub(super) fn failed_round_withdraws_its_votes(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    let client = connect(&url);
    nodes.occupy(0, "x");
    nodes.0[1].admin(&["SET", "x", "another contender"]);
    nodes.0[2].admin(&["CONFIG", "SET", "notify-keyspace-events", "Kg$x"]);
    let mut events = nodes.0[2].connect(TIMEOUT).expect("a connection");
    events.query(&["SUBSCRIBE", "__keyspace@0__:x"]).expect("subscribed");
    for reply_is_lost in [false, true] {
        if reply_is_lost {
            // The client then does not know that it has this vote. It sends each request twice.
            let _ = proxies[2].add_trigger(Direction::ToClient, "vote", Action::Cut, 2);
        }
        assert!(is_busy(&client, "x"));
        let mut next = || events.read().expect("an event").list()[2].text();
        assert_eq!(next(), "set");
        let end = std::iter::repeat_with(next).find(|event| event != "expire");
        assert_eq!(end.as_deref(), Some("del"), "the vote was left to expire");
    }
}

/// The first round wins only node 0. Its abort arrives after a later round has won that node again.
pub(super) fn delayed_abort_spares_a_later_round(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    let client = connect(&url);
    (1..3).for_each(|node| nodes.occupy(node, "x"));
    assert!(is_busy(&client, "x"));
    eventually("the abort script is loaded", || nodes.0[0].commandstats().contains_key("del"));
    let trigger = proxies[0].add_trigger(Direction::ToServer, "abort", Action::Hold, 1);
    let lease = std::thread::scope(|scope| {
        let lock = client.lock("x").ttl(TIMEOUT).renew(false).wait(TIMEOUT);
        let waiter = scope.spawn(|| lock.acquire_blocking().expect("granted"));
        proxies[0].wait_for(|stats| stats.fired(trigger) == 1);
        proxies[0].reset(Selector::All);
        nodes.delete(1, "x");
        waiter.join().expect("granted")
    });
    let replies = proxies[0].replay(Selector::All).concat();
    assert!(String::from_utf8_lossy(&replies).contains("not_held"), "the abort did not run");
    block_on(lease.extend(TIMEOUT)).expect("nodes 0 and 1 still have the lease");
}

/// The client chooses its token from nodes 0 and 1, but only nodes 0 and 2 can confirm it. Node 2
/// has stored a higher token, as it would after another holder.
pub(super) fn late_vote_cannot_confirm_an_overtaken_token(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    let client = connect(&url);
    block_on(client.ping()).expect("a response");
    set_last_token(nodes, 2, FUTURE_TOKEN);
    proxies[2].set_all(Fault::Hold);
    // The name of a script is an argument of its call. This pattern does not match its source.
    let trigger = proxies[1].add_trigger(Direction::ToServer, "\r\nconfirm\r\n", Action::Hold, 1);
    let token = std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&client, "x", TTL).fencing_token().unwrap());
        proxies[1].wait_for(|stats| stats.fired(trigger) == 1);
        nodes.occupy(1, "x");
        proxies[2].heal();
        waiter.join().expect("granted")
    });
    assert!(token > FUTURE_TOKEN, "{token}");
}

/// Between a round's vote and its confirmation, another lock of the same slot gets a higher token.
pub(super) fn locks_of_one_slot_share_a_token_but_not_their_failures(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    let (client, other) = (connect(&url), connect(&nodes.url()));
    let hold =
        |proxy: &Proxy| proxy.add_trigger(Direction::ToServer, "\r\nconfirm\r\n", Action::Hold, 1);
    let triggers: Vec<_> = proxies.iter().map(hold).collect();
    std::thread::scope(|scope| {
        let first = scope.spawn(|| block_on(client.lock("{slot} first").try_acquire()));
        proxies[0].wait_for(|stats| stats.fired(triggers[0]) == 1);
        block_on(acquire(&other, "{slot} second", TTL).release());
        proxies.iter().for_each(Proxy::heal);
        let lease = first.join().expect("no panic").expect("a response").expect("confirmed");
        block_on(lease.release());
    });
    let is_bounded = |key: &str| key.ends_with(":token") || key.contains(":ended:");
    eventually("only the token and short tombstones are left", || {
        nodes
            .0
            .iter()
            .all(|node| node.admin(&["KEYS", "*"]).list().iter().all(|key| is_bounded(&key.text())))
    });
}

/// Lets clients compete for one lock. Each reaches one node sooner than the others, which splits votes.
fn contend(nodes: &Redlock) {
    let (inside, tokens) = (AtomicBool::new(false), Mutex::new(Vec::new()));
    let (clients, turns) = (6, scaled(10, 200));
    let contender = |nearest: usize| {
        let (url, mut proxies) = nodes.behind_proxies();
        let _nearest = proxies.remove(nearest);
        let delay = Fault::Delay(Duration::from_millis(3));
        proxies.iter().for_each(|proxy| proxy.set_all(delay));
        let client = connect(&url);
        for _ in 0..turns {
            let lease = acquire(&client, "x", TTL);
            assert!(!inside.swap(true, Ordering::SeqCst), "two holders");
            tokens.lock().expect("not poisoned").push(lease.fencing_token().unwrap());
            block_on(client.ping()).expect("a response");
            inside.store(false, Ordering::SeqCst);
            block_on(lease.release());
        }
    };
    std::thread::scope(|scope| {
        (0..clients).for_each(|index| _ = scope.spawn(move || contender(index % 3)));
    });
    let tokens = tokens.into_inner().expect("not poisoned");
    assert!(tokens.len() == clients * turns && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

pub(super) fn contenders_take_turns(nodes: &Redlock) {
    contend(nodes);
}

pub(super) fn contenders_take_turns_with_a_paused_node(nodes: &Redlock) {
    nodes.0[2].pause();
    contend(nodes);
}
