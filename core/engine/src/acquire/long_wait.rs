//! Warns about a wait without a limit that drags on, because its program would otherwise hang silently.

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use super::timeout::describe_holder;
use super::{Attempt, LockSpec};
use crate::Name;
use crate::options::{LONG_WAIT, WaitTimeout};
use crate::sys::{BootTime, lock};

/// A client warns about at most [`MAX_WARNINGS`] locks in this time, and once about each.
const WARNING_WINDOW: Duration = Duration::from_secs(60);
const MAX_WARNINGS: usize = 3;
/// After this time, the warning is written without the holder.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A client's recent warnings.
#[derive(Default)]
pub(super) struct WarningLimit(Mutex<Vec<(Name, BootTime)>>);

impl WarningLimit {
    /// Returns whether a warning about lock `name` may be written, and if so counts it.
    fn admit(&self, name: &Name, now: BootTime) -> bool {
        let mut recent = lock(&self.0);
        recent.retain(|(_, at)| now.since(*at) < WARNING_WINDOW);
        if recent.len() >= MAX_WARNINGS || recent.iter().any(|(other, _)| other == name) {
            return false;
        }
        recent.push((name.clone(), now));
        true
    }
}

impl Attempt {
    /// Warns once the call has been queued for [`LONG_WAIT`]. It never completes.
    pub(super) async fn watch_wait(&self, spec: &LockSpec) -> Infallible {
        if let Some(call) = &spec.call
            && spec.options.wait == WaitTimeout::Unbounded
            && !spec.is_standby
        {
            call.queued().await;
            Box::pin(self.warn_after_long_wait(&spec.name)).await;
        }
        std::future::pending().await
    }

    async fn warn_after_long_wait(&self, name: &Name) {
        let env = &self.runtime.env;
        env.sleep_until(env.now() + LONG_WAIT).await;
        if !self.acquirer.warnings.admit(name, env.now()) {
            return;
        }
        let lock = self.look_up(name, env.now() + LOOKUP_TIMEOUT).await;
        let holder = lock.as_ref().map(|lock| describe_holder(lock, 1)).unwrap_or_default();
        let message = format!(
            "still waiting after {LONG_WAIT:?} for lock {name}{holder}. The wait has no limit: \
             set the option `wait` to fail instead"
        );
        env.log(move || tracing::warn!("{message}"));
    }
}
