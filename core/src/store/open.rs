//! The interface between a store's URL and the client that opens the store.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use super::redis::TransportFactory;
use super::{CredentialsProvider, Store};
use crate::sys::Env;
use crate::{Error, ErrorKind, Result};

/// What a store needs besides its URL.
#[derive(Clone)]
pub(crate) struct OpenContext {
    pub(crate) env: Env,
    /// Present only for a store that [accepts it](ParsedUrl::accepts_credentials_provider).
    #[cfg_attr(not(any(feature = "redis", feature = "sql")), allow(dead_code))]
    pub(crate) credentials: Option<Arc<dyn CredentialsProvider>>,
    pub(crate) redis_transport: Option<Arc<dyn TransportFactory>>,
}

/// A store's own form of its URL. It is displayed with all settings, but without credentials.
pub(crate) trait ParsedUrl: fmt::Display + DynEq + Send + Sync {
    /// Creates the store. It opens no connection or file before its first request.
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>>;

    /// Returns whether the store can authenticate through a [`CredentialsProvider`]. This is not a
    /// [capability](super::Capabilities), because it is needed before the store is opened.
    fn accepts_credentials_provider(&self) -> bool {
        false
    }
}

/// Returns the error for opening `url` in a build without the cargo feature `feature`.
pub(super) fn missing_feature(url: &dyn ParsedUrl, feature: &str) -> Error {
    let message = if cfg!(target_arch = "wasm32") {
        format!("WebAssembly cannot open {url}: use memory://, or Redis with a transport")
    } else {
        format!("this build has no {feature} store: enable the feature `{feature}`")
    };
    Error::new(ErrorKind::Unsupported, message)
}

/// `PartialEq` for a trait object.
pub(crate) trait DynEq: Any {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<T: Any + PartialEq> DynEq for T {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}
