//! ZooKeeper. `tests/contract.rs` covers its lock modes, key-value API and wait-for graph.

mod connecting;
mod faults;
mod interop;
mod pauses;
mod sessions;

use std::net::SocketAddr;
use std::sync::Arc;

use leasehold::{Client, block_on};
use leasehold_testkit::server::{Shared, ZooKeeperEnsemble, ZooKeeperSetup, completion};
use libtest_mimic::Trial;
use zookeeper_client as zk;

use crate::deployment::{Deployment, join};
use crate::shared;
use crate::support::{TIMEOUT, eventually};

macro_rules! tests {
    ($($module:ident::$test:ident),* $(,)?) => {
        [$((stringify!($test), $module::$test as fn(&ZooKeeperEnsemble))),*]
    };
}

pub(crate) fn trials() -> Vec<Trial> {
    use ZooKeeperSetup::{Replicated, Single};
    let on_single = tests![
        connecting::minimal_acl_allows_everything_and_keeps_others_out,
        connecting::unusable_tls_options_are_reported,
        faults::lost_create_response_leaves_one_node,
        faults::cancelled_attempt_without_a_response_leaves_no_node,
        faults::waiter_reports_an_outage_instead_of_a_busy_lock,
        pauses::renewal_counts_from_before_the_pause_until_it_is_reported,
        pauses::short_renewal_after_a_pause_is_repeated_early,
        pauses::grant_after_a_pause_waits_for_a_report,
        pauses::hand_off_after_a_pause_waits_for_a_report,
        pauses::manual_extension_after_a_pause_waits_for_a_report,
        sessions::locks_share_a_session_that_outlives_an_expired_lease,
        sessions::renewals_make_up_for_a_capped_session_timeout,
        sessions::unsupported_operations_are_rejected,
        sessions::deadlock_has_one_victim,
        sessions::concurrent_count_downs_are_all_counted,
        sessions::expired_entry_is_replaced_without_ttl_nodes,
    ];
    let on_replicated = tests![
        faults::late_create_on_the_old_server_is_rejected,
        sessions::expired_entry_is_deleted
    ];
    let (single, replicated) = (Arc::default(), Arc::default());
    let mut trials = shared::trials("zookeeper", "zookeeper", || ZooKeeperEnsemble::start(Single));
    trials.extend(on_single.map(|test| trial(Arc::clone(&single), Single, test)));
    trials.extend(interop::trials(&single));
    trials.extend(on_replicated.map(|test| trial(Arc::clone(&replicated), Replicated, test)));
    let disruptive = tests![faults::leases_survive_a_killed_leader_but_not_a_lost_quorum];
    trials.extend(disruptive.map(|test| trial(Arc::default(), Replicated, test)));
    #[cfg(feature = "zookeeper-tls")]
    trials.extend(
        tests![connecting::tls_verifies_both_sides]
            .map(|test| trial(Arc::default(), ZooKeeperSetup::MutualTls, test)),
    );
    trials
}

fn trial(
    servers: Arc<Shared<ZooKeeperEnsemble>>,
    setup: ZooKeeperSetup,
    (name, test): (&str, fn(&ZooKeeperEnsemble)),
) -> Trial {
    Trial::ignorable_test(format!("zookeeper::{name}"), move || {
        let servers = servers.get(|| ZooKeeperEnsemble::start(setup));
        completion("zookeeper", servers.map(|servers| test(&servers)))
    })
}

impl Deployment for ZooKeeperEnsemble {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.addresses()
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("zookeeper://{hosts}/locks")
    }

    fn restart(&self) {
        (0..self.addresses().len()).for_each(|index| self.kill(index));
        self.restart_killed();
    }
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

fn await_waiters(client: &Client, name: &str, count: u64) {
    eventually("the waiters are queued", || {
        block_on(client.inspect(name)).is_ok_and(|lock| lock.waiter_count == count)
    });
}
