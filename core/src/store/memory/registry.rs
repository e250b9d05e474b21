//! The registry of named memory stores. A store lives as long as a client uses it.

#[cfg(feature = "native")]
mod native {
    use std::collections::HashMap;
    use std::convert::Infallible;
    use std::sync::{Arc, Mutex, PoisonError, Weak};

    use crate::store::memory::store::Shared;
    use crate::sys::ForkSafeOnce;

    type Stores = Mutex<HashMap<String, Weak<Shared>>>;

    static STORES: ForkSafeOnce<Stores> = ForkSafeOnce::new();

    /// Returns the store called `name`, creating it if necessary. A forked child starts with an
    /// empty registry, because it does not share memory with its parent.
    pub(crate) fn named(name: &str) -> Arc<Shared> {
        let Ok(stores) = STORES.get_or_try_init(|| Ok::<Stores, Infallible>(Mutex::default()));
        let mut stores = stores.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = stores.get(name).and_then(Weak::upgrade) {
            return store;
        }
        stores.retain(|_, store| store.strong_count() > 0);
        let store = Arc::new(Shared::default());
        stores.insert(name.to_owned(), Arc::downgrade(&store));
        store
    }
}

#[cfg(not(feature = "native"))]
mod native {
    use std::sync::Arc;

    use crate::store::memory::store::Shared;

    /// Returns a new store. Without the `native` feature there is no registry, so the host must
    /// share the client instead.
    #[allow(clippy::arc_with_non_send_sync, reason = "single-threaded host")]
    pub(crate) fn named(_name: &str) -> Arc<Shared> {
        Arc::new(Shared::default())
    }
}

pub(crate) use native::named;
