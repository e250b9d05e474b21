//! What holders believe, held against what the server says and what the clocks allow (O1, O6).

use leasehold::store::LockMode;
use leasehold::{LostReason, ReleaseStatus};

use super::bench::Judge;
use super::ops::{Ending, Handle, Op};
use crate::sim::mix::{Family, How};
use crate::sim::net::Meant;

/// Later than this after its deadline a loss is told late.
const PROMPT: u64 = 2_000_000;
/// A hand-off may be believed for this long without a confirmation.
const CLAIM: u64 = 1_500_000_000;

impl Judge {
    /// Looks at the leases of all machines.
    pub(crate) fn look_all(&self) {
        let machines = self.state().disturbed.len();
        (0..machines).for_each(|machine| self.look(machine));
        let held = |id: &usize| self.state().ops[*id].held;
        let active: Vec<usize> = self.state().active.iter().copied().collect();
        let mut met = vec![false; self.places.len()];
        for op in active.into_iter().filter(held) {
            let lock = self.state().ops[op].ask.lock;
            if !std::mem::replace(&mut met[lock], true) {
                self.meet(op);
            }
        }
    }

    /// Looks at the leases of one machine.
    pub(crate) fn look(&self, machine: usize) {
        let leases: Vec<(usize, Handle)> = {
            let state = self.state();
            let held = state
                .running()
                .filter(|(_, op)| op.held && op.life.machine == machine && op.lost.is_none());
            held.map(|(id, op)| (id, op.handle.clone())).collect()
        };
        for (op, handle) in leases {
            self.look_at(op, &handle, machine);
        }
    }

    fn look_at(&self, op: usize, handle: &Handle, machine: usize) {
        let local = self.kernel.boot(machine).as_nanos();
        let (owned, excused) = {
            let state = self.state();
            let entry = &state.ops[op];
            let owned =
                entry.token().and_then(|token| state.locks[entry.ask.lock].owners.get(token));
            (owned.map(|owned| owned.how), entry.excused)
        };
        let seen = handle.look(|lease| (lease.remaining(), lease.mode(), lease.fencing_token()));
        let Some((remaining, kind, fence)) = seen else { return };
        if remaining.is_zero() {
            return self.untold(op, machine);
        }
        self.steady(op, fence);
        if owned.is_none() && !excused {
            self.accuse(format!("O1: op{op} believes in a lease that the server has ended"));
        }
        if kind == LockMode::Exclusive && owned.is_some_and(|how| how != How::Alone) && !excused {
            self.accuse(format!("O1: op{op} believes that it is alone, the server does not"));
        }
        let until = local + u64::try_from(remaining.as_nanos()).unwrap_or(u64::MAX / 2);
        if let Some(text) = self.check_deadline(op, until, machine) {
            self.accuse(text);
        }
    }

    /// O6: the lease of `op` is over, and its holder has not heard of it. A look tells nobody: the watchdog has
    /// to, and has had its turn soon after the first look that found this, or after the machine stood still.
    fn untold(&self, op: usize, machine: usize) {
        let now = self.kernel.now();
        let late = {
            let mut state = self.state();
            let paused = state.paused[machine];
            let since = *state.ops[op].over_since.get_or_insert(now);
            now.saturating_sub(since.max(paused))
        };
        if late > PROMPT {
            let late = late / 1000;
            self.accuse(format!("O6: nobody was told of the loss of op{op}, for {late} µs by now"));
        }
    }

    /// O2: a lease has the fence that it was given, also when it is over.
    pub(crate) fn steady(&self, op: usize, fence: u64) {
        let given = self.state().ops[op].fence;
        if fence != given {
            self.accuse(format!("O2: op{op} was given fence {given} and has {fence} now"));
        }
    }

    /// O1: who believes in the lock of `op` at this instant, each by its own clock: one writer or
    /// only readers, and no more permits than there are.
    pub(super) fn meet(&self, op: usize) {
        let (lock, all): (_, Vec<_>) = {
            let state = self.state();
            let lock = state.ops[op].ask.lock;
            let held = state.running().filter(|(_, op)| {
                op.held && op.ask.lock == lock && op.lost.is_none() && !op.excused
            });
            (
                lock,
                held.map(|(id, op)| (id, op.handle.clone(), op.life.machine, op.deadline))
                    .collect(),
            )
        };
        let (mut tokens, mut alone, mut reads, mut permits) = (Vec::new(), 0, 0, 0);
        for (id, handle, machine, deadline) in all {
            let local = self.kernel.boot(machine).as_nanos();
            if deadline.is_none_or(|at| local >= at) {
                continue;
            }
            let Some(kind) = handle.look(|lease| lease.is_held().then(|| lease.mode())).flatten()
            else {
                continue;
            };
            // Two leases of one owner are one tenure.
            let token = self.state().ops[id].token().cloned();
            if tokens.contains(&token) {
                continue;
            }
            tokens.push(token);
            match kind {
                LockMode::Shared => reads += 1,
                LockMode::Permits { count, .. } => permits += count,
                _ => alone += 1,
            }
        }
        let fits = match self.places[lock].family {
            Family::Permits(capacity) => permits <= capacity && alone + reads == 0,
            _ => permits == 0 && alone <= 1 && (alone == 0 || reads == 0),
        };
        if !fits {
            let name = &self.places[lock].name;
            self.accuse(format!(
                "O1: of {name}, {alone} believe that they are alone, {reads} that they read, and in {permits} permits"
            ));
        }
    }

    /// A deadline counts from when the request was sent, and is over before the store's clock has
    /// counted what the holder was told.
    fn check_deadline(&self, op: usize, until: u64, machine: usize) -> Option<String> {
        let mut state = self.state();
        let entry = &mut state.ops[op];
        entry.deadline = Some(until);
        let span = entry.ask.ttl.max(CLAIM);
        let token = entry.token()?.clone();
        let excused = entry.excused;
        let sent = state.sent.get(&token).copied()?;
        if until > sent + span {
            return Some(format!(
                "O6: op{op} believes for {} ms after its last request was sent, its ttl is {} ms",
                (until - sent) / 1_000_000,
                span / 1_000_000
            ));
        }
        let executed = state.executed.get(&token).copied()?;
        drop(state);
        let ends = self.kernel.clock(machine).when(i128::from(until));
        // What the server's clock counts from the execution to the end of the belief.
        let counted = self.server_counts(ends.saturating_sub(executed));
        (counted > span && !excused).then(|| {
            format!("O6: op{op} believes {} ns longer than the server counts", counted - span)
        })
    }

    /// A proxy sends the request of `meant` once more.
    pub(crate) fn sent_twice(&self, meant: &Meant) {
        let mut state = self.state();
        for token in &meant.tokens {
            if let Some(op) = state.tokens.get(token).copied() {
                state.ops[op].resent = true;
            }
        }
    }

    /// O6: a release says `lost` where the tenure was over before, not where it was what ended it.
    pub(crate) fn released(&self, op: usize, found: ReleaseStatus) {
        let Op { given_back, resent, ended, .. } = self.state().ops[op];
        let believed = ended.is_some_and(|(_, how)| how == Ending::Tidy);
        if matches!(found, ReleaseStatus::Lost(_)) && believed && given_back.is_some() && !resent {
            self.accuse(format!(
                "O6: op{op} gave its lease back and is told that it was {found:?}"
            ));
        }
    }

    fn server_counts(&self, span: u64) -> u64 {
        let ppb = i128::from(self.server_ppb());
        let counted = i128::from(span) * (1_000_000_000 + ppb) / 1_000_000_000;
        u64::try_from(counted).unwrap_or(u64::MAX)
    }

    /// The holder is told that its lease is lost.
    pub(super) fn hear_loss(&self, op: usize, reason: LostReason) {
        let now = self.kernel.now();
        let life = self.state().ops[op].life;
        if !self.kernel.lives(life) {
            return;
        }
        let machine = life.machine;
        let (clock, local) = (self.kernel.clock(machine), self.kernel.boot(machine).as_nanos());
        let mut broken = None;
        {
            let mut state = self.state();
            let (disturbed, paused) = (state.disturbed[machine], state.paused[machine]);
            let entry = &mut state.ops[op];
            entry.lost = Some((now, reason));
            entry.held &= !entry.leaked;
            let (deadline, token) = (entry.deadline, entry.token().cloned());
            let Op { excused, ask, term, held_since: since, .. } = *entry;
            if let Some(deadline) = deadline {
                let due = clock.when(i128::from(deadline)).max(paused);
                if now > due + PROMPT {
                    broken = Some(format!(
                        "O6: the holder was told of the loss of op{op} only {} µs after its deadline",
                        (now - due) / 1000
                    ));
                }
            }
            let owners = &state.locks[ask.lock].owners;
            let owned = token.is_some_and(|token| owners.contains_key(&token));
            let early = deadline.is_some_and(|deadline| local < deadline);
            if early
                && owned
                && !excused
                && reason != LostReason::MaxHold
                && reason != LostReason::Shutdown
            {
                broken =
                    Some(format!("O6: op{op} is told {reason} while the server says it holds"));
            }
            // Who is told by a push has a third of a second for its first renewal, or a little more.
            let fresh = ask.queues && now < since + CLAIM && CLAIM / 3 < 10 * self.latency;
            let quiet = disturbed + 10_000_000_000 < since && term > 40 * self.latency && !fresh;
            if quiet && ask.kept && !excused && reason != LostReason::Shutdown {
                broken =
                    Some(format!("O5: op{op} was not kept ({reason}) though nothing was wrong"));
            }
        }
        self.note(|| format!("m{machine} op{op} is lost: {reason}"));
        if let Some(text) = broken {
            self.accuse(text);
        }
    }
}
