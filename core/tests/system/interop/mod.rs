//! Tests that leasehold and unmodified third-party lock libraries (`testkit/peers`) exclude each
//! other on a real server, including when a holder crashes or is paused.
//!
//! leasehold runs in each library's dialect, and in dual mode, in which it holds both its own key
//! and the library's key, as during a migration.
//!
//! Each test returns a summary of what it measured. A run writes the summaries to
//! `target/interop.md`. A library's tests are ignored if it is unavailable, unless `REQUIRE` lists
//! `peers`.

mod cases;
mod contention;
mod fixture;
mod foreign;
mod migration;
mod report;

use leasehold_testkit::interop::{LIBRARIES, Library, on_peers};
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, on_redis};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use cases::CASES;
use fixture::{InteropFixture, Mode};
use report::{CellKey, FAILED, Report, row_title};

/// A test that runs on a dedicated server and returns a summary.
type ServerTest = fn(&RedisServer) -> String;
/// A test that uses the store interface directly. It returns an error if Redis is unavailable.
type StoreTest = fn() -> Result<String, String>;

pub(crate) fn tests(report: &'static Report) -> Vec<Test> {
    let mut tests = Vec::new();
    for group in contention::groups() {
        let (kind, libraries) = (group.server_kind, group.libraries.clone());
        let name = format!("contention::{}::{}", kind.name(), group.name);
        let cell = ("contention".to_owned(), kind.name());
        let run = move |server: &RedisServer| contention::check_mutual_exclusion(server, &group);
        tests.push(trial(report, cell, &name, libraries, kind, run));
    }
    for library in LIBRARIES {
        for (mode, case) in Mode::ALL.into_iter().flat_map(|mode| CASES.map(|case| (mode, case))) {
            if (case.applies)(library, mode) {
                let run = move |server: &RedisServer| {
                    (case.body)(&InteropFixture::new(server, library, mode))
                };
                let cell = (row_title(library, mode), case.title);
                let name = format!("{}::{mode:?}::{}", library.name, case.name).to_lowercase();
                tests.push(trial(report, cell, &name, vec![library], ServerKind::Redis, run));
            }
        }
    }
    let migration_tests: [(&'static str, ServerTest); 4] = [
        ("clients_share_one_queue", migration::clients_share_one_queue),
        ("dual_waiter_needs_both_keys", migration::dual_waiter_needs_both_keys),
        ("losing_either_key_ends_lease", migration::losing_either_key_ends_lease),
        ("no_hand_off_between_layouts", migration::no_hand_off_between_layouts),
    ];
    for (name, body) in migration_tests {
        let cell = ("migration".to_owned(), name);
        let name = format!("migration::{name}");
        tests.push(trial(report, cell, &name, Vec::new(), ServerKind::Redis, body));
    }
    let store_tests: [(&'static str, StoreTest); 4] = [
        ("names_sharing_a_key_conflict", migration::names_sharing_a_key_conflict),
        ("renewal_extends_both_keys", migration::renewal_extends_both_keys),
        ("only_queue_head_polls", foreign::only_queue_head_polls),
        ("unread_notification_expires", foreign::unread_notification_expires),
    ];
    for (name, body) in store_tests {
        tests.push(Test::new(Tier::Rest, format!("interop::store::{name}"), move || {
            completion("redis", body().map(|summary| println!("{name}: {summary}")))
        }));
    }
    tests
}

fn trial(
    report: &'static Report,
    cell: CellKey,
    name: &str,
    libraries: Vec<&'static Library>,
    kind: ServerKind,
    body: impl FnOnce(&RedisServer) -> String + Send + 'static,
) -> Test {
    Test::new(Tier::Rest, format!("interop::{name}"), move || {
        on_peers(&libraries, || {
            on_redis(&RedisSetup::new(kind), |server| {
                // This entry remains if the body panics.
                report.record(&cell, FAILED);
                let summary = body(server);
                println!("{}: {}: {summary}", cell.0, cell.1);
                report.record(&cell, &summary);
            })
        })
    })
}
