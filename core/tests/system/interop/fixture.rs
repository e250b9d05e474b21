//! A leasehold client and a third-party library that use the same lock on one server.

use std::process::Command;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use leasehold::{Client, Lease, block_on};
use leasehold_testkit::interop::{
    AcquireArgs, AcquireOutcome, Layout, Library, Monitor, Peer, ReleaseOutcome, WakeStrategy,
};
use leasehold_testkit::oracle::boot_nanos;
use leasehold_testkit::server::{RedisServer, Reply};
use leasehold_testkit::{Process, binary};

/// A ttl that does not expire during a test.
pub(super) const LONG_TTL: Duration = Duration::from_secs(60);
/// A ttl that tests wait out. Some libraries support only whole seconds.
pub(super) const SHORT_TTL: Duration = Duration::from_secs(2);
/// Allowance for scheduling delays on a loaded machine.
pub(super) const SLACK: Duration = Duration::from_secs(2);
/// Allowance for millisecond rounding in the client and the server.
pub(super) const CLOCK_TOLERANCE: Duration = Duration::from_millis(20);
/// How long leasehold may take to detect that a peer's lock is free. Peers do not notify leasehold,
/// so it polls about every 100 ms.
pub(super) const MAX_DETECTION_DELAY: Duration = Duration::from_millis(110).saturating_add(SLACK);
pub(super) const NAME: &str = "contended";
/// The prefix of leasehold's own key in dual mode.
pub(super) const NEW_PREFIX: &str = "new:";

/// How leasehold is configured to share a lock with the library.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    /// It uses its default string layout on the library's key.
    Plain,
    /// It uses the library's dialect.
    Dialect,
    /// It holds both its own key and the library's key.
    Dual,
}

impl Mode {
    pub(super) const ALL: [Self; 3] = [Self::Dialect, Self::Dual, Self::Plain];
}

pub(super) struct InteropFixture<'s> {
    pub(super) server: &'s RedisServer,
    pub(super) library: &'static Library,
    mode: Mode,
    /// The library's key for [`NAME`].
    pub(super) key: String,
    url: String,
    /// The lock name that leasehold maps to `key`.
    name: String,
    client: Client,
}

impl<'s> InteropFixture<'s> {
    pub(super) fn new(server: &'s RedisServer, library: &'static Library, mode: Mode) -> Self {
        let key = library.key(NAME);
        let (name, query) = match mode {
            Mode::Plain => (key.clone(), String::new()),
            Mode::Dialect => (NAME.to_owned(), format!("?dialect={}", library.dialect)),
            Mode::Dual => {
                (NAME.to_owned(), format!("?prefix={NEW_PREFIX}&dual={}", library.dialect))
            }
        };
        let url = server.url() + &query;
        let client = leasehold::connect(&url).expect("connect");
        Self { server, library, mode, key, url, name, client }
    }

    /// In dual mode, asserts whether leasehold's own key exists.
    pub(super) fn assert_new_key_exists(&self, expected: bool) {
        if self.mode == Mode::Dual {
            let count = self.server.admin(&["EXISTS", &format!("{NEW_PREFIX}{NAME}")]).integer();
            assert_eq!(count == 1, expected, "existence of leasehold's own key");
        }
    }

    pub(super) fn start_peer(&self) -> Peer {
        self.library
            .start(&self.server.url())
            .expect("on_peers checked that the library is available")
    }

    /// Starts a peer and makes it acquire the lock.
    pub(super) fn start_peer_holder(&self, args: AcquireArgs<'_>) -> Peer {
        let mut peer = self.start_peer();
        assert_eq!(peer.acquire(args), AcquireOutcome::Held);
        peer
    }

    /// Tries once to acquire the lock with leasehold.
    pub(super) fn try_acquire(&self) -> Option<Lease> {
        block_on(self.client.lock(&self.name).ttl(LONG_TTL).try_acquire())
            .expect("try_acquire")
            .ok()
    }

    /// Spawns a thread that acquires the lock with leasehold, and returns once it is queued.
    /// The thread returns the lease and the time of the grant.
    pub(super) fn spawn_waiter<'t>(
        &'t self,
        scope: &'t std::thread::Scope<'t, '_>,
    ) -> ScopedJoinHandle<'t, (Lease, u64)> {
        let handle = scope.spawn(|| {
            let lock = self.client.lock(&self.name).ttl(LONG_TTL).wait(LONG_TTL);
            let lease = lock.acquire_blocking().expect("acquire");
            (lease, boot_nanos())
        });
        let deadline = boot_nanos() + LONG_TTL.as_nanos() as u64;
        while block_on(self.client.inspect(&self.name)).expect("inspect").waiter_count != 1 {
            assert!(boot_nanos() < deadline, "the waiter was never queued");
            std::thread::sleep(Duration::from_millis(5));
        }
        handle
    }

    /// Makes `peer` start to acquire the lock, and returns once it is waiting.
    pub(super) fn make_peer_wait(&self, peer: &mut Peer, ttl: Duration) {
        let mut monitor = Monitor::commands(self.server);
        peer.start_acquire(AcquireArgs::new(NAME, ttl).wait(LONG_TTL));
        monitor.wait_for_waiter(self.library, NAME);
    }

    /// Starts a process that holds the lock with leasehold. Returns it and the time of the grant.
    pub(super) fn start_leasehold_holder(&self, ttl: Duration) -> (Process, u64) {
        let mut command = Command::new(binary("leasehold-testkit", "holder"));
        command.args([&self.url, &self.name, &ttl.as_millis().to_string()]);
        let holder = Process::start(&mut command);
        let line = holder.wait_for("granted ");
        let (_token, granted_at) = line.split_once(' ').expect("a fencing token and a time");
        let granted_at = granted_at.parse().expect("parse the time of the grant");
        (holder, granted_at)
    }

    pub(super) fn holder_token(&self) -> Reply {
        holder_token(self.server, self.library.layout, &self.key)
    }

    /// Returns how long a waiting peer may take to acquire the lock after it expires.
    pub(super) fn max_peer_delay_after_expiry(&self) -> Duration {
        match self.library.wake_strategy {
            WakeStrategy::Poll(interval) => interval + SLACK,
            // An expiry sends no notification, so the peer retries after at most one ttl.
            WakeStrategy::List(_) | WakeStrategy::Channel(_) => SHORT_TTL + SLACK,
        }
    }

    /// Returns how long a waiting peer may take to acquire the lock after leasehold releases it.
    /// leasehold notifies the peers that do not poll.
    pub(super) fn max_peer_delay_after_release(&self) -> Duration {
        self.library.poll_interval().unwrap_or_default() + SLACK
    }

    /// Makes `peer` release the lock, and asserts that it reports no loss or error.
    #[track_caller]
    pub(super) fn release_peer(&self, peer: &mut Peer) {
        let expected = if self.library.reports_release {
            ReleaseOutcome::Done
        } else {
            ReleaseOutcome::Unknown
        };
        assert_eq!(peer.release(), expected);
    }

    /// Returns whether `outcome` is valid for the release of a lost lock. A library that does not
    /// report release results may still have detected the loss during a renewal.
    pub(super) fn is_loss(&self, outcome: &ReleaseOutcome) -> bool {
        *outcome == ReleaseOutcome::NotHeld
            || (!self.library.reports_release && *outcome == ReleaseOutcome::Unknown)
    }
}

/// Reads the current holder's token from the server.
pub(super) fn holder_token(server: &RedisServer, layout: Layout, key: &str) -> Reply {
    let command = match layout {
        Layout::String => "GET",
        Layout::Hash => "HKEYS",
    };
    let token = server.admin(&[command, key]);
    assert!(!token.is_error(), "{token:?}");
    token
}

/// Returns the time between two `boot_nanos` readings, or zero if `end` is earlier.
pub(super) fn between(start: u64, end: u64) -> Duration {
    Duration::from_nanos(end.saturating_sub(start))
}
