//! The leases under which a future runs.
//!
//! A closing client uses them to tell running work from new work, and to leave out its caller's own
//! leases when it waits. They also show that a recipe's callback would wait for itself.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

use super::{ClientContext, Lease};
use crate::sys::fork::ForkLocal;
use crate::watchdog::{Callback, LeaseState};
use crate::{Error, Name, Result};

thread_local! {
    /// The scope of the future that this thread is polling.
    static CURRENT: RefCell<Scope> = const { RefCell::new(Scope(None)) };
}

/// The leases under which some code runs. [`Lease::scope`] is the usual way to enter one; a language
/// binding builds it from the context of its own caller.
#[derive(Clone, Default)]
pub struct Scope(Option<Arc<ForkLocal<Vec<Arc<LeaseState>>>>>);

impl Scope {
    /// Returns the scope of the calling future.
    pub(crate) fn current() -> Self {
        CURRENT.try_with(|current| current.borrow().clone()).unwrap_or_default()
    }

    /// Returns this scope with `leases` added, except those that were released or that a forked child
    /// has inherited.
    #[must_use]
    pub fn with<'a>(&self, leases: impl IntoIterator<Item = &'a Lease>) -> Self {
        let is_open = |lease: &&Lease| !lease.inner.forked() && !lease.is_released();
        let added = leases.into_iter().filter(is_open).map(Lease::state);
        let all: Vec<_> = self.leases().iter().cloned().chain(added.cloned()).collect();
        Self((!all.is_empty()).then(|| Arc::new(ForkLocal::new(all))))
    }

    /// Runs `work` in this scope.
    pub fn run<T>(self, work: impl Future<Output = T>) -> impl Future<Output = T> {
        Scoped { scope: self, work }
    }

    /// Returns the leases, of which a forked child has none.
    pub(crate) fn leases(&self) -> &[Arc<LeaseState>] {
        self.0.as_deref().filter(|leases| !leases.forked()).map_or(&[], |leases| leases)
    }

    /// Fails if the caller is a recipe's callback that runs under lock `name` of `client`'s store.
    ///
    /// Other leases are not checked, because a task that a holder has started can wait for its lock.
    pub(crate) fn reject_own_lock(&self, client: &ClientContext, name: &Name) -> Result<()> {
        for lease in self.leases() {
            let Some(Callback { role, store_url }) = lease.callback() else { continue };
            let is_same_store = Arc::ptr_eq(lease.store(), &client.store)
                || (store_url.is_some() && store_url == client.store_url);
            if is_same_store && lease.lease_ref().name == *name && lease.is_held_or_kept() {
                let cycle = format!(
                    "the {role} that requests it already holds it, and would wait for itself: \
                     do the work without acquiring it again"
                );
                return Err(Error::deadlock(name, vec![cycle]));
            }
        }
        Ok(())
    }
}

impl std::fmt::Debug for Scope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.leases().iter().map(|lease| &lease.lease_ref().name)).finish()
    }
}

pin_project! {
    /// An async function would store `work` twice (rust-lang/rust#62958).
    struct Scoped<W> {
        scope: Scope,
        #[pin]
        work: W,
    }
}

impl<W: Future> Future for Scoped<W> {
    type Output = W::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<W::Output> {
        let this = self.project();
        let _entered = Entered::new(this.scope);
        this.work.poll(context)
    }
}

/// Makes a scope the current one until it is dropped.
struct Entered<'a>(&'a mut Scope);

impl<'a> Entered<'a> {
    fn new(scope: &'a mut Scope) -> Self {
        let mut entered = Self(scope);
        entered.swap();
        entered
    }

    fn swap(&mut self) {
        // This fails only while the thread exits, and then nothing can read the scope either.
        let _ = CURRENT.try_with(|current| std::mem::swap(&mut *current.borrow_mut(), self.0));
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.swap();
    }
}

impl Lease {
    /// Runs `work` as the work that this lease protects. [`with_lock`](crate::Lock::with_lock) does
    /// this by itself.
    ///
    /// It matters while the client [closes](crate::Client::close): `work` may still acquire locks,
    /// and if `work` is what closes the client, it does not wait for this lease.
    pub async fn scope<T>(&self, work: impl Future<Output = T>) -> T {
        self.set_scoped();
        Scope::current().with([self]).run(work).await
    }

    /// Declares that a recipe runs a user's function, the `role`, under this lease.
    pub(crate) fn set_callback(&self, role: &'static str) {
        let store_url = self.inner.context.store_url.clone();
        self.state().set_callback(Callback { role, store_url });
    }

    /// Declares that the work under this lease runs in a [`Scope`] that contains it. Otherwise a
    /// closing client must assume that any acquire may be part of that work.
    #[doc(hidden)]
    pub fn set_scoped(&self) {
        // The outermost of reentrant leases decides.
        if !self.inner.forked() && self.state().has_one_handle() {
            self.state().set_anonymous(false);
        }
    }
}
