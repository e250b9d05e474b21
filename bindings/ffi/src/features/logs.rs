//! The core's log events, for a language's logging framework.

use std::convert::Infallible;
use std::fmt::{Debug, Write};
use std::sync::{Arc, Mutex, Weak};

use leasehold::Result;
use leasehold::observability::CALLS_TARGET;
use leasehold::raw::sys::ForkSafeOnce;
use macro_rules_attribute::apply;
use tracing::field::Field;
use tracing::{Event, Level, Metadata, span};

use crate::Handle;
use crate::lock;
use crate::message::{EventSource, Request, Topic, Visitor, input, record};
use crate::subscription::EventBuffer;

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.topic::<Logs>();
    visitor.request::<FlushLogs>();
}

/// Further events are dropped while a subscription is this far behind.
const MAX_BUFFERED: usize = 1000;

type Subscribers = Mutex<Vec<Weak<EventBuffer<LogEvent>>>>;
static SUBSCRIBERS: ForkSafeOnce<Subscribers> = ForkSafeOnce::new();

/// The severity of a log event.
#[apply(record)]
#[schemars(extend("internal" = true))]
enum LogLevel {
    /// A retry, or a failure without consequences.
    Debug,
    /// A choice that the library made, or a fault that it has handled or reported to the caller.
    Info,
    /// A problem of which no caller is told, such as a long wait, and any lost lease.
    Warn,
    /// A failure of a listener or of the audit log.
    Error,
}

/// One log event.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct LogEvent {
    level: LogLevel,
    /// The message, followed by its fields as `name=value`.
    message: String,
}

/// The log events of this process from now on. It never ends. A forked child must subscribe again.
#[apply(input)]
struct Logs {}

impl Topic for Logs {
    type Event = LogEvent;

    fn subscribe(self, _: &Handle) -> Result<impl EventSource<LogEvent> + use<>> {
        // Each native module has its own copy of `tracing`, so this fails only if it was done before.
        let _ = tracing::subscriber::set_global_default(Forwarder);
        let Ok(subscribers) = SUBSCRIBERS.get_or_try_init(|| Ok::<_, Infallible>(Mutex::default()));
        let buffer = Arc::new(EventBuffer::new());
        let mut subscribers = lock(&subscribers);
        subscribers.retain(|subscriber| subscriber.strong_count() > 0);
        subscribers.push(Arc::downgrade(&buffer));
        Ok(buffer)
    }
}

/// Passes all losses so far to the subscriptions, for a process that exits. It blocks for at most a second.
#[apply(input)]
struct FlushLogs {}

impl Request for FlushLogs {
    type Response = ();

    async fn run(self, _: Handle) -> Result<()> {
        #[cfg(feature = "native")]
        leasehold::internal::flush_log();
        Ok(())
    }
}

struct Forwarder;

impl tracing::Subscriber for Forwarder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Forwarding an event for each call would cost more than the call.
        let target = metadata.target();
        metadata.is_event() && target.starts_with("leasehold") && target != CALLS_TARGET
    }

    fn event(&self, event: &Event<'_>) {
        let Some(subscribers) = SUBSCRIBERS.get() else { return };
        let mut message = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => message.insert_str(0, &format!("{value:?}")),
            name => _ = write!(message, " {name}={value:?}"),
        });
        let level = match *event.metadata().level() {
            Level::ERROR => LogLevel::Error,
            Level::WARN => LogLevel::Warn,
            Level::INFO => LogLevel::Info,
            _ => LogLevel::Debug,
        };
        let event = LogEvent { level, message };
        for buffer in lock(&subscribers).iter().filter_map(Weak::upgrade) {
            buffer.push(event.clone(), MAX_BUFFERED);
        }
    }

    // Spans are never enabled.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
