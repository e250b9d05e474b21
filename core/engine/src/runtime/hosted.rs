//! The default environment of a build without an operating system, which its host supplies.

use std::sync::OnceLock;

use crate::sys::Env;
use crate::{Error, Result};

static FACTORY: OnceLock<fn() -> Env> = OnceLock::new();
static ENV: OnceLock<Env> = OnceLock::new();

/// Sets the function that creates the default environment. Only the first call has an effect.
///
/// `create` runs on first use, because Cloudflare Workers provide no randomness during start-up.
pub fn set_default_env(create: fn() -> Env) {
    let _ = FACTORY.set(create);
}

/// Returns the host's clock, randomness and executor.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) before [`set_default_env`] was called.
pub fn default_env() -> Result<Env> {
    let create = FACTORY.get().ok_or_else(|| {
        Error::invalid_input("a build without the feature `native` must call set_default_env first")
    })?;
    Ok(ENV.get_or_init(create).clone())
}

/// Runs `task` on the host's executor.
///
/// # Errors
/// The errors of [`default_env`].
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
    default_env().map(|env| env.spawn(Box::pin(task)))
}
