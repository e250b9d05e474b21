//! What a client has in one process. Its attempts and leases share it by one reference each: counting several
//! is what a hand-off among the tasks of one process would spend most of its time on.

use std::sync::{Arc, Once};

use super::desk::Desk;
use crate::options::REQUEST_TIMEOUT;
use crate::owner::ProcessInfo;
use crate::runtime::{Runtime, timeout_at};
use crate::store::Store;
use crate::sys::BootTime;
use crate::{Error, ErrorKind, Result};

/// See the head of this file.
pub(crate) struct ClientContext {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) desk: Arc<Desk>,
    pub(crate) who: ProcessInfo,
    /// Whether the store tells the desk.
    pub(crate) subscribed: Once,
}

impl ClientContext {
    pub(crate) fn new(runtime: Arc<Runtime>, desk: Arc<Desk>, who: ProcessInfo) -> Self {
        Self { runtime, desk, who, subscribed: Once::new() }
    }

    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        self.desk.store()
    }

    /// The store's answer, if it comes in time.
    pub(crate) async fn response<T>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let env = &self.runtime.env;
        let request = self.desk.availability.observe(request);
        let response = timeout_at(env, env.now() + REQUEST_TIMEOUT, request).await;
        response.unwrap_or_else(|| Err(silent(what)))
    }

    /// The same for what may take many requests, as a list of many locks: unless the store answers nothing for so long.
    pub(crate) async fn responses<T>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.runtime.env.now();
        let response = self.desk.patiently(sent, BootTime::NEVER, REQUEST_TIMEOUT, request).await;
        response.unwrap_or_else(|| Err(silent(what)))
    }
}

fn silent(what: &str) -> Error {
    let text = format!("the store did not answer the {what} within {REQUEST_TIMEOUT:?}");
    Error::new(ErrorKind::StoreUnavailable, text)
}
