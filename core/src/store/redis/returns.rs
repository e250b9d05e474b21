//! Tenures that several held in turn, while they are on their way back to the server.
//!
//! Their last holder asks anew, if at all, when its release is answered. Where another client is next, the others make their
//! asks ready meanwhile, and send them with that one's: so they stay neighbours, and are one script. The trap: a server far
//! away, for whose answer they must not wait long, since others may ask before them in that time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::Name;
use crate::runtime::timeout_at;
use crate::sys::Env;
use crate::sys::fork::ForkLocal;

/// How long an ask waits for the answer at most.
const PATIENCE: Duration = Duration::from_millis(10);

/// One store's, by lock.
#[derive(Default)]
pub(super) struct Returns(Mutex<HashMap<Name, Arc<Notify>>>);

/// A release that is not answered yet.
pub(super) struct Return(ForkLocal<(Arc<Returns>, Name)>);

impl Returns {
    /// The lock is on its way back, until the result is dropped.
    pub(super) fn begin(self: &Arc<Self>, name: &Name) -> Return {
        self.locked().entry(name.clone()).or_default();
        Return(ForkLocal::new((Arc::clone(self), name.clone())))
    }

    /// Waits while the lock is on its way back.
    pub(super) async fn over(&self, env: &Env, name: &Name) {
        let answered = self.locked().get(name).map(|it| Arc::clone(it).notified_owned());
        if let Some(answered) = answered {
            timeout_at(env, env.now() + PATIENCE, answered).await;
        }
    }

    fn locked(&self) -> MutexGuard<'_, HashMap<Name, Arc<Notify>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Return {
    fn drop(&mut self) {
        if self.0.forked() {
            return;
        }
        let (returns, name) = &*self.0;
        let answered = returns.locked().remove(name);
        if let Some(answered) = answered {
            answered.notify_waiters();
        }
    }
}
