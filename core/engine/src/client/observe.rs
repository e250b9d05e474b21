//! A client's events, metrics and statistics.

use crate::observability::{Events, Metrics, Stats};
use crate::{Client, Result};

impl Client {
    /// Subscribes to the events of this client and its clones, from now on.
    ///
    /// ```
    /// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
    /// let client = leasehold::connect("memory://")?;
    /// let mut events = client.events()?;
    /// let lease = client.lock("invoice:42").await?;
    /// assert_eq!(events.next().await.unwrap().kind, leasehold::observability::EventKind::Acquired);
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`Internal`](crate::ErrorKind::Internal) if the library's threads cannot be started.
    pub fn events(&self) -> Result<Events> {
        Ok(self.shared.monitor.get()?.events())
    }

    /// Returns this client's metrics for the current process, without contacting the store. It also
    /// works after [`close`](Self::close).
    ///
    /// # Errors
    /// The errors of [`events`](Self::events).
    pub fn metrics(&self) -> Result<Metrics> {
        Ok(self.shared.monitor.get()?.metrics())
    }

    /// Returns the [`metrics`](Self::metrics) in the Prometheus text format. Serve them with the content
    /// type `text/plain; version=0.0.4`.
    ///
    /// # Errors
    /// The errors of [`events`](Self::events).
    #[cfg(feature = "prometheus")]
    pub fn metrics_text(&self) -> Result<String> {
        Ok(self.metrics()?.to_string())
    }

    /// Returns this client's counts and percentiles for the current process, in total and for its
    /// hottest locks, without contacting the store.
    ///
    /// # Errors
    /// The errors of [`events`](Self::events).
    pub fn stats(&self) -> Result<Stats> {
        Ok(self.shared.monitor.get()?.stats())
    }
}
