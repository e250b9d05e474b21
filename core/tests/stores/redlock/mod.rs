//! Redlock on three real servers.

mod deployment;
mod faults;
mod features;
mod repair;
mod setup;
mod votes;

use leasehold_testkit::interop::{Library, on_peers};
use leasehold_testkit::server::{RedisSetup, ServerKind, completion};
use libtest_mimic::Trial;

use self::deployment::Redlock;
use crate::shared;

type Test = (&'static str, fn(&Redlock));

macro_rules! tests {
    ($($module:ident::$test:ident),* $(,)?) => {
        [$((stringify!($test), $module::$test as fn(&Redlock))),*]
    };
}

pub(crate) fn trials() -> Vec<Trial> {
    let persistent = || Redlock::start(&RedisSetup::new(ServerKind::Redis).persistent());
    let mut trials = shared::trials("redlock", "redis", persistent);
    let tests = tests![
        faults::restarted_node_does_not_vote_while_a_lease_may_be_valid,
        faults::restart_without_quarantine_admits_a_second_holder,
        faults::killed_minority_is_tolerated,
        faults::paused_minority_is_tolerated,
        faults::partitioned_minority_is_tolerated,
        faults::five_nodes_tolerate_two_failures_but_not_three,
        faults::renewal_copies_the_lease_to_a_node_that_lacks_it,
        faults::loss_of_the_majority_ends_leases_and_is_reported,
        faults::lease_deleted_on_a_majority_is_not_revived,
        repair::release_reaches_a_node_that_was_down,
        repair::force_release_reaches_a_node_that_was_down,
        repair::transfer_leaves_nothing_on_a_node_that_was_down,
        repair::grant_replaces_a_key_whose_release_was_missed,
        repair::replaced_key_is_not_reported_as_a_loss,
        repair::bare_majority_survives_the_failure_of_one_of_its_nodes,
        repair::single_copy_does_not_displace_a_successor,
        votes::tokens_increase_across_majorities_and_restarts,
        votes::tokens_increase_after_all_nodes_lose_their_data,
        votes::failed_round_withdraws_its_votes,
        votes::delayed_abort_spares_a_later_round,
        votes::late_vote_cannot_confirm_an_overtaken_token,
        votes::contenders_take_turns,
        votes::contenders_take_turns_with_a_paused_node,
        features::unsupported_features_are_rejected,
        features::durations_above_max_ttl_are_rejected,
        features::multi_lock_rolls_back,
        features::cohort_reserves_its_tokens,
        features::foreign_keys_are_released_only_on_request,
        setup::new_nodes_explain_their_quarantine,
        setup::two_addresses_of_one_server_are_rejected,
        setup::wrong_password_is_reported,
        setup::doctor_names_the_misconfigured_node,
    ];
    trials.extend(tests.map(|test| trial(ServerKind::Redis, |setup| setup, test)));
    for kind in [ServerKind::Redis, ServerKind::Redis6, ServerKind::Valkey] {
        let [test] = tests![setup::documented_acl_is_sufficient];
        trials.push(trial(kind, setup::with_documented_acl, test));
    }
    let [test] = tests![setup::tls_is_used_for_all_nodes];
    trials.push(trial(ServerKind::Redis, RedisSetup::tls, test));
    trials.push(Trial::ignorable_test("redlock::redsync_and_leasehold_exclude_each_other", || {
        on_peers(&[Library::by_name("redsync")], || {
            let nodes = Redlock::start(&RedisSetup::new(ServerKind::Redis));
            completion(
                "redis",
                nodes.map(|it| features::redsync_and_leasehold_exclude_each_other(&it)),
            )
        })
    }));
    trials
}

/// Runs a test on servers of its own.
fn trial(kind: ServerKind, configure: fn(RedisSetup) -> RedisSetup, (name, test): Test) -> Trial {
    let (server, setup) = (kind.name(), configure(RedisSetup::new(kind)));
    Trial::ignorable_test(format!("redlock::{server}::{name}"), move || {
        completion(server, Redlock::start(&setup).map(|nodes| test(&nodes)))
    })
}
