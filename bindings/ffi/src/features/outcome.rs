//! The outcome of a user's function, and what each recipe makes of it.
//!
//! A wrapper runs a job's tick, a cache's loader or writer, and a saga's task in the same way. It
//! waits for the report even if its caller is cancelled, and then releases the lease:
//!
//! ```text
//! try:    arguments = decode(...)       except: ReportUndecodable; raise
//! try:    value = function(arguments)   except: ReportError or ReportCancelled; raise
//! try:    bytes = encode(value)         except: ReportUnencodable; raise
//! ReportValue(bytes)
//! ```

use leasehold::Result;
use leasehold::recipes::{CacheGuard, SagaFailure, SagaTask, Tick};
use macro_rules_attribute::apply;

use crate::message::{Request, Visitor, input};
use crate::payload::Bytes;
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.request::<ReportValue>();
    visitor.request::<ReportError>();
    visitor.request::<ReportUnencodable>();
    visitor.request::<ReportUndecodable>();
    visitor.request::<ReportCancelled>();
}

enum Outcome {
    Value(Option<Vec<u8>>),
    Error { error: Thrown, permanent: bool },
    Unencodable(Thrown),
    Undecodable(Thrown),
    Cancelled,
}

/// An error of the user's code.
#[apply(input)]
pub(super) struct Thrown {
    /// The name of its class or type.
    type_name: String,
    message: String,
}

impl std::fmt::Display for Thrown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.type_name, self.message)
    }
}

impl Outcome {
    async fn report(self, handle: &Handle) -> Result<()> {
        const EXPECTED: &str = "the lease of a job, a cache or a saga";
        let lease = handle.get::<LeaseHandle>()?;
        if let Ok(tick) = lease.downcast(EXPECTED) {
            self.report_to_job(tick).await;
            Ok(())
        } else if let Ok(guard) = lease.downcast(EXPECTED) {
            self.report_to_cache(guard).await
        } else {
            self.report_to_saga(lease.downcast(EXPECTED)?).await
        }
    }

    async fn report_to_job(self, tick: &Tick) {
        match self {
            Self::Value(_) => tick.report(None).await,
            Self::Error { error, .. } | Self::Unencodable(error) | Self::Undecodable(error) => {
                tick.report(Some(&error.type_name)).await;
            }
            Self::Cancelled => tick.report_cancelled().await,
        }
    }

    async fn report_to_cache(self, guard: &CacheGuard) -> Result<()> {
        match self {
            Self::Value(value) => {
                let stored = guard.store(value.as_deref()).await;
                stored.inspect_err(|error| guard.fail(error.message()))?;
            }
            Self::Error { error, .. } | Self::Unencodable(error) | Self::Undecodable(error) => {
                guard.fail(&error.to_string());
            }
            // The other callers must not fail because this one gave up.
            Self::Cancelled => {
                if let Some(reason) = guard.lease().lost_reason() {
                    guard.fail(&format!("the lease was lost: {reason}"));
                }
            }
        }
        Ok(())
    }

    async fn report_to_saga(self, task: &SagaTask) -> Result<()> {
        let outcome = match self {
            Self::Value(value) => Ok(value),
            Self::Error { error, permanent: false } => Err(error.into()),
            Self::Error { error, permanent: true } => Err(SagaFailure::permanent(error)),
            // The action has done its work, and another attempt would return the same kind of value.
            Self::Unencodable(error) => {
                Err(SagaFailure::permanent(format!("cannot encode the result: {error}")))
            }
            Self::Undecodable(error) => Err(SagaFailure::undecodable(error)),
            // The record says that an attempt has begun, as it does after a crash.
            Self::Cancelled => return Ok(()),
        };
        task.report(outcome).await.map(drop)
    }
}

/// Reports that the function returned, even if its lease was lost or its caller cancelled meanwhile.
#[apply(input)]
struct ReportValue {
    /// The encoded value. It is absent for the language's null or unit, which no codec receives.
    value: Option<Bytes>,
}

impl Request for ReportValue {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        Outcome::Value(self.value.map(|bytes| bytes.0)).report(&handle).await
    }
}

/// Reports that the function failed.
#[apply(input)]
struct ReportError {
    error: Thrown,
    /// Whether the error is the language's `PermanentFailure`.
    permanent: bool,
}

impl Request for ReportError {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        Outcome::Error { error: self.error, permanent: self.permanent }.report(&handle).await
    }
}

/// Reports that the function returned a value that cannot be encoded.
#[apply(input)]
struct ReportUnencodable {
    error: Thrown,
}

impl Request for ReportUnencodable {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        Outcome::Unencodable(self.error).report(&handle).await
    }
}

/// Reports that a stored value that the function needs cannot be decoded.
#[apply(input)]
struct ReportUndecodable {
    error: Thrown,
}

impl Request for ReportUndecodable {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        Outcome::Undecodable(self.error).report(&handle).await
    }
}

/// Reports that the function ended early, because its caller was cancelled or its lease was lost.
#[apply(input)]
struct ReportCancelled {}

impl Request for ReportCancelled {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        Outcome::Cancelled.report(&handle).await
    }
}
