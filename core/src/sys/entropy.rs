//! The operating system's randomness, for tokens.
//!
//! To ask the system for each token costs a client with many locks a tenth of its time, so a few are drawn at
//! once. The trap is two processes with one token, which would both hold one lock: a forked child must not
//! use what its parent drew, nor a copy of a machine that was saved and started twice what the other uses.
//! So what was drawn is of one process and one millisecond. A machine that is copied within that millisecond may
//! repeat up to nine tokens, as both copies go on with the attempts that are under way.

use std::cell::RefCell;
use std::time::Duration;

use super::fork::generation;
use super::{BootClock, BootTime, Clock, Rng};

const FRESH: Duration = Duration::from_millis(1);
/// Ten tokens of one client.
const DRAWN: usize = 128;

pub(crate) struct OsRandom;

impl Rng for OsRandom {
    fn fill(&self, bytes: &mut [u8]) {
        thread_local! {
            static DRAW: RefCell<Draw> = const { RefCell::new(Draw::NONE) };
        }
        let drawn = DRAW.try_with(|draw| {
            draw.borrow_mut().fill(bytes, BootClock.now(), generation());
        });
        // A thread that ends has none any more.
        if drawn.is_err() {
            request(bytes);
        }
    }
}

/// What one thread has drawn and not used.
struct Draw {
    bytes: [u8; DRAWN],
    used: usize,
    until: BootTime,
    generation: u64,
}

impl Draw {
    const NONE: Self =
        Self { bytes: [0; DRAWN], used: DRAWN, until: BootTime::from_nanos(0), generation: 0 };

    fn fill(&mut self, out: &mut [u8], now: BootTime, generation: u64) {
        if out.len() > DRAWN {
            return request(out);
        }
        let end = self.used + out.len();
        if end > DRAWN || now >= self.until || generation != self.generation {
            request(&mut self.bytes);
            *self = Self { used: 0, until: now + FRESH, generation, ..*self };
        }
        let drawn = &mut self.bytes[self.used..][..out.len()];
        out.copy_from_slice(drawn);
        drawn.fill(0);
        self.used += out.len();
    }
}

#[allow(clippy::disallowed_methods, reason = "the one place that asks for randomness")]
fn request(bytes: &mut [u8]) {
    getrandom::fill(bytes).expect("the operating system's random generator failed");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(draw: &mut Draw, now: u64, generation: u64) -> [u8; 16] {
        let mut attempt_id = [0; 16];
        draw.fill(&mut attempt_id, BootTime::from_nanos(now), generation);
        attempt_id
    }

    #[test]
    fn no_token_is_drawn_twice() {
        let mut draw = Draw::NONE;
        let attempt_ids: std::collections::HashSet<_> =
            (0..1000).map(|_| drawn(&mut draw, 5, 1)).collect();
        assert_eq!(attempt_ids.len(), 1000);
        assert!(!attempt_ids.contains(&[0; 16]));
        let mut long = [0; 1000];
        OsRandom.fill(&mut long);
        assert_ne!(long[..500], long[500..]);
    }

    /// Two that have the same before them: a parent and its child, or two copies of a machine.
    #[test]
    fn who_inherits_what_was_drawn_draws_anew() {
        let of_two = |now, generation| {
            let mut draw = Draw::NONE;
            drawn(&mut draw, 5, 1);
            let mut copy = Draw { ..draw };
            (drawn(&mut draw, 5, 1), drawn(&mut copy, now, generation))
        };
        let (one, same) = of_two(5, 1);
        assert_eq!(one, same, "else this shows nothing");
        let (parent, child) = of_two(5, 2);
        assert_ne!(parent, child);
        let (one, later) = of_two(5 + 1_000_000, 1);
        assert_ne!(one, later);
    }
}
