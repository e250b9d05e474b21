//! Runs each case of the shared suites on each deployment that meets its needs.

use std::collections::HashSet;

use libtest_mimic::Completion;

use super::target::Running;
use super::{ALL, Kind, Target, external};
use crate::server::Shared;
use crate::suite::{Case, Need, Outcome, Test, completion};
use crate::tier::Tier;

/// A case of a shared suite.
pub type MatrixCase = Case<&'static (dyn Fn(&Target<'_>) + Sync)>;

/// Decides the tier of a case on each deployment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// The deployment's tier, but [`Tier::Rest`] at the latest.
    Essential,
    /// The deployment's tier. The first case of each module counts as essential.
    Sampled,
    /// This tier on every deployment.
    Fixed(Tier),
}

/// Returns a test per case and deployment, named `<deployment>::<module>::<case>`.
///
/// If `LEASEHOLD_TEST_URL` is set, its store is the only deployment.
///
/// # Errors
/// If the tests cannot safely use that URL.
pub fn matrix(cases: &[(Scope, MatrixCase)]) -> Result<Vec<Test>, String> {
    let external = external::kind()?;
    let is_external = external.is_some();
    let mut tests = Vec::new();
    // Ordered by deployment, so that few servers run at a time.
    for kind in external.map_or(ALL.to_vec(), |kind| vec![kind]) {
        let start = move || Running::start(kind, is_external);
        let shared = Shared::new(kind.server, start);
        let mut modules = HashSet::new();
        for &(scope, case) in cases {
            let is_first = modules.insert(case.name.rsplit_once("::").map(|(module, _)| module));
            let tier = match scope {
                Scope::Sampled if !is_first => kind.tier,
                Scope::Essential | Scope::Sampled => kind.tier.min(Tier::Rest),
                Scope::Fixed(tier) => tier,
            };
            let servers = if case.needs.contains(&Need::Restart) && !is_external {
                Shared::new(kind.server, start)
            } else {
                shared.clone()
            };
            let name = format!("{}::{}", kind.name, case.name_after(1));
            tests.push(Test::new(tier, name, move || run(&kind, &servers, &case)));
        }
    }
    Ok(tests)
}

fn run(kind: &Kind, servers: &Shared<Running>, case: &MatrixCase) -> Outcome {
    let running = match servers.get() {
        Ok(running) => running,
        Err(reason) if kind.name == external::NAME => return Err(reason.into()),
        Err(reason) => return completion(kind.server, Err(reason)),
    };
    if let Some(reason) = running.unmet(case.needs) {
        return Ok(Completion::ignored_with(reason));
    }
    (case.run)(&running.target());
    Ok(Completion::Completed)
}
