//! Runs histories against a complete store, through its public interface.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use leasehold::raw::{AcquireRequest, AttemptId, InspectQuery, Timestamp};
use leasehold::{ForceReleaseOptions, LockMode};

use super::Op;
use super::rules_sut::lease_ref;
use super::sut::{
    LockSnapshot, Outcome, SystemUnderTest, acquire_request, error_outcome, heartbeat,
    heartbeat_outcome, lock_name, resize_request, to_snapshot,
};
use crate::contract::{ClientId, StoreHarness};

/// A store in a virtual-time harness. Requests alternate between the harness's two clients.
pub struct StoreSut<'r> {
    harness: &'r dyn StoreHarness,
    at: Timestamp,
    steps: usize,
    clients: &'static [ClientId],
    /// The mode that each attempt has last requested, which a client would state in its release.
    modes: HashMap<AttemptId, LockMode>,
}

impl<'r> StoreSut<'r> {
    /// Wraps an unused harness whose clock reads `at`.
    pub fn new(harness: &'r dyn StoreHarness, at: Timestamp) -> Self {
        let clients = &[ClientId::First, ClientId::Second];
        Self { harness, at, steps: 0, clients, modes: HashMap::new() }
    }

    /// Sends all requests from one client, which then knows each attempt's past.
    #[must_use]
    pub fn with_one_client(self) -> Self {
        Self { clients: &[ClientId::First], ..self }
    }

    fn drive<T>(&self, request: impl Future<Output = T>) -> T {
        let mut value = None;
        {
            let task = pin!(async { value = Some(request.await) });
            self.harness.drive(task);
        }
        value.expect("the harness runs the request to completion")
    }
}

impl SystemUnderTest for StoreSut<'_> {
    fn apply(&mut self, op: &Op, expected: Option<u64>) -> Outcome {
        self.steps += 1;
        let store = self.harness.store(self.clients[self.steps % self.clients.len()]);
        match op {
            Op::Acquire(requests, batch_mode) => {
                let requests: Vec<AcquireRequest> = requests.iter().map(acquire_request).collect();
                self.modes.extend(requests.iter().map(|it| (it.attempt_id, it.mode)));
                match self.drive(store.acquire(&requests, *batch_mode)) {
                    Ok(responses) => Outcome::Acquire(responses),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Heartbeat { name, attempts, waiter_ttl } => heartbeat_outcome(
                self.drive(store.heartbeat(&[heartbeat(*name, attempts, *waiter_ttl)])),
            ),
            Op::Renew { name, attempt, mode, ttl } => {
                match self.drive(store.renew(&[lease_ref(*name, *attempt, *mode, *ttl)])) {
                    Ok(responses) => Outcome::Renew(responses[0]),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Release { name, attempt, tombstone_ttl } => {
                let mut lease = lease_ref(*name, *attempt, LockMode::Exclusive, Duration::ZERO);
                lease.mode = self.modes.get(&lease.attempt_id).copied().unwrap_or_default();
                match self.drive(store.release(&[lease], *tombstone_ttl)) {
                    Ok(responses) => Outcome::Release(responses[0]),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::ForceRelease { name, .. } => {
                let mut options = ForceReleaseOptions::because("history");
                options.fencing_token = expected;
                match self.drive(store.force_release(&lock_name(*name), &options)) {
                    Ok(result) => Outcome::ForceRelease(result),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Resize { name, from, to, .. } => {
                let request = resize_request(*from, *to, expected);
                match self.drive(store.resize(&lock_name(*name), &request)) {
                    Ok(response) => Outcome::Resize(response),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Advance(duration) => {
                self.harness.advance(*duration);
                self.at.now = self.at.now + *duration;
                self.at.wall_us += duration.as_micros() as u64;
                Outcome::ClockChanged
            }
            Op::StepWallClock(seconds) => {
                self.harness.step_wall(*seconds);
                self.at.wall_us = self.at.wall_us.saturating_add_signed(seconds * 1_000_000);
                Outcome::ClockChanged
            }
        }
    }

    fn snapshot(&mut self, name: usize) -> LockSnapshot {
        let query = InspectQuery::Name(lock_name(name));
        let infos = self.drive(self.harness.store(ClientId::First).inspect(&query));
        to_snapshot(&infos.expect("inspect the lock")[0])
    }

    fn timestamp(&self) -> Timestamp {
        self.at
    }
}
