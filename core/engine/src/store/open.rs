//! The interface between a store's URL and the client that opens the store.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use super::{CredentialsProvider, Store};
use crate::Result;
use crate::sys::Env;

/// A valid store URL. Its `Display` and `Debug` output hides credentials, so it is safe to log.
///
/// ```
/// let url = leasehold::parse_url("valkey://app:secret@cache.internal/2")?;
/// assert_eq!(url.store(), "redis");
/// assert_eq!(url.to_string(), "redis://***@cache.internal:6379/2");
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone)]
pub struct StoreUrl {
    store: &'static str,
    parsed: Arc<dyn ParsedUrl>,
}

impl StoreUrl {
    /// Wraps the URL of a custom store with the name `store`. `leasehold::parse_url` creates the URLs of
    /// the built-in stores.
    pub fn new(store: &'static str, parsed: impl ParsedUrl) -> Self {
        Self { store, parsed: Arc::new(parsed) }
    }

    /// Returns the store's main scheme, such as `redis` for `rediss://` or `mysql` for `mariadb://`.
    #[must_use]
    pub fn store(&self) -> &'static str {
        self.store
    }

    /// Returns the store's own form of the URL, if that is a `T`.
    #[doc(hidden)]
    #[must_use]
    pub fn downcast<T: Any>(&self) -> Option<&T> {
        (&*self.parsed as &dyn Any).downcast_ref()
    }

    pub(crate) fn parsed(&self) -> &dyn ParsedUrl {
        &*self.parsed
    }
}

/// A store's own form of its URL. It is displayed with all settings, but without credentials.
///
/// The type must also implement `PartialEq`, by which [`StoreUrl`]s are compared.
pub trait ParsedUrl: fmt::Display + sealed::DynEq + Send + Sync {
    /// Creates the store. It opens no connection or file before its first request.
    ///
    /// # Errors
    /// If the store cannot be created with these settings.
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>>;

    /// Returns whether the store can authenticate through a [`CredentialsProvider`]. This is not a
    /// [capability](super::Capabilities), because it is needed before the store is opened.
    fn accepts_credentials_provider(&self) -> bool {
        false
    }
}

/// What a store needs besides its URL.
#[derive(Clone)]
pub struct OpenContext {
    /// The store's clock, randomness and executor.
    pub env: Env,
    /// Present only for a store that [accepts it](ParsedUrl::accepts_credentials_provider).
    pub credentials: Option<Arc<dyn CredentialsProvider>>,
    /// The caller's replacement for the store's connections.
    pub transport: Option<CustomTransport>,
}

/// The caller's replacement for a store's own connections.
///
/// A store that accepts one defines its type. The other stores ignore it, because a manager passes the
/// same options to all.
#[derive(Clone, Debug)]
pub struct CustomTransport(Arc<dyn Any + Send + Sync>);

impl CustomTransport {
    /// Wraps `transport`.
    pub fn new(transport: impl Any + Send + Sync) -> Self {
        Self(Arc::new(transport))
    }

    /// Returns the transport if it is a `T`.
    #[must_use]
    pub fn downcast<T: Any>(&self) -> Option<&T> {
        self.0.downcast_ref()
    }
}

/// Creates the store for `url`. It opens no connection or file before its first request.
///
/// # Errors
/// [`Unsupported`](crate::ErrorKind::Unsupported) if this build lacks the store.
pub fn open(url: &StoreUrl, env: &Env) -> Result<Arc<dyn Store>> {
    url.parsed.open(&OpenContext { env: env.for_store(), credentials: None, transport: None })
}

mod sealed {
    use std::any::Any;

    /// `PartialEq` for a trait object.
    pub trait DynEq: Any {
        fn equals(&self, other: &dyn Any) -> bool;
    }

    impl<T: Any + PartialEq> DynEq for T {
        fn equals(&self, other: &dyn Any) -> bool {
            other.downcast_ref() == Some(self)
        }
    }
}

impl PartialEq for StoreUrl {
    fn eq(&self, other: &Self) -> bool {
        (*self.parsed).equals(&*other.parsed as &dyn Any)
    }
}

impl Eq for StoreUrl {}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parsed.fmt(f)
    }
}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
