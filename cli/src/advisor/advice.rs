//! The advisor's output.

use std::fmt;

use serde::Serialize;

/// The result of [`advise`](super::advise). It displays as a TOML file: the recommendations and
/// conflicts as comments, and then the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Advice {
    /// The store: `sqlite`, `postgres`, `redis`, `etcd`, `kubernetes`, `s3` or `dynamodb`.
    pub(super) store: Recommendation,
    /// The lock type: `exclusive`, `rwlock` or `semaphore`.
    pub(super) lock_type: Recommendation,
    /// The ttl, such as `30s`.
    pub(super) ttl: Recommendation,
    /// The servers to run, and their settings.
    pub(super) deployment: Vec<Recommendation>,
    /// What to monitor.
    pub(super) monitoring: Vec<Recommendation>,
    /// How to secure the store.
    pub(super) security: Vec<Recommendation>,
    /// The requirements that cannot be met together.
    pub(super) conflicts: Vec<Conflict>,
    /// A manager configuration in TOML. Its host names and paths are placeholders.
    pub(super) config: String,
}

/// One choice, with its reason.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Recommendation {
    /// What to use or do.
    pub(super) choice: String,
    /// Why.
    pub(super) reason: String,
}

/// Requirements that contradict each other.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Conflict {
    /// The names of the fields in [`Requirements`](super::Requirements).
    pub(super) requirements: Vec<&'static str>,
    /// Why they conflict, and what the advice does about it.
    pub(super) explanation: String,
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use std::slice::from_ref;
        for Conflict { requirements, explanation } in &self.conflicts {
            writeln!(f, "# CONFLICT: {}\n#     {explanation}\n#", requirements.join(", "))?;
        }
        for (topic, recommendations) in [
            ("Store", from_ref(&self.store)),
            ("Lock type", from_ref(&self.lock_type)),
            ("TTL", from_ref(&self.ttl)),
            ("Deployment", &self.deployment[..]),
            ("Monitoring", &self.monitoring[..]),
            ("Security", &self.security[..]),
        ] {
            for Recommendation { choice, reason } in recommendations {
                writeln!(f, "# {topic}: {choice}\n#     {reason}")?;
            }
            writeln!(f, "#")?;
        }
        write!(f, "# Replace the host names and paths below with your own.\n\n{}", self.config)
    }
}
