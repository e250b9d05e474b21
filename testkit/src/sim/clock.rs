//! Clocks that drift from the simulator's global time.

const BILLION: i128 = 1_000_000_000;

/// A clock with a constant offset and drift.
#[derive(Clone, Copy, Debug)]
pub(super) struct DriftingClock {
    /// The reading at global time zero, in nanoseconds.
    pub start: i128,
    /// The drift in parts per billion. The clock is slow if it is negative.
    pub ppb: i64,
}

impl DriftingClock {
    /// Returns the reading at global time `at`.
    pub(super) fn reading_at(&self, at: u64) -> i128 {
        self.start + (i128::from(at) * (BILLION + i128::from(self.ppb))).div_euclid(BILLION)
    }

    /// Returns the earliest global time at which the clock shows at least `reading`.
    pub(super) fn time_of(&self, reading: i128) -> u64 {
        let elapsed = (reading - self.start).max(0);
        let rate = BILLION + i128::from(self.ppb);
        let at = (elapsed * BILLION).div_euclid(rate);
        let mut at = u64::try_from(at).unwrap_or(u64::MAX / 2);
        while self.reading_at(at) < reading && at < u64::MAX / 2 {
            at += 1;
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_of_returns_earliest_time() {
        for ppb in [-1_000_000, -37, 0, 41, 500_000, 1_000_000] {
            let clock = DriftingClock { start: 1_000_000_000_007, ppb };
            for reading in [1, 999, 1_000_000_007, 86_400_000_000_000].map(|x| clock.start + x) {
                let at = clock.time_of(reading);
                assert!(clock.reading_at(at) >= reading);
                assert!(at == 0 || clock.reading_at(at - 1) < reading, "{ppb} {reading}");
            }
        }
    }
}
