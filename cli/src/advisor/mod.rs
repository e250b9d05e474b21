//! Recommends a store and its settings for a set of requirements. It contacts no store.

mod advice;
mod conflicts;
mod plan;
mod recommendations;
mod requirements;
#[cfg(test)]
mod tests;

use advice::{Advice, Conflict, Recommendation};
pub(crate) use requirements::Requirements;
use requirements::{
    Compliance, Consistency, Cost, Criticality, Existing, FailureTolerance, Geography,
};

/// Recommends a store, lock type, ttl, deployment, monitoring and security set-up.
///
/// Requirements that contradict each other are not an error. The advice then keeps the consistency
/// and the failure tolerance where it can, and lists the conflicts.
pub(crate) fn advise(requirements: &Requirements) -> Advice {
    let plan = plan::Plan::new(requirements);
    Advice {
        store: recommendations::store(&plan),
        lock_type: recommendations::lock_type(&plan),
        ttl: recommendations::ttl(&plan),
        deployment: recommendations::deployment(&plan),
        monitoring: recommendations::monitoring(&plan),
        security: recommendations::security(&plan),
        conflicts: conflicts::find(&plan),
        config: plan.config(),
    }
}
