//! Calls a credentials provider, which is user code, so that it cannot stall renewals.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Semaphore;

use super::{Credentials, CredentialsProvider};
use crate::runtime::timeout_at;
use crate::sys::{Env, lock};
use crate::{Error, ErrorKind, Result};

const PROVIDER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a renewal waits for the provider, before it uses the previous credentials.
const RENEWAL_PROVIDER_TIMEOUT: Duration = Duration::from_millis(200);
/// A provider that blocks cannot be cancelled, so each retry would otherwise take another thread.
const MAX_CONCURRENT_CALLS: usize = 16;

/// A provider, and the credentials that it last returned.
pub struct ProviderCache {
    provider: Arc<dyn CredentialsProvider>,
    last_provided: Arc<Mutex<Option<Credentials>>>,
    calls: Arc<Semaphore>,
}

impl ProviderCache {
    /// Creates an empty cache.
    pub fn new(provider: Arc<dyn CredentialsProvider>) -> Self {
        let calls = Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS));
        Self { provider, last_provided: Arc::default(), calls }
    }

    /// Returns the credentials for a new connection.
    pub async fn get(&self, env: &Env, for_renewals: bool) -> Result<Credentials> {
        let previous = lock(&self.last_provided).clone().filter(|_| for_renewals);
        let timeout = if previous.is_some() { RENEWAL_PROVIDER_TIMEOUT } else { PROVIDER_TIMEOUT };
        let error = Error::new(ErrorKind::StoreUnavailable, "the credentials provider failed");
        match timeout_at(env, env.now() + timeout, self.call(env)).await.flatten() {
            Some(Ok(credentials)) => Ok(credentials),
            Some(Err(cause)) => previous.ok_or(error.with_source(cause)),
            None => previous.ok_or(error),
        }
    }

    /// Returns `None` if the provider times out or panics. Its result is kept even if the caller is gone.
    async fn call(&self, env: &Env) -> Option<Result<Credentials>> {
        let permit = Arc::clone(&self.calls).acquire_owned().await;
        let task_env = env.clone();
        let provider = Arc::clone(&self.provider);
        let last_provided = Arc::clone(&self.last_provided);
        let call = env.spawn_user_code(async move {
            let _permit = permit;
            let deadline = task_env.now() + PROVIDER_TIMEOUT;
            let result = timeout_at(&task_env, deadline, provider.credentials()).await;
            if let Some(Ok(credentials)) = &result {
                *lock(&last_provided) = Some(credentials.clone());
            }
            result
        });
        call.await.ok().flatten()
    }
}
