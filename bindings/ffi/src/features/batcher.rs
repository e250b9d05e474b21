//! Sending the acquires of concurrent callers as one request.

use leasehold::recipes::Batcher;
use leasehold::{Client, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{Spec, Visitor, input};
use crate::values::{DurationText, optional};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenBatcher>();
}

/// Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
/// needs no closing.
#[apply(input)]
struct OpenBatcher {
    /// The most requests in one batch, from 1 to 1,000. Default 100.
    size: Option<u32>,
    /// The longest delay between a batch's first request and its sending. Default 2 ms.
    flush_interval: Option<DurationText>,
}

impl Spec for OpenBatcher {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let size = self.size.map_or(Batcher::DEFAULT_SIZE, |size| size as usize);
        let flush_interval = optional("flush_interval", self.flush_interval.as_ref())?
            .unwrap_or(Batcher::DEFAULT_FLUSH_INTERVAL);
        Ok(parent.with(Batcher::new(parent.get::<Client>()?, size, flush_interval)?))
    }
}
