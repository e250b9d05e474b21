//! Turns the queue cases into tests. The tests of an unavailable store are ignored, unless the
//! `REQUIRE` environment variable lists that store, in which case they fail.

use std::sync::{Mutex, PoisonError};

use leasehold::raw::{AcquireRequest, BatchMode};
use leasehold::{ErrorKind, LockMode};
use libtest_mimic::{Completion, Failed, Trial};

use super::{Case, ClientId, Fixture, StoreHarness};

/// Creates a harness, or returns the reason why the store is unavailable.
pub type HarnessFactory = fn() -> Result<Box<dyn StoreHarness>, String>;

static RESULTS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Returns one test per case, named `<store>::<case>`.
#[must_use]
pub fn trials(
    store: &'static str,
    factory: impl Fn() -> Result<Box<dyn StoreHarness>, String> + Clone + Send + 'static,
    cases: &[&'static Case],
) -> Vec<Trial> {
    let trial = |case: &'static Case| {
        let factory = factory.clone();
        Trial::ignorable_test(format!("{store}::{}", case.name), move || {
            run(store, factory(), case)
        })
    };
    cases.iter().copied().map(trial).collect()
}

/// Returns whether the `REQUIRE` environment variable, a list separated by commas or spaces,
/// contains `name`.
#[must_use]
pub fn required(name: &str) -> bool {
    let list = std::env::var("REQUIRE").unwrap_or_default();
    list.split([',', ' ']).any(|item| item == name)
}

/// Returns a tab-separated line for each test that has passed so far: `topic, case, store, passed`,
/// or `topic, case, store, unsupported, reason` if the store lacks the feature.
#[must_use]
pub fn results_tsv() -> String {
    let mut lines = RESULTS.lock().unwrap_or_else(PoisonError::into_inner).clone();
    lines.sort_unstable();
    lines.concat()
}

fn run(
    store: &str,
    harness: Result<Box<dyn StoreHarness>, String>,
    case: &Case,
) -> Result<Completion, Failed> {
    let mut harness = match harness {
        Ok(harness) => harness,
        Err(reason) if required(store) => {
            return Err(format!("REQUIRE lists {store}, but it is unavailable: {reason}").into());
        }
        Err(reason) => return Ok(Completion::ignored_with(reason)),
    };
    let topic = case.topic();
    let unsupported = unsupported_reason(topic, &mut *harness);
    // These topics check the capabilities themselves, because some of their cases apply regardless.
    if unsupported.is_none() || matches!(topic, "batch" | "resize") {
        (case.run)(&mut Fixture::new(&mut *harness));
    }
    let status = unsupported.map_or("passed".to_owned(), |reason| format!("unsupported\t{reason}"));
    let line = format!("{topic}\t{}\t{store}\t{status}\n", case.name);
    RESULTS.lock().unwrap_or_else(PoisonError::into_inner).push(line);
    Ok(Completion::Completed)
}

/// Returns the reason why the store does not support `topic`, or `None` if it does. For a lock mode
/// or batch mode, also asserts that the store rejects it. The reasons appear in FEATURES.md.
fn unsupported_reason(topic: &str, harness: &mut dyn StoreHarness) -> Option<String> {
    let store = harness.store(ClientId::First);
    let capabilities = store.capabilities();
    let (mode, names, batch_mode): (_, &[&str], _) = match topic {
        "shared" if !capabilities.modes.shared => {
            (LockMode::Shared, &["rejected"], BatchMode::Independent)
        }
        "permits" | "resize" if !capabilities.modes.permits => {
            (LockMode::Permits { count: 1, capacity: 2 }, &["rejected"], BatchMode::Independent)
        }
        "batch" if capabilities.max_atomic_batch <= 1 => {
            (LockMode::Exclusive, &["one", "other"], BatchMode::Atomic)
        }
        "kv" if store.kv().is_none() => return Some("the store has no key-value API".to_owned()),
        "wait_graph" if store.wait_graph().is_none() => {
            return Some("the store has no queue, so it cannot list waiters".to_owned());
        }
        _ => return None,
    };
    let mut fixture = Fixture::new(harness);
    let requests: Vec<AcquireRequest> =
        names.iter().map(|name| AcquireRequest { mode, ..fixture.request(name) }).collect();
    let result = fixture.try_acquire_many(ClientId::First, &requests, batch_mode);
    let error = result.expect_err("an unsupported request is rejected");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
    Some(error.message().to_owned())
}
