//! What an attempt reads of its lock, and what follows from that.
//!
//! If every waiter read the whole queue, a grant would cost O(n) bytes. An attempt therefore reads a *page*
//! of its youngest predecessors, which is large enough to show whether it must wait. Only if the page
//! cannot tell, as with nested names or a conflicting mode, does it read all keys.

use etcd_client::{GetOptions, GetResponse, SortOrder, SortTarget, TxnOp};
use leasehold_engine::raw::AcquireRequest;
use leasehold_engine::raw::session::{blocker, holder_count};
use leasehold_engine::{LockMode, Result};

use super::attempts::Attempt;
use super::keys::{Contender, KeyLayout, READER};

/// A waiter for permits watches at most this many keys, or else the whole lock.
const MAX_WATCHED: usize = 64;

/// How much of a lock is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Page,
    All,
}

/// One attempt's view of its lock.
pub(super) struct Position {
    pub(super) attempt: Attempt,
    /// Some of the contenders that are older than the attempt, oldest first. If it has no key, all are.
    pub(super) predecessors: Vec<Contender>,
    /// The create revision of the attempt's key, if that exists.
    pub(super) own_revision: Option<i64>,
    pub(super) scope: Scope,
    /// Whether no predecessor is missing that could block the attempt.
    is_complete: bool,
    /// The number of keys under the lock's prefix.
    pub(super) key_count: usize,
    /// The store's revision at the time of the read.
    pub(super) revision: i64,
}

impl KeyLayout {
    /// Returns the reads from which [`position`](Self::position) is made.
    pub(super) fn read_position(
        &self,
        request: &AcquireRequest,
        attempt: &Attempt,
        scope: Scope,
    ) -> Vec<TxnOp> {
        if scope == Scope::All {
            return vec![self.read_lock(&request.name, attempt.create_revision)];
        }
        let lock = self.lock(&request.name);
        let youngest = |start: &str, end: &str| {
            let options = GetOptions::new()
                .with_range(end)
                .with_max_create_revision(attempt.create_revision.unwrap_or(0))
                .with_sort(SortTarget::Create, SortOrder::Descend)
                .with_limit(page_len(request.mode) as i64);
            TxnOp::get(start, Some(options))
        };
        let end = successor(&lock);
        let mut reads = vec![TxnOp::get(&*attempt.key, Some(GetOptions::new().with_keys_only()))];
        if request.mode == LockMode::Shared {
            let readers = format!("{lock}{READER}");
            let count = GetOptions::new().with_prefix().with_count_only();
            reads.push(youngest(&lock, &readers));
            reads.push(youngest(&successor(&readers), &end));
            reads.push(TxnOp::get(readers, Some(count)));
        } else {
            reads.push(youngest(&lock, &end));
        }
        reads
    }

    /// Parses the responses to [`read_position`](Self::read_position).
    pub(super) fn position(
        &self,
        request: &AcquireRequest,
        attempt: Attempt,
        (scope, revision): (Scope, i64),
        responses: &[GetResponse],
    ) -> Position {
        let mut keys: Vec<_> = responses.iter().flat_map(GetResponse::kvs).cloned().collect();
        keys.sort_by(|one, other| one.key().cmp(other.key()));
        let mut predecessors = self.contenders(&request.name, &keys).0;
        let index = predecessors.iter().position(|it| it.key == attempt.key.as_bytes());
        let own_revision = index.map(|index| predecessors[index].create_revision);
        predecessors.truncate(index.unwrap_or(usize::MAX));
        let ranges = &responses[usize::from(scope == Scope::Page).min(responses.len())..];
        Position {
            attempt,
            predecessors,
            own_revision,
            scope,
            is_complete: !ranges.iter().any(GetResponse::more),
            key_count: ranges.iter().map(|range| range.count() as usize).sum(),
            revision,
        }
    }
}

/// Returns the first key after all that start with `prefix`, whose last character is ASCII.
fn successor(prefix: &str) -> String {
    let (start, last) = prefix.split_at(prefix.len() - 1);
    format!("{start}{}", char::from(last.as_bytes()[0] + 1))
}

impl Position {
    /// Returns whether the attempt holds the lock or, if it has no key yet, would hold it. Returns `None`
    /// if only a larger read can tell.
    ///
    /// # Errors
    /// If the attempt's key was deleted, or the lock is in use in an incompatible mode.
    pub(super) fn fits(&self, request: &AcquireRequest) -> Result<Option<bool>> {
        if self.own_revision != self.attempt.create_revision {
            return Err(request.cancelled());
        }
        let conflicts =
            |it: &&Contender| it.record.is_some() && !it.mode.is_compatible(request.mode);
        match self.scope {
            Scope::All if let Some(first) = self.predecessors.first().filter(conflicts) => {
                return Err(request.mode_conflict(first.mode));
            }
            // That request may be the one that is rejected.
            Scope::Page if self.predecessors.iter().any(|it| conflicts(&it)) => return Ok(None),
            _ => {}
        }
        if blocks(&self.predecessors, request.mode) {
            return Ok(Some(false));
        }
        Ok(self.is_complete.then_some(true))
    }

    /// Returns predecessors of which one must change before a blocked attempt can hold the lock. Returns
    /// none if it should watch all releases instead.
    pub(super) fn blockers(&self, mode: LockMode) -> &[Contender] {
        let modes: Vec<_> = self.predecessors.iter().map(|it| it.mode).collect();
        if let Some(index) = blocker(&modes, mode) {
            return &self.predecessors[index..=index];
        }
        // Near the holders, most releases concern it.
        if self.is_complete && self.predecessors.len() <= page_len(mode) {
            return &[];
        }
        let youngest = (1..=MAX_WATCHED).map_while(|len| self.predecessors.len().checked_sub(len));
        let mut youngest = youngest.map(|start| &self.predecessors[start..]);
        youngest.find(|contenders| blocks(contenders, mode)).unwrap_or_default()
    }

    /// Returns the number of waiters before the attempt. It needs [`Scope::All`].
    pub(super) fn waiters_ahead(&self) -> usize {
        self.predecessors.len() - holder_count(self.predecessors.iter().map(|it| it.mode))
    }
}

/// Returns whether `predecessors` keep a contender from holding the lock. More of them would too.
fn blocks(predecessors: &[Contender], mode: LockMode) -> bool {
    holder_count(predecessors.iter().map(|it| it.mode).chain([mode])) <= predecessors.len()
}

/// Returns how many keys a page has, including the attempt's own.
fn page_len(mode: LockMode) -> usize {
    // A waiter for permits that is near the holders can follow the queue without another read. For a
    // reader, the youngest key of a writer may have been downgraded.
    2 + 2 * mode.capacity().unwrap_or(0) as usize
}
