//! Divides a client's `max_connections` among their uses.

pub(super) const DEFAULT_MAX_CONNECTIONS: usize = 12;
/// Renewals need a connection of their own.
pub(super) const MIN_CONNECTIONS: usize = 2;
/// No connections are set aside for stalled requests unless this many remain for the others.
const AMPLE_REQUESTS: usize = 4;

/// The most connections for each use. They are opened on demand.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ConnectionBudget {
    pub(super) requests: usize,
    pub(super) renewals: usize,
    /// Connections that have left their pool, because their request has timed out.
    pub(super) stalled: usize,
    /// Whether one is left for PostgreSQL's `LISTEN`.
    pub(super) listener: bool,
}

impl ConnectionBudget {
    pub(super) fn of(total: usize) -> Self {
        let renewals = (total / 4).max(1);
        let listener = total >= 4;
        let others = total - renewals - usize::from(listener);
        let stalled = others.saturating_sub(AMPLE_REQUESTS).min(total / 3);
        Self { requests: others - stalled, renewals, stalled, listener }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_budget_serves_requests_and_renewals_within_its_total() {
        for total in MIN_CONNECTIONS..=1000 {
            let ConnectionBudget { requests, renewals, stalled, listener } =
                ConnectionBudget::of(total);
            assert_eq!(requests + renewals + stalled + usize::from(listener), total);
            assert!(requests > 0 && renewals > 0, "{total}");
        }
        let documented = ConnectionBudget { requests: 4, renewals: 3, stalled: 4, listener: true };
        assert_eq!(ConnectionBudget::of(DEFAULT_MAX_CONNECTIONS), documented);
    }
}
