//! That the oracles notice what a sound library never does.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::Runtime;
use leasehold::store::memory::MemoryStore;
use leasehold::{Client, ClientOptions, MultiLease};

use super::ops::Handle;
use super::{Ask, Judge};
use crate::sim::kernel::Kernel;
use crate::sim::mix::{Family, How, Place};
use crate::sim::rate::Rate;

const MS: u64 = 1_000_000;

/// One machine, one lock, and an attempt for it that begins at true time `at`.
fn attempt(at: u64) -> (Arc<Kernel>, Arc<Judge>, std::ops::Range<usize>) {
    let kernel = Kernel::new(1, &[Rate { start: 1_000_000_000_000, ppb: 0 }]);
    let place = Place { name: "lock".to_owned(), family: Family::Alone };
    let judge = Judge::new(Arc::clone(&kernel), vec![place], 1, 0, false);
    kernel.run(at, || false);
    let (how, ttl) = (How::Alone, 1000 * MS);
    let ask = Ask { lock: 0, how, wait: None, queues: false, ttl, kept: true };
    let ops = judge.begin(kernel.life(0), &[ask]);
    (kernel, judge, ops)
}

#[test]
fn a_store_that_is_there_must_be_found() {
    let (_, judge, ops) = attempt(20_000 * MS);
    judge.disturbed(None, 15_000 * MS);
    judge.unavailable(&ops);
    assert!(!judge.guilty(), "a fault has late effects");
    let (_, judge, ops) = attempt(20_000 * MS);
    judge.disturbed(None, 5_000 * MS);
    judge.unavailable(&ops);
    assert!(judge.guilty());
}

#[test]
fn a_loss_that_nobody_is_told_of_is_noticed() {
    let (kernel, judge, ops) = attempt(0);
    let sys = kernel.sys(kernel.life(0));
    let store = MemoryStore::new(Arc::default(), sys.clock());
    let runtime = Some(Arc::new(Runtime::new(sys)));
    let options = ClientOptions { runtime, ..ClientOptions::default() };
    let client = Client::from_queue_backend(Arc::new(store), options).expect("a client");
    let had = Arc::<OnceLock<Arc<MultiLease>>>::default();
    let slot = Arc::clone(&had);
    let take = async move {
        let lock = client.lock("lock").ttl(Duration::from_millis(200)).auto_renew(false);
        let lease = lock.acquire().await.expect("it is free");
        // Nobody listens: as if the watchdog said nothing.
        let _ = slot.set(Arc::new(MultiLease::from(lease)));
    };
    kernel.spawn(kernel.life(0), Box::pin(take));
    kernel.run(MS, || false);
    {
        let mut state = judge.state();
        let op = &mut state.ops[ops.start];
        (op.held, op.handle) = (true, Handle::new(had.get().expect("it was granted"), 0));
    }
    kernel.run(300 * MS, || false);
    judge.look(0);
    assert!(!judge.guilty(), "the watchdog may have its turn after this look");
    judge.paused(0, 400 * MS);
    kernel.run(400 * MS, || false);
    judge.look(0);
    assert!(!judge.guilty(), "a machine that stands still tells nobody");
    kernel.run(500 * MS, || false);
    judge.look(0);
    assert!(judge.guilty());
}
