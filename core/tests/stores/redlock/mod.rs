//! Redlock on three real servers.

mod faults;
mod features;
mod offers;
mod repair;
mod setup;
mod shortcuts;
mod votes;

use leasehold_testkit::cases;
use leasehold_testkit::deployments::Redlock;
use leasehold_testkit::interop::{Library, on_peers};
use leasehold_testkit::server::{RedisSetup, ServerKind};
use leasehold_testkit::suite::{self, Case, Outcome, Test, completion};
use leasehold_testkit::tier::Tier;

const CASES: &[Case<fn(&Redlock)>] = cases![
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
    repair::copy_reaches_a_restarted_node_that_has_granted_other_locks,
    offers::free_lock_takes_one_round_trip,
    offers::free_cycle_is_ten_commands_per_node,
    offers::offer_below_a_stored_token_is_declined,
    offers::node_that_has_lost_its_tokens_declines_offers,
    offers::lost_race_does_not_keep_the_winner_off_a_node,
    offers::node_that_loses_a_lease_twice_gets_it_back_twice,
    shortcuts::shortcuts_equal_the_general_scripts,
    votes::tokens_increase_across_majorities_and_restarts,
    votes::tokens_increase_after_all_nodes_lose_their_data,
    votes::failed_round_withdraws_its_votes,
    votes::delayed_abort_spares_a_later_round,
    votes::late_vote_cannot_confirm_an_overtaken_token,
    votes::locks_of_one_slot_share_a_token_but_not_their_failures,
    votes::contenders_take_turns,
    votes::contenders_take_turns_with_a_paused_node,
    features::unsupported_features_are_rejected,
    features::durations_above_max_ttl_are_rejected,
    features::multi_lock_rolls_back,
    features::cohort_reserves_its_tokens,
    features::foreign_keys_are_released_only_on_request,
    features::application_data_is_not_mistaken_for_a_lock,
    setup::new_nodes_explain_their_quarantine,
    setup::two_addresses_of_one_server_are_rejected,
    setup::wrong_password_is_reported,
    setup::doctor_names_the_misconfigured_node,
];

pub(crate) fn tests() -> Vec<Test> {
    let plain = || RedisSetup::new(ServerKind::Redis);
    let mut tests =
        suite::tests(Tier::Rest, "redlock", CASES, move |case| on_nodes("redis", &plain(), case));
    for kind in [ServerKind::Redis, ServerKind::Redis6, ServerKind::Valkey] {
        let name = format!("redlock::{}::documented_acl_is_sufficient", kind.name());
        let acl = setup::with_documented_acl(RedisSetup::new(kind));
        let run = move || on_nodes(kind.name(), &acl, setup::documented_acl_is_sufficient);
        tests.push(Test::new(Tier::Rest, name, run));
    }
    let tls = move || on_nodes("redis", &plain().tls(), setup::tls_is_used_for_all_nodes);
    tests.push(Test::new(Tier::Rest, "redlock::tls_is_used_for_all_nodes", tls));
    let clocks = || completion("redis", votes::one_wrong_clock_does_not_move_the_tokens());
    tests.push(Test::new(Tier::Rest, "redlock::one_wrong_clock_does_not_move_the_tokens", clocks));
    let name = "redlock::doctor_reports_a_quarantine_that_a_corrected_clock_prolongs";
    let doctor = votes::doctor_reports_a_quarantine_that_a_corrected_clock_prolongs;
    tests.push(Test::new(Tier::Rest, name, move || completion("redis", doctor())));
    let redsync = move || {
        let run =
            || on_nodes("redis", &plain(), features::redsync_and_leasehold_exclude_each_other);
        on_peers(&[Library::by_name("redsync")], run)
    };
    tests.push(Test::new(Tier::Rest, "redlock::redsync_and_leasehold_exclude_each_other", redsync));
    tests
}

/// Runs a case on servers of its own.
fn on_nodes(server: &str, setup: &RedisSetup, case: fn(&Redlock)) -> Outcome {
    completion(server, Redlock::start(setup).map(|nodes| case(&nodes)))
}
