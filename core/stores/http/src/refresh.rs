//! Keeps credentials fresh. They are loaded before they expire, and never on the watchdog's thread, so
//! that a slow source does not delay a renewal.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::Shared;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use tokio::sync::oneshot;

use crate::GracePeriod;

/// How long a source may take. A program such as `aws eks get-token` can need several seconds.
pub const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long before their expiry credentials are replaced, unless that is more than half of their life.
const REFRESH_AHEAD: Duration = Duration::from_secs(300);
/// How often a file is read again. The kubelet replaces a token at 80 % of its life of at least 10 minutes.
const REREAD_INTERVAL: Duration = Duration::from_secs(60);
/// The least time between two loads, unless the server has rejected the credentials.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// Credentials as a source has returned them.
pub struct Loaded<T> {
    value: T,
    refresh_after: Duration,
    expires_after: Duration,
}

impl<T> Loaded<T> {
    /// Returns credentials that expire at `expiry`, in seconds since the epoch. Without one, they are used
    /// until the server rejects them.
    pub fn until(env: &Env, value: T, expiry: Option<i64>) -> Self {
        let Some(expiry) = expiry else {
            return Self { value, refresh_after: Duration::MAX, expires_after: Duration::MAX };
        };
        let expiry = Duration::from_secs(expiry.try_into().unwrap_or_default());
        // If the local clock is ahead, they may seem expired but still work.
        let life = expiry.saturating_sub(Duration::from_micros(env.timestamp().wall_us));
        let refresh_after = (life - REFRESH_AHEAD.min(life / 2)).max(MIN_INTERVAL);
        Self { value, refresh_after, expires_after: life.max(2 * MIN_INTERVAL) }
    }

    /// Returns credentials from files that may be replaced.
    pub fn from_files(value: T) -> Self {
        Self { value, refresh_after: REREAD_INTERVAL, expires_after: Duration::MAX }
    }
}

type Load<T> = Box<dyn Fn() -> BoxFuture<'static, Result<Loaded<T>>> + Send + Sync>;
type Loading<T> = Shared<oneshot::Receiver<Result<Arc<T>>>>;

/// A source of credentials, and its latest result.
pub struct Refreshed<T>(Arc<Inner<T>>);

struct Inner<T> {
    env: Env,
    load: Load<T>,
    state: Mutex<State<T>>,
    grace: GracePeriod,
}

struct State<T> {
    /// With its expiry.
    current: Option<(Arc<T>, BootTime)>,
    refresh_at: BootTime,
    loading: Option<Loading<T>>,
}

impl<T: Send + Sync + 'static> Refreshed<T> {
    /// Creates a cache that calls `load` at its first use.
    pub fn new<F>(env: &Env, load: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Loaded<T>>> + Send + 'static,
    {
        let state = State { current: None, refresh_at: BootTime::default(), loading: None };
        let load: Load<T> = Box::new(move || Box::pin(load()));
        Self(Arc::new(Inner {
            env: env.clone(),
            load,
            state: Mutex::new(state),
            grace: GracePeriod::default(),
        }))
    }

    /// Returns the credentials. It waits for the source only if there are none that have not expired.
    ///
    /// # Errors
    /// The source's error.
    pub async fn get(&self) -> Result<Arc<T>> {
        let loading = {
            let now = self.0.env.now();
            let mut state = lock(&self.0.state);
            state.current.take_if(|(_, expiry)| *expiry <= now);
            if let Some((current, _)) = state.current.clone() {
                if state.refresh_at <= now {
                    state.loading.get_or_insert_with(|| self.start_loading());
                }
                return Ok(current);
            }
            state.loading.get_or_insert_with(|| self.start_loading()).clone()
        };
        loading.await.unwrap_or_else(|_| Err(Error::closed()))
    }

    /// Forgets credentials that the server has rejected.
    pub fn discard(&self, rejected: &Arc<T>) {
        lock(&self.0.state).current.take_if(|(current, _)| Arc::ptr_eq(current, rejected));
    }

    fn start_loading(&self) -> Loading<T> {
        let (sender, receiver) = oneshot::channel();
        let inner = Arc::clone(&self.0);
        self.0.env.spawn(Box::pin(async move { drop(sender.send(inner.load().await)) }));
        receiver.shared()
    }
}

impl<T> Inner<T> {
    async fn load(&self) -> Result<Arc<T>> {
        let message = "the source of the credentials did not respond";
        let loaded = timeout_at(&self.env, self.env.now() + LOAD_TIMEOUT, (self.load)()).await;
        let loaded =
            loaded.unwrap_or_else(|| Err(Error::new(ErrorKind::StoreUnavailable, message)));
        let now = self.env.now();
        let mut state = lock(&self.state);
        state.loading = None;
        match loaded {
            Ok(Loaded { value, refresh_after, expires_after }) => {
                self.grace.on_success();
                state.refresh_at = now + refresh_after;
                Ok(Arc::clone(&state.current.insert((Arc::new(value), now + expires_after)).0))
            }
            Err(error) => {
                state.refresh_at = now + 5 * MIN_INTERVAL;
                if state.current.is_some() {
                    let error = error.clone();
                    self.env.log(move || tracing::warn!(%error, "could not refresh credentials"));
                }
                Err(self.grace.on_refusal(now, error))
            }
        }
    }
}
