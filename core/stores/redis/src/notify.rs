//! Routes the messages on a client's channel to its listener.

use std::sync::{Arc, OnceLock, Weak};

use leasehold_engine::Name;
use leasehold_engine::raw::AttemptId;
use leasehold_engine::raw::queue::{BackendListener, HandOffNotice};

use super::{Subscriber, Transport};

/// Parses `grant <attempt> <token>`, `provisional <attempt> <token>` and `kv <name>`.
pub(super) struct Notifications {
    pub(super) listener: OnceLock<Weak<dyn BackendListener>>,
}

impl Notifications {
    /// Creates the router, which also reports the failovers of `transport`.
    pub(super) fn new(transport: &dyn Transport) -> Arc<Self> {
        let new = Arc::new(Self { listener: OnceLock::new() });
        let shared = Arc::clone(&new);
        transport.on_failover(Arc::new(move || {
            shared.listener.get().and_then(Weak::upgrade).inspect(|it| it.on_failover());
        }));
        new
    }

    fn dispatch(&self, payload: &[u8]) -> Option<()> {
        let listener = self.listener.get()?.upgrade()?;
        match std::str::from_utf8(payload).ok()?.split_once(' ')? {
            ("kv", name) => listener.on_kv_change(&Name::new(name).ok()?),
            (kind @ ("grant" | "provisional"), fields) => {
                let mut fields = fields.split(' ');
                listener.on_grant(HandOffNotice {
                    attempt_id: AttemptId::from_hex(fields.next()?)?,
                    fencing_token: fields.next()?.parse().ok()?,
                    provisional: kind == "provisional",
                    not_before: None,
                });
            }
            _ => return None,
        }
        Some(())
    }
}

impl Subscriber for Notifications {
    fn on_message(&self, payload: &[u8]) {
        // An ignored message costs a waiter at most one heartbeat.
        let _ = self.dispatch(payload);
    }

    fn on_disconnect(&self) {
        if let Some(listener) = self.listener.get().and_then(Weak::upgrade) {
            listener.on_disconnect();
        }
    }
}
