//! One user: takes locks, keeps them for a while, gives them back or fails to.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::Runtime;
use leasehold::store::ForceReleaseOptions;
use leasehold::{Client, ErrorKind, Owner};

use super::Stage;
use crate::SeededRandom;
use crate::sim::fault::{Fault, spread};
use crate::sim::kernel::Life;

/// Counts as at work until it is dropped, with its process or by itself.
struct AtWork(Arc<Stage>);

impl Drop for AtWork {
    fn drop(&mut self) {
        self.0.left();
    }
}

/// What the users of one client share.
pub(super) struct Home {
    client: Client,
    runtime: Arc<Runtime>,
    /// One of them shut the client down.
    over: AtomicBool,
}

impl Home {
    pub(super) fn new(client: Client, runtime: Arc<Runtime>) -> Self {
        Self { client, runtime, over: AtomicBool::new(false) }
    }
}

pub(super) struct Session {
    pub(super) stage: Arc<Stage>,
    pub(super) life: Life,
    home: Arc<Home>,
    pub(super) client: Client,
    pub(super) random: SeededRandom,
    /// For what it takes more than once.
    pub(super) owner: Option<Owner>,
    _at_work: AtWork,
}

impl Session {
    pub(super) fn new(
        stage: Arc<Stage>,
        life: Life,
        home: Arc<Home>,
        random: SeededRandom,
    ) -> Self {
        let (at_work, client) = (AtWork(Arc::clone(&stage)), home.client.clone());
        let owner = if stage.mix.owners { client.new_owner().ok() } else { None };
        Self { stage, life, home, client, random, owner, _at_work: at_work }
    }

    pub(super) async fn run(self) {
        let swarm = &self.stage.net.swarm;
        let (evicts, shuts) = (swarm.has(Fault::Evict), swarm.has(Fault::Shutdown));
        while !self.is_shut() && self.stage.take() {
            match self.random.below(40) {
                0 => self.inspect().await,
                1 if evicts => self.evict().await,
                10 if shuts && self.one_in(3) => self.shut_down().await,
                2..=9 if self.stage.mix.several => self.several().await,
                _ => self.tenure().await,
            }
            self.rest(self.stage.think_ms).await;
        }
        if !self.is_shut() {
            self.last_lock().await;
        }
    }

    /// Whether its client was shut down.
    pub(super) fn is_shut(&self) -> bool {
        self.home.over.load(Ordering::Relaxed)
    }

    /// The process ends its client, which others may be using, and lives on with another.
    async fn shut_down(&self) {
        let (judge, machine) = (&self.stage.judge, self.life.machine);
        if self.home.over.swap(true, Ordering::Relaxed) {
            return;
        }
        judge.struck(Fault::Shutdown, judge.at(machine));
        judge.note(|| format!("m{machine} shuts its client down"));
        let grace = Duration::from_millis(self.random.below(2000));
        let done = self.client.close(grace).await;
        judge.note(|| format!("m{machine} has shut it down: {done}"));
        self.stage.open(self.life, &self.home.runtime);
    }

    /// Takes a lock that nobody else knows, and gives it back. No fault strikes any more by now: a client that
    /// can't do this after all that it went through keeps its user at work, which is noticed (O5).
    async fn last_lock(&self) {
        let judge = &self.stage.judge;
        let name = format!("last-{}-{:016x}", self.life.machine, self.random.next());
        let lock = self.client.lock(&name).ttl(Duration::from_secs(2));
        let mut unsure = false;
        loop {
            match lock.clone().try_acquire().await {
                Ok(Some(lease)) => {
                    lease.release().await;
                    return;
                }
                // An ask that was never answered may have taken it.
                Ok(None) if unsure => {}
                Ok(None) => return judge.accuse(format!("O5: {name} is taken, and by nobody")),
                Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                    judge.note(|| format!("m{} can't take {name}: {error}", self.life.machine));
                    unsure = true;
                }
                Err(error) => return judge.accuse(format!("O5: {name} can't be had: {error}")),
            }
            self.rest(300).await;
        }
    }

    /// Lets around `mean` ms pass on this machine.
    pub(super) async fn rest(&self, mean: u64) {
        self.sleep(Duration::from_micros(spread(&self.random, mean * 1000))).await;
    }

    pub(super) async fn sleep(&self, span: Duration) {
        let kernel = &self.stage.kernel;
        let until = kernel.boot(self.life.machine) + span;
        let at = kernel.clock(self.life.machine).when(i128::from(until.as_nanos()));
        kernel.sleep(at).await;
    }

    pub(super) fn lock(&self) -> usize {
        usize::try_from(self.random.below(self.stage.mix.places.len() as u64)).unwrap_or_default()
    }

    pub(super) fn one_in(&self, count: u64) -> bool {
        self.random.below(count) == 0
    }

    async fn inspect(&self) {
        let name = &self.stage.mix.places[self.lock()].name;
        if self.one_in(4) {
            let _ = self.client.list("", None, 10).await;
        } else {
            let _ = self.client.inspect(name).await;
        }
    }

    async fn evict(&self) {
        let name = &self.stage.mix.places[self.lock()].name;
        let judge = &self.stage.judge;
        judge.struck(Fault::Evict, judge.at(self.life.machine));
        judge.note(|| format!("m{} evicts {name}", self.life.machine));
        let why = ForceReleaseOptions::because("for a test");
        let _ = self.client.force_release(name, &why).await;
    }
}
