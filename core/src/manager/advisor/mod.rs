//! Recommends a store and its settings for a set of requirements. It contacts no store.

mod advice;
mod conflicts;
mod plan;
mod recommendations;
mod requirements;

pub use advice::{Advice, Conflict, Recommendation};
pub use requirements::{
    Compliance, Consistency, Cost, Criticality, FailureTolerance, Geography, Requirements,
};

use crate::Result;

/// Recommends a store, lock type, ttl, deployment, monitoring and security set-up.
///
/// Requirements that contradict each other are not an error. The advice then keeps the consistency
/// and the failure tolerance where it can, and lists the [conflicts](Advice::conflicts).
///
/// ```
/// use leasehold::manager::Manager;
/// use leasehold::manager::advisor::{Consistency, Requirements, advise};
/// let advice = advise(&Requirements::default().consistency(Consistency::Strong))?;
/// assert_eq!(advice.store.choice, "etcd");
/// Manager::from_toml(&advice.config)?;
/// # Ok::<(), leasehold::Error>(())
/// ```
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if `concurrency`, `holders` or `latency` is zero.
pub fn advise(requirements: &Requirements) -> Result<Advice> {
    requirements.validate()?;
    let plan = plan::Plan::new(requirements);
    Ok(Advice {
        store: recommendations::store(&plan),
        lock_type: recommendations::lock_type(&plan),
        ttl: recommendations::ttl(&plan),
        deployment: recommendations::deployment(&plan),
        monitoring: recommendations::monitoring(&plan),
        security: recommendations::security(&plan),
        conflicts: conflicts::find(&plan),
        config: plan.config(),
    })
}
