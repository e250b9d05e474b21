//! The client processes. Each has its own runtime and client, and a few workers that share them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use leasehold::internal::redis::RedisConfig;
use leasehold::raw::Runtime;
use leasehold::raw::queue::QueueStore;
use leasehold::{Client, ClientOptions, MultiLease};

use super::worker::Worker;
use crate::SeededRandom;
use crate::backend::redis_on;
use crate::sim::checker::Checker;
use crate::sim::mix::WorkloadMix;
use crate::sim::net::{Network, SimConnector};
use crate::sim::scheduler::{Incarnation, Scheduler};

/// The number of operations in a schedule.
const OPERATION_BUDGET: u64 = 230;

/// The state that all workers of a schedule share.
pub(crate) struct Cluster {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) checker: Arc<Checker>,
    pub(crate) net: Arc<Network>,
    pub(crate) mix: WorkloadMix,
    /// The ttls that workers choose from.
    pub(super) ttls_ms: [u64; 2],
    pub(super) mean_hold_ms: u64,
    /// The mean pause between two operations of a worker.
    pub(super) mean_think_ms: u64,
    pub(super) active_workers: AtomicU64,
    workers_per_client: u64,
    /// The number of operations left.
    budget: AtomicU64,
    stopped: AtomicBool,
    random: SeededRandom,
    leaked: Mutex<Vec<Arc<MultiLease>>>,
}

/// The state that the workers of one client share.
pub(super) struct ClientState {
    pub(super) client: Client,
    pub(super) runtime: Arc<Runtime>,
    /// Whether a worker has closed the client.
    pub(super) closed: AtomicBool,
}

impl Cluster {
    pub(crate) fn new(net: Arc<Network>, mix: WorkloadMix, random: SeededRandom) -> Arc<Self> {
        Arc::new(Self {
            scheduler: Arc::clone(&net.scheduler),
            checker: Arc::clone(&net.checker),
            net,
            mix,
            ttls_ms: [(); 2].map(|()| random.choose(&[150, 500, 1000, 2000, 4000, 9000, 30_000])),
            mean_hold_ms: random.choose(&[5, 50, 400, 1500]),
            mean_think_ms: random.choose(&[5, 50, 300]),
            active_workers: AtomicU64::new(0),
            workers_per_client: random.choose(&[1, 2, 3]),
            budget: AtomicU64::new(OPERATION_BUDGET),
            stopped: AtomicBool::new(false),
            random,
            leaked: Mutex::default(),
        })
    }

    pub(crate) fn start_process(self: &Arc<Self>, node: usize) {
        if self.is_stopped() {
            return;
        }
        let process = self.scheduler.incarnation(node);
        self.checker.trace(|| format!("n{node} starts (incarnation {})", process.number));
        self.start_client(process, &Arc::new(Runtime::new(self.scheduler.env(process))));
    }

    /// Creates a client in `process` and spawns its workers.
    #[allow(clippy::expect_used, reason = "a schedule cannot run without its clients")]
    pub(super) fn start_client(self: &Arc<Self>, process: Incarnation, runtime: &Arc<Runtime>) {
        if self.is_stopped() {
            return;
        }
        let connector = SimConnector { net: Arc::clone(&self.net), process };
        let env = self.scheduler.env(process);
        let store = QueueStore::new(redis_on(connector, &env, &RedisConfig::default()), &env);
        let options = ClientOptions::default().runtime(Arc::clone(runtime));
        let shared = Arc::new(ClientState {
            client: Client::from_store(Arc::new(store), options).expect("the options are valid"),
            runtime: Arc::clone(runtime),
            closed: AtomicBool::new(false),
        });
        for _ in 0..self.workers_per_client {
            let worker =
                Worker::new(Arc::clone(self), process, Arc::clone(&shared), self.random.fork());
            self.scheduler.spawn(process, Box::pin(worker.run()));
        }
    }

    /// Takes one operation from the budget. Returns false if the workload has ended.
    pub(super) fn take_operation(&self) -> bool {
        self.checker.count_operation();
        let previous = self
            .budget
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        previous.is_ok() && !self.is_stopped()
    }

    pub(crate) fn has_work(&self) -> bool {
        self.budget.load(Ordering::Relaxed) > 0 && !self.is_stopped()
    }

    pub(crate) fn reset_budget(&self) {
        self.budget.store(OPERATION_BUDGET, Ordering::Relaxed);
    }

    /// Prevents new operations.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Keeps a lease that its worker will neither release nor drop.
    pub(super) fn leak(&self, lease: Arc<MultiLease>) {
        self.leaked.lock().unwrap_or_else(PoisonError::into_inner).push(lease);
    }

    pub(crate) fn drop_leaked(&self) {
        let all = std::mem::take(&mut *self.leaked.lock().unwrap_or_else(PoisonError::into_inner));
        drop(all);
    }

    pub(crate) fn active_workers(&self) -> u64 {
        self.active_workers.load(Ordering::Relaxed)
    }
}
