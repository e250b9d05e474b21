//! A mutex in the client for each row.
//!
//! Its requests would wait for each other in the database anyway, and there each would occupy a connection.
//! A row that stays locked thus has one request per urgency, whatever is asked of it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use leasehold_engine::raw::sys::lock;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::request::RowKey;

/// Rows that no request uses are not forgotten while there are fewer than this.
const MIN_SWEEP_LEN: usize = 64;

/// The rows that the requests of one urgency use or wait for.
#[derive(Default)]
pub(super) struct RowMutexes(Mutex<State>);

#[derive(Default)]
struct State {
    rows: HashMap<RowKey, Weak<AsyncMutex<()>>>,
    sweep_at: usize,
}

impl RowMutexes {
    /// Locks the mutex of each of `keys`. They must be sorted and distinct, which avoids deadlocks.
    pub(super) async fn lock(&self, keys: &[RowKey]) -> Vec<OwnedMutexGuard<()>> {
        let mut guards = Vec::with_capacity(keys.len());
        for key in keys {
            guards.push(self.row(key).lock_owned().await);
        }
        guards
    }

    fn row(&self, key: &RowKey) -> Arc<AsyncMutex<()>> {
        let state = &mut *lock(&self.0);
        if let Some(row) = state.rows.get(key).and_then(Weak::upgrade) {
            return row;
        }
        if state.rows.len() >= state.sweep_at.max(MIN_SWEEP_LEN) {
            state.rows.retain(|_, row| row.strong_count() > 0);
            state.sweep_at = 2 * state.rows.len();
        }
        let row = Arc::default();
        state.rows.insert(key.clone(), Arc::downgrade(&row));
        row
    }
}
