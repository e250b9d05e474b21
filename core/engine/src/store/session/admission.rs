//! Limits how many acquires a client has in flight.
//!
//! A server works through a burst in order. The refreshes of the session would wait behind all of it, and
//! the last grants would arrive expired.

use std::sync::Mutex;

use tokio::sync::Semaphore;

use crate::Result;
use crate::sys::{BootTime, Env, lock};

const MAX_IN_FLIGHT: usize = 64;

/// The acquires of one store that have not had their first response.
pub struct Admission {
    slots: Semaphore,
    last_response_at: Mutex<BootTime>,
}

impl Default for Admission {
    fn default() -> Self {
        Self { slots: Semaphore::new(MAX_IN_FLIGHT), last_response_at: Mutex::default() }
    }
}

impl Admission {
    /// Runs `request` once there is room, in the order of the calls.
    pub async fn run<T>(&self, env: &Env, request: impl Future<Output = Result<T>>) -> Result<T> {
        let _slot = self.slots.acquire().await;
        request.await.inspect(|_| *lock(&self.last_response_at) = env.now())
    }

    /// Returns when a request last succeeded.
    pub fn last_response_at(&self) -> BootTime {
        *lock(&self.last_response_at)
    }
}
