//! Routes the messages on a client's channel to its listener.

use std::sync::{Arc, OnceLock, Weak};

use super::{RedisConfig, Subscriber, Transport};
use crate::Name;
use crate::store::queue::{BackendListener, HandOffNotice};
use crate::sys::{AttemptId, BootTime};

/// Parses `grant <attempt> <token> <complete|incomplete>` and `kv <name>`.
pub(super) struct Notifications {
    pub(super) listener: OnceLock<Weak<dyn BackendListener>>,
    /// Whether waiters must confirm each hand-off, because only a request can wait for replicas.
    confirm_all: bool,
}

impl Notifications {
    /// Creates the router, which also reports the failovers of `transport`.
    pub(super) fn new(transport: &dyn Transport, config: &RedisConfig) -> Arc<Self> {
        let new =
            Arc::new(Self { listener: OnceLock::new(), confirm_all: config.wait_replicas > 0 });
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
            ("grant", fields) => {
                let mut fields = fields.split(' ');
                listener.on_grant(HandOffNotice {
                    attempt_id: AttemptId::from_hex(fields.next()?)?,
                    fencing_token: fields.next()?.parse().ok()?,
                    // A lease without its second key must be confirmed, so it counts as expired.
                    provisional_until: (fields.next()? != "complete" || self.confirm_all)
                        .then(BootTime::default),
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
