//! What the simulated clients do.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use leasehold::raw::sys::lock;
use leasehold::{Client, Lease, Lock, Name};
use leasehold_record::Key;

use super::World;
use crate::sim::scheduler::Incarnation;
use crate::sim::{MS, SECOND};

/// The locks take turns, so that each is unused for long enough to be swept.
const LOCKS: [&str; 2] = ["a", "b"];
const TURN: u64 = 35 * SECOND;
const SEMAPHORE: &str = "s";
const CAPACITY: u32 = 2;
const LONG_TTL: Duration = Duration::from_secs(3600);

pub(super) struct Worker {
    pub(super) world: Arc<World>,
    pub(super) process: Incarnation,
    pub(super) client: Client,
}

impl Worker {
    pub(super) async fn run(self) {
        while self.world.is_active() {
            match self.world.random.below(10) {
                0..4 => self.use_lock().await,
                4 => self.use_semaphore().await,
                5 => self.resume_ticket().await,
                6 | 7 => self.use_new_lock().await,
                _ => self.update_entry().await,
            }
            self.sleep(self.world.random.exponential(300 * MS)).await;
        }
        // A client that is dropped would close.
        std::future::pending::<()>().await;
    }

    async fn use_lock(&self) {
        let random = &self.world.random;
        let name = LOCKS[(self.world.scheduler.now() / TURN) as usize % LOCKS.len()];
        let is_fair = !random.one_in(5);
        let Some(lease) = self.acquire(self.client.lock(name).fair(is_fair).ttl(self.ttl())).await
        else {
            return;
        };
        let token = lease.fencing_token().expect("the store has tokens");
        if lease.is_held() {
            lock(&self.world.oracle).on_token(&self.world.scheduler, name, token);
        }
        self.hold(&lease, name, 1).await;
        if is_fair && random.one_in(4) {
            let ticket = lease.detach().await.map(|ticket| (ticket, name, token));
            lock(&self.world.tickets).extend(ticket);
        } else {
            lease.release().await;
        }
    }

    async fn use_semaphore(&self) {
        let permit = self.client.semaphore(SEMAPHORE, CAPACITY).permits(1).ttl(self.ttl());
        if let Some(lease) = self.acquire(permit).await {
            self.hold(&lease, SEMAPHORE, CAPACITY as usize).await;
            lease.release().await;
        }
    }

    /// A ticket may be tried more than once, as when a queue delivers a job twice.
    async fn resume_ticket(&self) {
        let World { tickets, random, oracle, scheduler, .. } = &*self.world;
        let taken =
            if random.one_in(2) { lock(tickets).pop() } else { lock(tickets).last().cloned() };
        let Some((ticket, name, token)) = taken else { return };
        let Ok(lease) = self.client.resume(&ticket).await else { return };
        lock(oracle).counts.transfers += 1;
        if lease.fencing_token().ok() != Some(token) {
            lock(oracle).fail(scheduler, "O2 a ticket has changed its token");
        }
        self.hold(&lease, name, 1).await;
        lease.release().await;
    }

    /// No later write hides a lease that this attempt leaves behind. The new record also starts a sweep.
    async fn use_new_lock(&self) {
        let name = Name::new(format!("once-{:x}", self.world.random.next())).expect("a valid name");
        lock(&self.world.oracle).expect_free_at_end(name.clone(), self.process);
        if let Some(lease) = self.acquire(self.client.lock(name.as_str()).ttl(LONG_TTL)).await {
            lease.release().await;
        }
    }

    /// Writes a unique value, and compares the result with what the store has applied.
    async fn update_entry(&self) {
        let World { random, scheduler, server, oracle, .. } = &*self.world;
        let store = self.client.store().expect("the client is open");
        let kv = store.kv().expect("the store has entries");
        let name = Name::new("entry").expect("a valid name");
        let Ok(found) = kv.get(&name).await else { return };
        let expected = found.map_or(0, |entry| entry.version);
        let value = random.next().to_be_bytes();
        let ttl = random.one_in(2).then(|| self.ttl());
        let started = scheduler.local_now(self.process.node);
        let Ok((written, entry)) = kv.compare_and_set(&name, expected, &value, ttl).await else {
            return;
        };
        let encoded = BASE64_STANDARD.encode(value);
        let key = Key::entry(&name);
        let copies = lock(server)
            .history
            .iter()
            .filter(|it| it.0 == key && it.1.0.contains(&encoded))
            .count();
        if copies > 1 || (written && (copies == 0 || entry.is_none_or(|it| it.version <= expected)))
        {
            lock(oracle)
                .fail(scheduler, &format!("O3 a write was applied {copies} times: {written}"));
        }
        lock(oracle).counts.entry_writes += u64::from(written);
        let Some(ttl) = ttl.filter(|_| written) else { return };
        self.sleep(ttl.as_nanos() as u64 * 8 / 10).await;
        let is_missing = matches!(kv.get(&name).await, Ok(None));
        let is_current = lock(server).records.get(&key).is_some_and(|it| it.0.contains(&encoded));
        let is_early = scheduler.local_now(self.process.node) < started + ttl * 99 / 100;
        if is_missing && is_current && is_early {
            lock(oracle).fail(scheduler, "O6 an entry has expired early");
        }
    }

    async fn acquire(&self, requested: Lock) -> Option<Lease> {
        let lease = match self.world.random.choose(&[0, 0, 300, 2000, 8000]) {
            0 => requested.try_acquire().await.ok()?.ok(),
            millis => requested.wait(Duration::from_millis(millis)).await.ok(),
        };
        lock(&self.world.oracle).counts.grants += u64::from(lease.is_some());
        lease
    }

    /// Holds `lease` for a while, and claims the lock for as long as the lease says that it is valid.
    async fn hold(&self, lease: &Lease, name: &'static str, capacity: usize) {
        let World { scheduler, oracle, random, .. } = &*self.world;
        let claim = lock(oracle).new_claim(name, capacity);
        let end = scheduler.now() + random.exponential(random.choose(&[100 * MS, 3 * SECOND]));
        while scheduler.now() < end && lease.is_held() {
            let deadline = scheduler.local_now(self.process.node) + lease.remaining();
            let until = scheduler.to_global(self.process.node, deadline.as_nanos());
            lock(oracle).claim_until(scheduler, claim, until);
            lock(oracle).check_deadline(&lock(&self.world.server), scheduler, name, until);
            self.sleep(100 * MS).await;
        }
        lock(oracle).counts.losses += u64::from(!lease.is_held());
        lock(oracle).claim_until(scheduler, claim, 0);
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(self.world.random.choose(&[1, 2, 6]))
    }

    async fn sleep(&self, nanos: u64) {
        self.world.scheduler.sleep_until(self.world.scheduler.now() + nanos).await;
    }
}

/// Returns whether a process that has never seen the locks gets each without waiting.
pub(super) async fn try_each_lock_once(world: Arc<World>, client: Client) -> bool {
    for name in LOCKS {
        let Ok(Ok(lease)) = client.lock(name).try_acquire().await else { return false };
        let token = lease.fencing_token().expect("the store has tokens");
        lock(&world.oracle).on_token(&world.scheduler, name, token);
    }
    let all_permits = client.semaphore(SEMAPHORE, CAPACITY).permits(CAPACITY);
    matches!(all_permits.try_acquire().await, Ok(Ok(_)))
}
