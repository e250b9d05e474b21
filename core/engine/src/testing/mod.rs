//! An in-memory store for testing code that uses locks.

mod clock;
#[cfg(feature = "native")]
mod paused;

use std::sync::Arc;
use std::time::Duration;

use crate::options::MAX_TTL;
use crate::store::memory::{MemoryStore, Shared};
use crate::store::queue::QueueStore;
use crate::sys::Env;
use crate::watchdog::Runtime;
use crate::{Client, ClientOptions, Error, LostReason, Name, Result};

use clock::TestClock;

/// An in-memory store whose clock can be advanced, and whose failures can be simulated.
///
/// Its clients run the same code as in production. Time passes normally, and
/// [`advance`](Self::advance) skips ahead. A store that is created while tokio's clock is paused, as in
/// `#[tokio::test(start_paused = true)]`, follows that clock, so waits take no real time.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let store = leasehold::testing::TestStore::new()?;
/// let lease = store.client()?.lock("invoice:42").await?;
/// store.advance(std::time::Duration::from_secs(3600))?;
/// assert!(lease.is_held(), "it was renewed meanwhile");
/// store.lose("invoice:42")?;
/// assert!(!lease.is_held());
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct TestStore {
    clock: Arc<TestClock>,
    runtime: Arc<Runtime>,
    shared: Arc<Shared>,
}

impl TestStore {
    /// Creates an empty store.
    ///
    /// # Errors
    /// [`Internal`](crate::ErrorKind::Internal) if the library's threads cannot be started.
    pub fn new() -> Result<Self> {
        let real = crate::runtime::default_env()?;
        #[cfg(feature = "native")]
        let real = paused::follow_paused_clock(real);
        let clock = TestClock::start(real.clone());
        let env = Env::new(clock.clone(), real.random(), clock.clone()).for_test_store();
        // The runtime's tasks refer to the clock, so the store's state decides when they end.
        let shared = Arc::new(Shared::with_drop_guard(clock.stop_on_drop()));
        Ok(Self { clock, runtime: Arc::new(Runtime::new(env)), shared })
    }

    /// Creates a client. The clients of one store exclude each other, like separate processes.
    ///
    /// # Errors
    /// The errors of [`client_with`](Self::client_with).
    pub fn client(&self) -> Result<Client> {
        self.client_with(ClientOptions::default())
    }

    /// Creates a client with options.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if an option is out of range.
    pub fn client_with(&self, options: ClientOptions) -> Result<Client> {
        let backend = Arc::new(MemoryStore::new(Arc::clone(&self.shared), self.clock.clone()));
        let store = Arc::new(QueueStore::new(backend, &self.runtime.env));
        Client::from_store(store, ClientOptions { runtime: Some(self.runtime.clone()), ..options })
    }

    /// Skips `duration`. The renewals and expiries in between happen in order before this returns.
    /// Calls that were waiting continue afterwards, and a [job](crate::recipes::Job) runs each tick
    /// that was skipped.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for more than 365 days.
    pub fn advance(&self, duration: Duration) -> Result<()> {
        if duration > MAX_TTL {
            let message = format!("cannot advance by {duration:?}: at most 365 days are allowed");
            return Err(Error::invalid_input(message));
        }
        self.clock.advance(duration);
        Ok(())
    }

    /// Ends all leases of a lock immediately, as [`Revoked`](LostReason::Revoked), and frees the lock.
    /// Returns whether there was one.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for an invalid name.
    pub fn lose(&self, name: &str) -> Result<bool> {
        let name = Name::from_caller(name)?;
        let watchdog = &self.runtime.watchdog;
        let leases = watchdog.leases(|lease| lease.lease_ref().name == name);
        for lease in &leases {
            lease.cancel_min_hold();
            watchdog.lose(lease, LostReason::Revoked);
            watchdog.release_in_background(lease);
        }
        self.clock.advance(Duration::ZERO);
        Ok(!leases.is_empty())
    }

    /// Starts or ends an outage, during which every request fails with
    /// [`StoreUnavailable`](crate::ErrorKind::StoreUnavailable). Holders lose their leases at their
    /// deadlines.
    pub fn set_outage(&self, outage: bool) {
        self.shared.set_unavailable(outage);
    }
}

impl std::fmt::Debug for TestStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TestStore")
    }
}
