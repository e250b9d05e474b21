//! Histories that real Sentinels on one host cannot produce, because they always reach each other.

use super::*;

const OLD: u16 = 6379;
const NEW: u16 = 6380;

fn address(port: u16) -> Address {
    ("host".to_owned(), port)
}

fn at(seconds: u64) -> BootTime {
    BootTime::default() + Duration::from_secs(100 + seconds)
}

/// Returns the view of one of three Sentinels, whose ports start at `first`.
fn view(first: u16, epoch: u64, primary: u16) -> View {
    View {
        id: None,
        primary: Primary { epoch, address: address(primary) },
        sentinel_count: 3,
        other_sentinels: (first..first + 3).map(address).collect(),
        replicas: vec![address(OLD + NEW - primary)],
        hides_replicas: false,
        expects_failover: false,
    }
}

/// Records a response from the Sentinel at `port`. Only port 0 is listed.
fn report(witnesses: &mut Witnesses, port: u16, now: BootTime, view: View) {
    let kind = if port == 0 { Witness::Listed } else { Witness::Discovered };
    let view = View { id: view.id.or(Some(port.to_string())), ..view };
    witnesses.record(&kind(address(port)), now, now, Ok(Report::Sentinel(view)));
}

/// Records a response from a server that has the replication `id`, and these replicas of its own.
fn replicate(witnesses: &mut Witnesses, port: u16, now: BootTime, id: &str, replicas: &[u16]) {
    let kind = if port == OLD { Witness::Primary } else { Witness::Replica };
    let replicas = replicas.iter().copied().map(address).collect();
    let report = Report::Server(Replication { id: id.to_owned(), replicas });
    witnesses.record(&kind(address(port)), now, now, Ok(report));
}

/// Returns a client's knowledge after all Sentinels have named `primary` at second 0.
fn confirmed(epoch: u64, primary: u16) -> Witnesses {
    let mut witnesses = Witnesses::new(&[address(0)]);
    (0..3).for_each(|port| report(&mut witnesses, port, at(0), view(0, epoch, primary)));
    assert_eq!(witnesses.confirmed_at(), Some(at(0)));
    witnesses
}

fn primary_port(witnesses: &Witnesses) -> Option<u16> {
    witnesses.primary().map(|primary| primary.address.1)
}

#[test]
fn only_listed_sentinel_cannot_undo_a_failover() {
    let mut witnesses = confirmed(0, OLD);
    report(&mut witnesses, 1, at(1), view(0, 1, NEW));
    report(&mut witnesses, 0, at(10), view(0, 0, OLD));
    assert_eq!(primary_port(&witnesses), Some(NEW));
}

#[test]
fn sentinels_that_were_set_up_again_elsewhere_are_followed() {
    let mut witnesses = confirmed(1, NEW);
    report(&mut witnesses, 0, at(10), view(10, 0, OLD));
    report(&mut witnesses, 11, at(10), view(10, 0, OLD));
    assert_eq!(primary_port(&witnesses), Some(OLD));
    assert_eq!(witnesses.confirmed_at(), Some(at(10)));
    assert!(!witnesses.contains(&Witness::Discovered(address(1))));
}

#[test]
fn sentinel_that_has_forgotten_the_others_confirms_nothing() {
    let mut witnesses = confirmed(0, OLD);
    let alone =
        View { sentinel_count: 1, other_sentinels: vec![], replicas: vec![], ..view(0, 0, OLD) };
    report(&mut witnesses, 0, at(10), alone);
    assert_eq!(witnesses.confirmed_at(), Some(at(0)));
}

#[test]
fn only_a_majority_can_tell_that_there_are_no_replicas() {
    let mut witnesses = Witnesses::new(&[address(0)]);
    let unreplicated = View { replicas: vec![], ..view(0, 0, OLD) };
    report(&mut witnesses, 0, at(0), unreplicated.clone());
    replicate(&mut witnesses, OLD, at(0), "a", &[]);
    assert_eq!(witnesses.confirmed_at(), None);
    report(&mut witnesses, 1, at(0), unreplicated);
    assert_eq!(witnesses.confirmed_at(), Some(at(0)));
    (1..=12).for_each(|round| replicate(&mut witnesses, OLD, at(5 * round), "a", &[]));
    assert_eq!(witnesses.confirmed_at(), Some(at(60)));
}

/// A replica may have been added and promoted while the client was paused.
#[test]
fn servers_confirm_nothing_after_a_gap_until_a_sentinel_responds() {
    let mut witnesses = confirmed(0, OLD);
    let ask_servers = |witnesses: &mut Witnesses, now| {
        [OLD, NEW].into_iter().for_each(|server| replicate(witnesses, server, now, "a", &[]));
    };
    ask_servers(&mut witnesses, at(30));
    ask_servers(&mut witnesses, at(31));
    assert_eq!(witnesses.confirmed_at(), Some(at(0)));
    report(&mut witnesses, 0, at(32), view(0, 0, OLD));
    ask_servers(&mut witnesses, at(33));
    assert_eq!(witnesses.confirmed_at(), Some(at(33)));
}

#[test]
fn two_addresses_of_one_sentinel_count_once() {
    let mut witnesses = Witnesses::new(&[address(0)]);
    for port in [0, 1] {
        report(
            &mut witnesses,
            port,
            at(0),
            View { id: Some("same".to_owned()), ..view(0, 0, OLD) },
        );
    }
    assert_eq!(witnesses.confirmed_at(), None);
}

#[test]
fn replicas_confirm_only_if_all_have_responded() {
    for hides_replicas in [false, true] {
        let mut witnesses = Witnesses::new(&[address(0)]);
        let replicas = vec![address(7), address(8)];
        report(&mut witnesses, 0, at(0), View { replicas, hides_replicas, ..view(0, 0, OLD) });
        replicate(&mut witnesses, OLD, at(1), "a", &[7, 8]);
        replicate(&mut witnesses, 7, at(1), "a", &[]);
        assert_eq!(witnesses.confirmed_at(), None);
        replicate(&mut witnesses, 8, at(2), "a", &[]);
        assert_eq!(witnesses.confirmed_at(), (!hides_replicas).then_some(at(1)));
    }
}

#[test]
fn replica_of_another_primary_confirms_nothing() {
    let mut witnesses = confirmed(0, OLD);
    replicate(&mut witnesses, OLD, at(10), "a", &[]);
    replicate(&mut witnesses, NEW, at(10), "b", &[]);
    assert_eq!(witnesses.confirmed_at(), Some(at(0)));
}

#[test]
fn replica_that_only_the_primary_has_listed_must_confirm_too() {
    let mut witnesses = confirmed(0, OLD);
    replicate(&mut witnesses, OLD, at(10), "a", &[NEW, 7]);
    for server in [OLD, NEW] {
        replicate(&mut witnesses, server, at(20), "a", &[]);
    }
    assert_eq!(witnesses.confirmed_at(), Some(at(0)));
    replicate(&mut witnesses, 7, at(20), "a", &[]);
    assert_eq!(witnesses.confirmed_at(), Some(at(20)));
}
