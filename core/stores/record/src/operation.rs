//! The operations on a lock's record. The engine's rules decide them, on a table that has no waiters.

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::memory::MemoryLockTable;
use leasehold_engine::raw::queue::AcquireResponse;
use leasehold_engine::raw::queue::rules::{self, LockTable, TombstoneReason, Transaction};
use leasehold_engine::raw::{
    AcquireRequest, AttemptId, BootTime, CurrentHolder, Grant, LeaseRef, ReleaseResponse,
    RenewResponse, ResizeRequest, ResizeResponse, TransferRequest, TryAcquire, lease_deadline,
};
use leasehold_engine::{
    ClientInfo, Error, ForceReleaseOptions, ForceReleaseResult, HolderInfo, LostReason, Name,
    Result,
};

use crate::commit::{Action, Draft, Earlier, Records};
use crate::{ForeignHolder, Key, Traffic, table};

/// A request for one lock, with what it must remember if its commit is repeated.
pub(crate) enum Operation {
    Acquire(AcquireRequest),
    Renew(LeaseRef),
    Release { attempt: AttemptId, was_held: bool },
    Transfer(TransferRequest),
    ForceRelease { options: ForceReleaseOptions, ended: Option<(AttemptId, ForceReleaseResult)> },
    Resize(ResizeRequest),
}

impl Operation {
    /// Returns the lease that it grants or renews if it succeeds.
    fn lease(&self) -> Option<LeaseRef> {
        match self {
            Self::Acquire(request) => Some(LeaseRef::of(request)),
            Self::Renew(lease) => Some(lease.clone()),
            Self::Transfer(request) => Some(request.to.clone()),
            Self::Release { .. } | Self::ForceRelease { .. } | Self::Resize(_) => None,
        }
    }
}

/// The response to the [`Operation`] of the same name.
pub(crate) enum Outcome {
    Acquire(TryAcquire),
    Renew(RenewResponse),
    Release(ReleaseResponse),
    Transfer(Option<Grant>),
    ForceRelease(Result<ForceReleaseResult>),
    Resize(ResizeResponse),
}

impl Records {
    /// Runs operations on lock `name` in order, with one write for all.
    pub(crate) async fn run(
        &self,
        name: &Name,
        traffic: Traffic,
        mut operations: Vec<Operation>,
    ) -> Result<Vec<Outcome>> {
        // The others most likely find another client's write, and a read is cheaper than a conflict.
        let is_by_holder = |operation: &Operation| {
            matches!(
                operation,
                Operation::Renew(_) | Operation::Release { .. } | Operation::Transfer(_)
            )
        };
        let last_written = self.local.last_written(&self.env, name);
        let assumed = last_written.filter(|_| operations.iter().all(is_by_holder));
        let waiter = |operation: &Operation| match operation {
            Operation::Acquire(request) => Some(request.attempt_id),
            _ => None,
        };
        let waiters: Vec<_> = operations.iter().filter_map(waiter).collect();
        let change = |draft: &mut Draft| {
            self.local.observe_leases(&self.env, name, draft, &waiters);
            let mut locks = table::load(&draft.record, name, draft.at.now)?;
            let mut lock = Lock { records: self, name, draft, table: locks.rows(name) };
            let outcomes = operations.iter_mut().map(|operation| lock.apply(operation));
            let outcomes = outcomes.collect::<Result<Vec<_>>>()?;
            table::save(&mut locks, &mut draft.record, name, draft.at.now)?;
            for lease in operations.iter().filter_map(Operation::lease) {
                draft.record.count_renewal(&lease);
            }
            Ok(outcomes)
        };
        self.commit(&Key::lock(name), traffic, assumed, change).await
    }
}

/// One round of a commit on a lock.
struct Lock<'a> {
    records: &'a Records,
    name: &'a Name,
    draft: &'a mut Draft,
    table: MemoryLockTable<'a>,
}

impl Lock<'_> {
    fn apply(&mut self, operation: &mut Operation) -> Result<Outcome> {
        Ok(match operation {
            Operation::Acquire(request) => Outcome::Acquire(self.acquire(request)?),
            Operation::Renew(lease) => Outcome::Renew(self.renew(lease)?),
            Operation::Release { attempt, was_held } => {
                Outcome::Release(self.release(attempt, was_held)?)
            }
            Operation::Transfer(request) => Outcome::Transfer(self.transfer(request)?),
            Operation::ForceRelease { options, ended } => {
                Outcome::ForceRelease(self.force_release(options, ended))
            }
            Operation::Resize(request) => Outcome::Resize(self.resize(request)?),
        })
    }

    fn acquire(&mut self, request: &AcquireRequest) -> Result<TryAcquire> {
        // An earlier write of this attempt was not acknowledged, so its lease and token were never used.
        if self.table.lease(&request.attempt_id)?.is_some() {
            self.table.remove_lease(&request.attempt_id)?;
            self.draft.require(Action::Write);
        }
        if let Some(holder) = self.live_foreign_holder(request.lock_delay) {
            return Ok(TryAcquire::Busy(Some(holder)));
        }
        let lock_delay = request.lock_delay + self.draft.margin;
        let extended = AcquireRequest { lock_delay, ..request.clone() };
        let at = self.draft.at;
        // `acquire` alone would queue a request that waits.
        let response = match rules::check_grantable(&mut self.table, &extended, at, &mut vec![])? {
            Some(rejection) => rejection,
            None => rules::acquire(&mut self.table, &extended, 0, at, &mut vec![])?,
        };
        Ok(match response {
            AcquireResponse::Granted { fencing_token, .. } => {
                self.draft.record.foreign = None;
                TryAcquire::Granted(self.grant(fencing_token, request.ttl))
            }
            AcquireResponse::Busy { holder } => TryAcquire::Busy(holder),
            AcquireResponse::ModeConflict { current } => {
                TryAcquire::Rejected(request.mode_conflict(current))
            }
            // Only a force release of an unacknowledged lease leaves a tombstone.
            _ => TryAcquire::Rejected(request.cancelled()),
        })
    }

    fn grant(&mut self, fencing_token: u64, ttl: Duration) -> Grant {
        self.draft.require(Action::Grant);
        let now = self.draft.local_time;
        Grant::new(Some(fencing_token), now, lease_deadline(now, ttl))
    }

    /// Returns another library's holder, unless it has missed its renewals. Its times are from its own
    /// clock, so only this client's observation can show that.
    fn live_foreign_holder(&self, lock_delay: Duration) -> Option<CurrentHolder> {
        let holder = self.draft.record.foreign.as_ref()?;
        let Records { env, local, .. } = self.records;
        let seen_since = local.observe_foreign(env, self.name, holder, self.draft.clock.received);
        let expiry: BootTime = seen_since + holder.duration + lock_delay;
        (self.draft.clock.sent < expiry).then(|| CurrentHolder {
            expires_in: Some(expiry.since(self.draft.local_time)),
            client_info: Some(foreign_client(holder)),
        })
    }

    fn renew(&mut self, lease: &LeaseRef) -> Result<RenewResponse> {
        if self.draft.record.is_overruled {
            let has_successor = self.draft.record.foreign.is_some();
            let reason = if has_successor { LostReason::Superseded } else { LostReason::Revoked };
            return Ok(RenewResponse::Lost(reason));
        }
        let extended =
            LeaseRef { lock_delay: lease.lock_delay + self.draft.margin, ..lease.clone() };
        Ok(match rules::renew(&mut self.table, &extended, self.draft.at)? {
            RenewResponse::Renewed { .. } => {
                self.draft.require(Action::Write);
                RenewResponse::Renewed { granted_ttl: lease.ttl + lease.lock_delay }
            }
            lost => lost,
        })
    }

    fn release(&mut self, attempt: &AttemptId, was_held: &mut bool) -> Result<ReleaseResponse> {
        // A new version fails the attempt's writes that are still in flight, even for an expired lease.
        let is_in_doubt = self.records.local.is_in_doubt(self.name, self.draft.version.as_ref());
        if is_in_doubt || self.table.lease(attempt)?.is_some() {
            self.draft.require(Action::Write);
        }
        let response = rules::release(&mut self.table, attempt, None, self.draft.at, &mut vec![])?;
        let is_held = response == ReleaseResponse::Released && !self.draft.record.is_overruled;
        *was_held = is_held || (*was_held && self.draft.earlier != Earlier::NotApplied);
        Ok(if *was_held { ReleaseResponse::Released } else { ReleaseResponse::NotHeld })
    }

    fn transfer(&mut self, request: &TransferRequest) -> Result<Option<Grant>> {
        if self.draft.record.is_overruled {
            return Ok(None);
        }
        let mut extended = request.clone();
        extended.to.lock_delay += self.draft.margin;
        let token = rules::transfer(&mut self.table, &extended, self.draft.at, &mut vec![])?;
        Ok(token.map(|token| self.grant(token, request.to.ttl)))
    }

    fn force_release(
        &mut self,
        options: &ForceReleaseOptions,
        ended: &mut Option<(AttemptId, ForceReleaseResult)>,
    ) -> Result<ForceReleaseResult> {
        let now = self.draft.at.now;
        // If an earlier round has taken effect, this one must not end the next holder's lease.
        if let Some((attempt, result)) = ended
            && self.table.tombstone(attempt, now)? == Some(TombstoneReason::Revoked)
        {
            return Ok(result.clone());
        }
        let foreign = self.force_release_foreign(options)?;
        let result = rules::force_release(&mut self.table, options, self.draft.at, &mut vec![])?;
        let attempts = self.draft.record.leases.iter();
        let revoked = attempts.filter_map(|lease| AttemptId::from_hex(&lease.attempt)).find(|id| {
            self.table.tombstone(id, now).is_ok_and(|it| it == Some(TombstoneReason::Revoked))
        });
        if result != ForceReleaseResult::NotHeld {
            self.draft.require(Action::Write);
            *ended = revoked.map(|attempt| (attempt, result.clone()));
        }
        Ok(foreign.unwrap_or(result))
    }

    /// Returns `None` if there is no such holder to release.
    fn force_release_foreign(
        &mut self,
        options: &ForceReleaseOptions,
    ) -> Result<Option<ForceReleaseResult>> {
        if self.draft.record.foreign.is_some() && !options.foreign {
            return Err(Error::invalid_input(format!(
                "lock {} is held by another library: set the option `foreign` to release it",
                self.name
            )));
        }
        let holder = self.draft.record.foreign.take_if(|_| options.fencing_token.is_none());
        let Some(holder) = holder else { return Ok(None) };
        self.draft.require(Action::Write);
        Ok(Some(ForceReleaseResult::released(None, foreign_client(&holder))))
    }

    fn resize(&mut self, request: &ResizeRequest) -> Result<ResizeResponse> {
        let response = rules::resize(&mut self.table, request, self.draft.at, &mut vec![])?;
        if matches!(response, ResizeResponse::Changed { .. }) {
            self.draft.require(Action::Write);
        }
        Ok(response)
    }
}

pub(crate) fn describe_foreign(holder: &ForeignHolder) -> HolderInfo {
    HolderInfo::foreign(Some(holder.duration), &format!("held by {}", holder.identity))
}

fn foreign_client(holder: &ForeignHolder) -> Arc<ClientInfo> {
    describe_foreign(holder).client_info
}
