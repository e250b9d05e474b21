//! Where the waiters of one client stand in the store's queues, and who is about to join them.
//!
//! Those who stand side by side hold a tenure in turn (run.rs), so who asks for a lock that others of its
//! client wait for does so together with the next of them: at most [`TOGETHER`] later, while the lock is not
//! idle and those in the queue go first anyway. In one request, too: so only where the store is far away.
//! The trap: a limit that hardly ever comes still wakes a thread where it is nearer than all others, and that costs
//! more than a hand-off. So it is a longer one while a tenure goes from hand to hand, whose end is told.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::Name;
use crate::runtime::timeout_at;
use crate::store::Company;
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, Env};

/// How much later an ask may go out so that it stands beside others.
const TOGETHER: Duration = Duration::from_millis(1);
/// The same while the lock goes from hand to hand in its own client, which takes a small part of the other: only the
/// last of them may keep it for longer.
const IN_TURN: Duration = Duration::from_millis(10);

/// One client's, by lock. Names that nobody waits for leave nothing behind.
#[derive(Default)]
pub(super) struct Lines(Mutex<HashMap<Name, Line>>);

#[derive(Default)]
struct Line {
    /// In the store's queue.
    waiting: usize,
    /// Runs that are under way, but for those that others than this client's wait for.
    runs: usize,
    followed: usize,
    /// Of both, those that were handed on.
    handed: usize,
    /// About to ask, or asking after a run that others followed.
    coming: usize,
    /// Such a run has ended, and nobody has got a place in the queue since.
    released: bool,
    go: Arc<Notify>,
}

impl Lines {
    /// One more stands in the store's queue, until its place is dropped.
    pub(super) fn join(self: &Arc<Self>, name: &Name) -> Place {
        if let Some(line) = self.locked().get_mut(name) {
            line.released = false;
        }
        self.stand(name, |line| &mut line.waiting)
    }

    /// A tenure goes from hand to hand, until the place is dropped. Where others wait behind it (`followed`)
    /// the store has to hear of its end before it hears of those who ask anew.
    pub(super) fn run(self: &Arc<Self>, name: &Name, followed: bool) -> Place {
        self.stand(name, if followed { |line| &mut line.followed } else { |line| &mut line.runs })
    }

    /// It was handed on, for the first time.
    pub(super) fn hand(self: &Arc<Self>, name: &Name) -> Place {
        self.stand(name, |line| &mut line.handed)
    }

    fn stand(self: &Arc<Self>, name: &Name, among: Among) -> Place {
        *among(self.locked().entry(name.clone()).or_default()) += 1;
        Place(ForkLocal::new((Arc::clone(self), name.clone(), among)))
    }

    /// Waits until those who ask for the lock should do so together.
    ///
    /// Who is let go by the end of a run that others wait behind keeps a place: by this the run's last holder sees it, and
    /// asks with it, also where more of this client wait. Left behind, it would hold the lock alone, and be the reason why
    /// the next run's last holder is left behind. After another run the store is to hear of the ask before the release, or
    /// finds nobody to hand the lock to.
    pub(super) async fn come(
        self: &Arc<Self>,
        env: &Env,
        name: &Name,
        give_up: BootTime,
    ) -> (Company, Option<Place>) {
        let (go, most) = match self.locked().get(name) {
            None => return (Company::None, None),
            Some(line) if line.is_open() || line.released && line.followed == 0 => {
                return (Company::Queued, None);
            }
            Some(line) => {
                let most = if line.handed > 0 { IN_TURN } else { TOGETHER };
                (Arc::clone(&line.go).notified_owned(), most)
            }
        };
        let coming = self.stand(name, |line| &mut line.coming);
        timeout_at(env, give_up.min(env.now() + most), go).await;
        let released = self.locked().get(name).is_some_and(|line| line.released);
        if released { (Company::Releasing, Some(coming)) } else { (Company::Queued, None) }
    }

    fn locked(&self) -> MutexGuard<'_, HashMap<Name, Line>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Line {
    /// Whether who comes now may ask at once.
    fn is_open(&self) -> bool {
        self.waiting == 0 && self.followed == 0
    }
}

/// What somebody counts among.
type Among = fn(&mut Line) -> &mut usize;

/// Somebody of this client who has to do with the queue of a lock, until this is dropped.
pub(super) struct Place(ForkLocal<(Arc<Lines>, Name, Among)>);

impl Drop for Place {
    fn drop(&mut self) {
        if self.0.forked() {
            return;
        }
        let (lines, name, among) = &*self.0;
        let mut lines = lines.locked();
        let Some(line) = lines.get_mut(name) else { return };
        let before = (line.is_open(), line.handed, line.followed);
        *among(line) -= 1;
        line.released |= line.followed < before.2;
        // Also where a tenure ended before all had it: the others may wait for long.
        let go = line.is_open() && !before.0 || line.handed < before.1;
        let go = go.then(|| Arc::clone(&line.go));
        if line.waiting + line.runs + line.followed + line.handed + line.coming == 0 {
            lines.remove(name);
        }
        drop(lines);
        if let Some(go) = go {
            go.notify_waiters();
        }
    }
}
