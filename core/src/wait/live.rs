//! What a client has in one process. Its attempts and leases share it by one reference each: counting several
//! is what a hand-off among the tasks of one process would spend most of its time on.

use std::sync::{Arc, Once};

use super::desk::Desk;
use crate::options::REQUEST_TIMEOUT;
use crate::owner::Who;
use crate::runtime::{Runtime, within};
use crate::store::Store;
use crate::sys::BootTime;
use crate::{Error, ErrorKind, Result};

/// See the head of this file.
pub(crate) struct Live {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) desk: Arc<Desk>,
    pub(crate) who: Who,
    /// Whether the store tells the desk.
    pub(crate) subscribed: Once,
}

impl Live {
    pub(crate) fn new(runtime: Arc<Runtime>, desk: Arc<Desk>, who: Who) -> Self {
        Self { runtime, desk, who, subscribed: Once::new() }
    }

    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        self.desk.store()
    }

    /// The store's answer, if it comes in time.
    pub(crate) async fn answer<T>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sys = &self.runtime.sys;
        let request = self.desk.availability.observe(request);
        let answer = within(sys, sys.now() + REQUEST_TIMEOUT, request).await;
        answer.unwrap_or_else(|| Err(silent(what)))
    }

    /// The same for what may take many requests, as a list of many locks: unless the store answers nothing for so long.
    pub(crate) async fn answers<T>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.runtime.sys.now();
        let answer = self.desk.patiently(sent, BootTime::NEVER, REQUEST_TIMEOUT, request).await;
        answer.unwrap_or_else(|| Err(silent(what)))
    }
}

fn silent(what: &str) -> Error {
    let text = format!("the store did not answer the {what} within {REQUEST_TIMEOUT:?}");
    Error::new(ErrorKind::StoreUnavailable, text)
}
