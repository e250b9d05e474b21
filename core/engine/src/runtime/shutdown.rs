//! Cancels the calls of one client.

use std::sync::Mutex;

use tokio_util::sync::CancellationToken;

use crate::sys::lock;

/// Cancels the calls that are in progress, and optionally all later ones.
#[derive(Default)]
pub(crate) struct ShutdownSignal(Mutex<State>);

#[derive(Default)]
struct State {
    token: CancellationToken,
    permanent: bool,
}

impl ShutdownSignal {
    /// Returns the token for a call that starts now.
    pub(crate) fn token(&self) -> CancellationToken {
        lock(&self.0).token.clone()
    }

    /// Cancels all tokens returned so far. If `permanent`, later tokens are cancelled too.
    pub(crate) fn cancel(&self, permanent: bool) {
        let mut state = lock(&self.0);
        state.permanent |= permanent;
        let token =
            if state.permanent { state.token.clone() } else { std::mem::take(&mut state.token) };
        drop(state);
        token.cancel();
    }
}
