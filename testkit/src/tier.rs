//! Divides the tests between `make test`, the remainder of `make test-all`, and `make soak`.

/// The command that runs a test. `LEASEHOLD_TIER` selects `basic` or `rest`, and both if it is unset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Tier {
    /// `make test`: the test needs nothing but memory, SQLite, one default Redis server, the CLI,
    /// Python and Node.
    Basic,
    /// The remainder of `make test-all`.
    Rest,
    /// Runs with [`Rest`](Self::Rest) if `LEASEHOLD_SOAK` is set.
    Soak,
}

impl Tier {
    /// Returns the first tier that has `server`, which is named as in `scripts/servers`.
    #[must_use]
    pub fn of_server(server: &str) -> Self {
        if server == "redis" { Self::Basic } else { Self::Rest }
    }

    /// Returns whether this run includes the tier.
    ///
    /// # Panics
    /// If `LEASEHOLD_TIER` is invalid, because the run would otherwise pass without any test.
    #[must_use]
    pub fn is_selected(self) -> bool {
        let selected = match std::env::var("LEASEHOLD_TIER").unwrap_or_default().as_str() {
            "" => true,
            "basic" => self == Self::Basic,
            "rest" => self != Self::Basic,
            other => panic!("LEASEHOLD_TIER is {other:?}: expected basic or rest"),
        };
        selected && (self != Self::Soak || crate::soak())
    }
}
