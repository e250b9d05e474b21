//! ZooKeeper. The shared suites cover its lock modes, key-value API and wait-for graph.

mod connecting;
mod doctor;
mod faults;
mod interop;
mod pauses;
mod sessions;

use leasehold::block_on;
use leasehold_testkit::cases;
use leasehold_testkit::deployments::join;
use leasehold_testkit::server::{Shared, ZooKeeperEnsemble, ZooKeeperSetup};
use leasehold_testkit::spawns_core;
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;
use leasehold_testkit::zookeeper_client as zk;

use crate::support::{TIMEOUT, await_waiters};

type Case = suite::Case<fn(&ZooKeeperEnsemble)>;

const ON_SINGLE: &[Case] = cases![
    connecting::minimal_acl_allows_everything_and_keeps_others_out,
    connecting::unusable_tls_options_are_reported,
    doctor::permissions_are_checked_without_a_write,
    faults::lost_create_response_leaves_one_node,
    faults::cancelled_attempt_without_a_response_leaves_no_node,
    faults::waiter_reports_an_outage_instead_of_a_busy_lock,
    pauses::renewal_counts_from_before_the_pause_until_it_is_reported,
    pauses::short_renewal_after_a_pause_is_repeated_early,
    pauses::grant_after_a_pause_waits_for_a_report,
    pauses::hand_off_after_a_pause_waits_for_a_report,
    pauses::manual_extension_after_a_pause_waits_for_a_report,
    sessions::locks_share_a_session_that_outlives_an_expired_lease,
    sessions::many_ttls_share_few_sessions,
    sessions::renewals_make_up_for_a_capped_session_timeout,
    sessions::unsupported_operations_are_rejected,
    sessions::deadlock_has_one_victim,
    sessions::concurrent_count_downs_are_all_counted,
    sessions::expired_entry_is_replaced_without_ttl_nodes,
    sessions::expired_entry_is_swept_without_ttl_nodes,
];
const ON_REPLICATED: &[Case] = cases![
    faults::late_create_on_the_old_server_is_rejected,
    sessions::expired_entry_is_deleted,
    doctor::each_server_is_checked
];
const STALLING: &[Case] = cases![faults::request_survives_a_stall_within_the_connection_timeout];
const DISRUPTIVE: &[Case] = cases![faults::leases_survive_a_killed_leader_but_not_a_lost_quorum];

pub(crate) fn tests() -> Vec<Test> {
    let servers = |setup| Shared::new("zookeeper", move || ZooKeeperEnsemble::start(setup));
    let on = |servers: Shared<ZooKeeperEnsemble>, cases: &[Case]| {
        suite::tests(Tier::Rest, "zookeeper", cases, move |case| servers.run(case))
    };
    let single = servers(ZooKeeperSetup::Single);
    let groups = [
        interop::tests(&single),
        on(single, ON_SINGLE),
        on(servers(ZooKeeperSetup::Replicated), ON_REPLICATED),
        on(servers(ZooKeeperSetup::Single), STALLING),
        on(servers(ZooKeeperSetup::Replicated), DISRUPTIVE),
        #[cfg(feature = "zookeeper-tls")]
        vec![Test::new(Tier::Rest, "zookeeper::tls_verifies_both_sides", move || {
            servers(ZooKeeperSetup::MutualTls).run(connecting::tls_verifies_both_sides)
        })],
    ];
    groups.into_iter().flatten().collect()
}

/// Connects without leasehold.
fn raw_client(servers: &ZooKeeperEnsemble) -> zk::Client {
    struct Spawner;
    impl spawns_core::Spawn for Spawner {
        fn spawn(&self, task: spawns_core::Task) {
            leasehold::internal::spawn(Box::into_pin(task.future)).expect("the runtime starts");
        }
    }
    let _scope = spawns_core::enter(&Spawner);
    let connector = zk::Client::connector().with_session_timeout(TIMEOUT);
    block_on(connector.connect(&join(servers.addresses()))).expect("a session")
}
