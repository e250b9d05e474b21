//! Calls a credentials provider, which is user code, so that it cannot stall renewals.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Credentials, CredentialsProvider};
use crate::runtime::timeout_at;
use crate::sys::{BootTime, Env, lock};
use crate::{Error, ErrorKind, Result};

const PROVIDER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a renewal waits for the provider, before it uses the previous credentials.
const RENEWAL_PROVIDER_TIMEOUT: Duration = Duration::from_millis(200);

/// A provider, and the credentials that it last returned.
pub struct ProviderCache {
    provider: Arc<dyn CredentialsProvider>,
    last_provided: Arc<Mutex<Option<Credentials>>>,
}

impl ProviderCache {
    /// Creates an empty cache.
    pub fn new(provider: Arc<dyn CredentialsProvider>) -> Self {
        Self { provider, last_provided: Arc::default() }
    }

    /// Returns the credentials for a new connection. The provider never runs on the watchdog thread.
    pub async fn get(&self, env: &Env, for_renewals: bool) -> Result<Credentials> {
        let (sender, receiver) = oneshot::channel();
        let task_env = env.clone();
        let provider = Arc::clone(&self.provider);
        let last_provided = Arc::clone(&self.last_provided);
        env.spawn(Box::pin(async move {
            let deadline = task_env.now() + PROVIDER_TIMEOUT;
            let Some(result) = timeout_at(&task_env, deadline, provider.credentials()).await else {
                return;
            };
            if let Ok(credentials) = &result {
                *lock(&last_provided) = Some(credentials.clone());
            }
            let _ = sender.send(result);
        }));
        let previous = lock(&self.last_provided).clone().filter(|_| for_renewals);
        let deadline = match previous {
            Some(_) => env.now() + RENEWAL_PROVIDER_TIMEOUT,
            None => BootTime::NEVER,
        };
        let error = Error::new(ErrorKind::StoreUnavailable, "the credentials provider failed");
        match timeout_at(env, deadline, receiver).await {
            Some(Ok(Ok(credentials))) => Ok(credentials),
            Some(Ok(Err(cause))) => previous.ok_or(error.with_source(cause)),
            _ => previous.ok_or(error),
        }
    }
}
