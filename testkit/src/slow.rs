//! The workloads that a slow store must sustain. They run in virtual time and on real servers.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::{join_all, join4};
use leasehold::raw::Env;
use leasehold::raw::limits::DEFAULT_TTL;
use leasehold::raw::runtime::timeout_at;
use leasehold::recipes::Schedule;
use leasehold::{Client, Lease, Lock};

const LEASES: u32 = 100;
/// The leases' renewals fall due at different times within this period.
const AGE_RANGE: Duration = Duration::from_secs(6);
const JOB_INTERVAL: Duration = Duration::from_secs(5);
const BURST_WAIT: Duration = Duration::from_secs(900);

/// A client whose store becomes slow.
pub struct Workload {
    /// The clock of both clients.
    pub env: Env,
    /// The client under test.
    pub client: Client,
    /// Another client of the store, for which it stays fast.
    pub rival: Client,
}

/// What a client has completed during a fault, beside keeping its leases.
#[derive(Default, Debug)]
pub struct Progress {
    /// Acquires and releases of free locks.
    pub cycles: Cell<u32>,
    /// Runs of a scheduled job.
    pub ticks: Cell<u32>,
}

impl Workload {
    /// Holds 100 leases at the default ttl and leads an election. It then runs `fault`, free locks and a
    /// job for `duration`.
    ///
    /// # Panics
    /// If a lease is lost, the job fails, or the rival gets one of the locks.
    pub async fn hold_leases(&self, duration: Duration, fault: impl Future) -> Progress {
        let Self { env, client, rival } = self;
        let has_recipes = client.capabilities().expect("the client is open").kv;
        let mut leadership = None;
        if has_recipes {
            leadership = Some(client.election("leader").campaign().await.expect("elected"));
        }
        let leases = join_all((0..LEASES).map(|index| self.acquire_staggered(index))).await;
        let progress = Progress::default();
        let job = async {
            if has_recipes {
                self.run_job(&progress.ticks).await;
            }
        };
        let contend = async {
            let _lease = lock(rival, "held", 0).await.expect("the rival waits");
            assert!(!leases[0].is_held(), "two holders");
        };
        let work = join4(fault, self.cycle(&progress.cycles), job, contend);
        timeout_at(env, env.now() + duration, work).await;
        let lost: Vec<_> = leases.iter().filter_map(Lease::lost_reason).collect();
        assert!(lost.is_empty(), "{} of {LEASES} leases were lost: {}", lost.len(), lost[0]);
        assert!(leadership.is_none_or(|it| it.lease().is_held()), "the leadership was lost");
        progress
    }

    /// Acquires and releases `count` free locks at once. Every other call does not wait.
    ///
    /// # Panics
    /// Unless each is granted with at least a third of `ttl` left.
    pub async fn burst(&self, count: u32, ttl: Duration) {
        let cycle = async |index: u32| {
            let lock = lock(&self.client, "burst", index).ttl(ttl);
            let lease = if index.is_multiple_of(2) {
                lock.wait(BURST_WAIT).await.expect("granted")
            } else {
                lock.try_acquire().await.expect("a response").expect("the lock is free")
            };
            assert!(lease.remaining() > ttl / 3, "only {:?} are left", lease.remaining());
            lease.release().await;
        };
        join_all((0..count).map(cycle)).await;
    }

    /// Acquires free locks of each kind, with a `wait` that is shorter than a round trip.
    ///
    /// # Panics
    /// If one is not granted.
    pub async fn wait_briefly(&self, wait: Duration) {
        let client = &self.client;
        let _single = client.lock("single").wait(wait).await.expect("a lock");
        let pair = client.multi_lock([client.lock("a"), client.lock("b")]);
        let _pair = pair.wait(wait).acquire().await.expect("both locks");
        let modes = client.capabilities().expect("the client is open").modes;
        let mut shared = Vec::new();
        if modes.shared {
            shared.extend(vec![client.rwlock("readers").read(); 40]);
        }
        if modes.permits {
            shared.extend(vec![client.semaphore("permits", 3).permits(1); 3]);
        }
        for result in join_all(shared.into_iter().map(async |lock| lock.wait(wait).await)).await {
            let _shared = result.expect("a shared lease");
        }
    }

    async fn acquire_staggered(&self, index: u32) -> Lease {
        self.env.sleep_until(self.env.now() + AGE_RANGE * index / LEASES).await;
        lock(&self.client, "held", index).ttl(DEFAULT_TTL).await.expect("granted")
    }

    /// A plain acquire may fail, because it does not outlive a denial.
    async fn cycle(&self, count: &Cell<u32>) {
        for index in 0.. {
            if let Ok(lease) = lock(&self.client, "free", index).await {
                lease.release().await;
                count.set(count.get() + 1);
            }
            self.env.sleep_until(self.env.now() + Duration::from_secs(1)).await;
        }
    }

    async fn run_job(&self, count: &Cell<u32>) {
        let job = self.client.scheduled("job", Schedule::every(JOB_INTERVAL).expect("valid"));
        while let Some(tick) = job.next_tick().await.expect("the job goes on") {
            count.set(count.get() + 1);
            tick.lease().release().await;
        }
    }
}

/// Returns the lock with the number `index`. Some are in each mode that the store has.
fn lock(client: &Client, prefix: &str, index: u32) -> Lock {
    let modes = client.capabilities().expect("the client is open").modes;
    let name = format!("{prefix}-{index}");
    match index % 5 {
        1 if modes.shared => client.rwlock(name).read(),
        2 if modes.permits => client.semaphore(name, 2).permits(1),
        _ => client.lock(name),
    }
}
