//! The registry of named memory stores. A store lives as long as a client uses it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, Weak};

use super::store::Shared;
use crate::sys::{ForkSafeOnce, lock};

type Stores = Mutex<HashMap<String, Weak<Shared>>>;

static STORES: ForkSafeOnce<Stores> = ForkSafeOnce::new();

/// Returns the store called `name`, creating it if necessary. A forked child starts with an empty
/// registry, because it does not share memory with its parent.
pub(super) fn named(name: &str) -> Arc<Shared> {
    let Ok(stores) = STORES.get_or_try_init(|| Ok::<Stores, Infallible>(Mutex::default()));
    let mut stores = lock(&stores);
    if let Some(store) = stores.get(name).and_then(Weak::upgrade) {
        return store;
    }
    stores.retain(|_, store| store.strong_count() > 0);
    let store = Arc::new(Shared::default());
    stores.insert(name.to_owned(), Arc::downgrade(&store));
    store
}
