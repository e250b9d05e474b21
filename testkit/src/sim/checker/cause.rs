//! The request that caused a change in the server's data.

use crate::sim::net::{ParsedRequest, Phase};

pub(crate) struct Cause<'a> {
    pub(crate) phase: Phase,
    pub(crate) request: &'a ParsedRequest,
    /// Whether the server returned an error.
    pub(crate) is_rejected: bool,
}

impl Cause<'_> {
    /// Describes the cause of a change. Without a request, the cause is the passage of time.
    pub(super) fn label(cause: Option<&Self>) -> &'static str {
        cause.map_or("time", |cause| cause.phase.label())
    }

    pub(super) fn has_attempt(&self, attempt: &[u8]) -> bool {
        self.request.attempts.iter().any(|id| id == attempt)
    }

    pub(super) fn acquires(&self, attempt: &[u8]) -> bool {
        matches!(self.request.phase_of(attempt), Some(Phase::Acquire | Phase::Heartbeat))
    }

    pub(super) fn releases(&self, attempt: &[u8]) -> bool {
        matches!(self.request.phase_of(attempt), Some(Phase::Release | Phase::Tombstone))
    }
}
