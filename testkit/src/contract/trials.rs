//! Turns the queue cases into tests.

use libtest_mimic::Completion;

use super::cases::ALL;
use super::{Case, ClientId, Fixture, StoreHarness};
use crate::suite::{Need, Outcome, Test, completion};
use crate::tier::Tier;

/// Returns one test per case, named `<store>::<topic>::<case>`.
///
/// `create` returns an empty store, or the reason why `server` is not available.
pub fn tests<H: StoreHarness>(
    tier: Tier,
    store: &str,
    server: &'static str,
    create: impl Fn() -> Result<H, String> + Clone + Send + 'static,
) -> Vec<Test> {
    let test = |case: &'static Case| {
        let create = create.clone();
        Test::new(tier, format!("{store}::{}", case.name_after(3)), move || match create() {
            Ok(mut harness) => run(&mut harness, case),
            Err(reason) => completion(server, Err(reason)),
        })
    };
    ALL.iter().copied().flatten().map(test).collect()
}

fn run(harness: &mut dyn StoreHarness, case: &Case) -> Outcome {
    let capabilities = harness.store(ClientId::First).capabilities();
    if let Some(reason) = Need::unmet(case.needs, capabilities, harness.offers()) {
        return Ok(Completion::ignored_with(reason));
    }
    (case.run)(&mut Fixture::new(harness));
    Ok(Completion::Completed)
}
