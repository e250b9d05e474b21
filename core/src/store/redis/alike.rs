//! Several locks in one step, where it is simplest: taken all or none and asked for alike, prolonged as they
//! were, or given back where nobody waits.
//!
//! The scripts for any locks read nine words for each, or six to give it back, and reading them costs the
//! server as much as the step, and writing them the client. These read three, say where it is not as simple,
//! and have changed nothing there: the others decide. The trap is a lock that is named twice, which those take
//! one after the other.

use std::collections::HashSet;
use std::sync::Arc;

use super::digits::Digits;
use super::keys::Second;
use super::resp::Value;
use super::script::Call;
use super::store::RedisStore;
use super::words::{KEEP, hex_bytes, kept_ms, millis, odd, profile_text};
use crate::store::{AcquireRequest, AcquireResponse, LeaseRef, LockMode, ReleaseResponse};
use crate::{Name, Result};

impl RedisStore {
    /// Takes all of `asks`; none where the script for any asks is to decide.
    pub(super) async fn acquire_alike(
        &self,
        asks: &[AcquireRequest],
    ) -> Result<Option<Vec<AcquireResponse>>> {
        let (Some(script), [first, rest @ ..]) = (&self.scripts.acquire_all, asks) else {
            return Ok(None);
        };
        let alike = |ask: &AcquireRequest| {
            let of_profile = Arc::ptr_eq(&ask.client_info, &first.client_info);
            ask.mode == LockMode::Exclusive
                && ask.owner.is_none()
                && (ask.ttl, ask.lock_delay) == (first.ttl, first.lock_delay)
                && (of_profile || ask.client_info == first.client_info)
        };
        if rest.is_empty() || !asks.iter().all(alike) || !differ(asks.iter().map(|ask| &ask.name)) {
            return Ok(None);
        }
        let span = kept_ms(first.ttl, first.lock_delay);
        let mut call = self.about_two(asks.iter().map(|ask| &ask.name), asks.len(), Second::State);
        let mut digits = Digits::default();
        call.number(span - 1).number(span.saturating_add(KEEP)).text(digits.padded(span - 1, 13));
        let (lock_delay, client_info) = (digits.of(millis(first.lock_delay)), profile_text(first));
        call.joined(&[b" ", lock_delay, b" 0 ", client_info.as_bytes()]);
        for ask in asks {
            call.text(&hex_bytes(&ask.attempt_id));
        }
        let value = self.call(&self.requests, script, &call, &mut false).await?;
        if value == Value::Nil {
            return Ok(None);
        }
        let fencing_token = value.text().and_then(|it| std::str::from_utf8(it).ok()?.parse().ok());
        let Some(fencing_token) = fencing_token else { return Err(odd("the script", &value)) };
        let granted = |ask: &AcquireRequest| AcquireResponse::Granted {
            fencing_token,
            granted_ttl: ask.ttl + ask.lock_delay,
        };
        Ok(Some(asks.iter().map(granted).collect()))
    }

    /// Prolongs those of `holds` that are held alone on the terms of the first, and nothing else has to be
    /// said of. Answers the places of the others, for which the script for any holds is to decide.
    pub(super) async fn renew_alike(&self, holds: &[LeaseRef]) -> Result<Vec<usize>> {
        let all = 0..holds.len();
        let (Some(script), [first, _, ..]) = (&self.scripts.renew_all, holds) else {
            return Ok(all.collect());
        };
        let alike = |at: &usize| {
            let hold = &holds[*at];
            hold.mode == LockMode::Exclusive
                && (hold.ttl, hold.lock_delay) == (first.ttl, first.lock_delay)
        };
        let (alike, mut others): (Vec<_>, Vec<_>) = all.partition(alike);
        if alike.is_empty() {
            return Ok(others);
        }
        let names = alike.iter().map(|at| &holds[*at].name);
        let mut call = self.about_two(names, alike.len(), Second::State);
        call.number(millis(first.ttl + first.lock_delay)).number(millis(first.lock_delay));
        for at in &alike {
            call.text(&hex_bytes(&holds[*at].attempt_id));
        }
        let value = self.call(&self.renewals, script, &call, &mut true).await?;
        let place =
            |value: &Value| alike.get(usize::try_from(value.int()?).ok()?.checked_sub(1)?).copied();
        let left: Option<Vec<usize>> =
            value.list().and_then(|places| places.iter().map(place).collect());
        others.extend(left.ok_or_else(|| odd("the script", &value))?);
        Ok(others)
    }

    /// Gives all of `holds` back; none where the script for any holds is to decide.
    pub(super) async fn release_alike(
        &self,
        holds: &[LeaseRef],
        again: &mut bool,
    ) -> Result<Option<Vec<ReleaseResponse>>> {
        let Some(script) = self.scripts.release_all.as_ref().filter(|_| holds.len() > 1) else {
            return Ok(None);
        };
        if holds.iter().any(|hold| hold.mode != LockMode::Exclusive)
            || !differ(holds.iter().map(|hold| &hold.name))
        {
            return Ok(None);
        }
        let names = holds.iter().map(|hold| &hold.name);
        let mut call = self.about_two(names, holds.len(), Second::Queue);
        for hold in holds {
            call.text(&hex_bytes(&hold.attempt_id));
        }
        match self.call(&self.requests, script, &call, again).await? {
            Value::Int(1) => Ok(Some(vec![ReleaseResponse::Released; holds.len()])),
            Value::Nil => Ok(None),
            other => Err(odd("the script", &other)),
        }
    }

    /// A call about the locks of `names`, `count` of them, with two keys for each.
    fn about_two<'n>(
        &self,
        names: impl Iterator<Item = &'n Name>,
        count: usize,
        second: Second,
    ) -> Call {
        Call::new(2 * count, |keys| {
            for name in names {
                self.places.write_two(keys, name, second);
            }
        })
    }
}

/// Whether each name comes once.
fn differ<'n>(names: impl Iterator<Item = &'n Name> + Clone) -> bool {
    names.clone().is_sorted_by(|one, next| one < next)
        || names.clone().collect::<HashSet<_>>().len() == names.count()
}
