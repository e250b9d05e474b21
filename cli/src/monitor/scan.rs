//! The latest scan of each store.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold::raw::BootTime;
use leasehold::{Error, ErrorKind};

/// The latest scan of each store, by the store's name in the configuration.
pub(crate) type Scans<T> = BTreeMap<String, Scan<T>>;

/// What is known about the locks, the jobs or the sagas of one store.
#[derive(Clone, Debug)]
pub(crate) struct Scan<T> {
    /// Empty after a failure, so that old data is not mistaken for the store's state.
    pub(crate) items: Arc<[T]>,
    /// Why the latest scan failed, if it did.
    pub(crate) error: Option<Error>,
    /// The start of the last successful scan.
    pub(crate) read_at: Option<BootTime>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ScanState {
    /// The first scan has not ended yet.
    Pending,
    Ok,
    Failed,
    /// The store cannot list these items, which is not an outage.
    Unsupported,
}

impl<T> Default for Scan<T> {
    fn default() -> Self {
        Self { items: Arc::default(), error: None, read_at: None }
    }
}

impl<T> Scan<T> {
    /// Records the result of a scan that began at `started`.
    pub(crate) fn update(&mut self, started: BootTime, result: leasehold::Result<Vec<T>>) {
        *self = match result {
            Ok(items) => Self { items: items.into(), error: None, read_at: Some(started) },
            Err(error) => Self { items: Arc::default(), error: Some(error), read_at: self.read_at },
        };
    }

    pub(crate) fn state(&self) -> ScanState {
        match (&self.error, self.read_at) {
            (Some(error), _) if error.kind() == ErrorKind::Unsupported => ScanState::Unsupported,
            (Some(_), _) => ScanState::Failed,
            (None, Some(_)) => ScanState::Ok,
            (None, None) => ScanState::Pending,
        }
    }
}

/// Returns whether the scan of any store is in `state`.
pub(crate) fn any_in_state<T>(scans: &Scans<T>, state: ScanState) -> bool {
    scans.values().any(|scan| scan.state() == state)
}

/// Returns the items of all stores, each with its store's name.
pub(crate) fn items<T>(scans: &Scans<T>) -> impl Iterator<Item = (&str, &T)> {
    scans.iter().flat_map(|(store, scan)| scan.items.iter().map(|item| (store.as_str(), item)))
}

/// Names each store whose scan has failed, with the reason.
pub(crate) fn describe_errors<T>(scans: &Scans<T>) -> Vec<String> {
    let errors = scans.iter().filter_map(|(store, scan)| Some((store, scan.error.as_ref()?)));
    errors.map(|(store, error)| format!("store {store:?}: {}", super::describe(error))).collect()
}
