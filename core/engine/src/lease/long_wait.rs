//! Warns about a wait without a limit that drags on, because its program would otherwise hang silently.

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use super::ClientContext;
use crate::Name;
use crate::options::LONG_WAIT;
use crate::sys::{BootTime, lock};

/// A client warns about at most [`MAX_WARNINGS`] names in this time, and once about each.
const WARNING_WINDOW: Duration = Duration::from_secs(60);
const MAX_WARNINGS: usize = 3;

/// A client's recent warnings.
#[derive(Default)]
struct WarningLimit(Mutex<Vec<(Name, BootTime)>>);

impl WarningLimit {
    /// Returns whether a warning about `name` may be written, and if so counts it.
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

impl ClientContext {
    /// Warns once, after [`LONG_WAIT`] or as soon after it as the client's limit allows. `subject` says
    /// what the caller waits for, and is polled only then.
    pub(crate) async fn warn_of_long_wait(
        &self,
        name: &Name,
        subject: impl Future<Output = String>,
    ) -> Infallible {
        let env = &self.runtime.env;
        let started = env.now();
        env.sleep_until(started + LONG_WAIT).await;
        while !self.extension::<WarningLimit>().admit(name, env.now()) {
            env.sleep_until(env.now() + WARNING_WINDOW).await;
        }
        let seconds = env.now().since(started).as_secs();
        let subject = subject.await;
        env.log(move || {
            tracing::warn!("still waiting after {seconds}s, without a limit, for {subject}");
        });
        std::future::pending().await
    }

    /// Awaits `wait`, which is for the `kind` of thing called `name`. Without a `deadline`, it warns if
    /// that takes long.
    #[cfg(feature = "recipes")]
    pub(crate) async fn watching<T>(
        &self,
        kind: &str,
        name: &Name,
        deadline: BootTime,
        wait: impl Future<Output = T>,
    ) -> T {
        if deadline != BootTime::NEVER {
            return wait.await;
        }
        let warning = self.warn_of_long_wait(name, async { format!("{kind} {name}") });
        let Err(result) = crate::runtime::run_unless(wait, warning).await;
        result
    }
}
