//! Fork safety. A forked child never uses the state that this crate had in the parent.
//!
//! A forked child has only one thread. A mutex that another thread held stays locked forever, the
//! runtime has no workers, and connections are shared with the parent. Every long-lived object
//! therefore records the fork generation in which it was created. In a child the generation
//! differs, so the object is leaked and created again. Dropping it would join threads that do not
//! exist, or close the parent's files.
//!
//! The child handler is async-signal-safe. It increments the generation and closes the registered
//! descriptors, such as lock files whose `flock` would otherwise outlive the parent.
//!
//! The global state of a dependency cannot be abandoned that way. SQLite's table of open files
//! makes a child assume that it holds its parent's locks (sqlite.org/howtocorrupt.html, 2.6), so
//! the parent closes its databases before each fork. See [`before_fork`].

#![allow(unsafe_code)]

use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use once_cell::race::OnceBox;

static GENERATION: AtomicU64 = AtomicU64::new(0);
/// Not a `Once`, on which a child would wait forever if the fork had interrupted it. Threads that
/// race each register the handlers, which may run more than once per fork.
static HAS_HANDLERS: AtomicBool = AtomicBool::new(false);

/// Returns a number that increases in each forked child.
#[must_use]
pub fn generation() -> u64 {
    // Earlier forks do not matter, because nothing has recorded a generation yet.
    if !HAS_HANDLERS.load(Ordering::Acquire) {
        // SAFETY: the handlers are static functions, and `in_child` is async-signal-safe (atomics
        // and close only).
        unsafe { libc::pthread_atfork(Some(prepare), Some(in_parent), Some(in_child)) };
        HAS_HANDLERS.store(true, Ordering::Release);
    }
    GENERATION.load(Ordering::Acquire)
}

/// The number of forks in progress. Multiple threads can fork concurrently.
static FORKING: AtomicUsize = AtomicUsize::new(0);
static BLOCKERS: AtomicUsize = AtomicUsize::new(0);
static QUIESCE: OnceBox<fn()> = OnceBox::new();
/// How long a fork waits for [`ForkBlocker`]s before it proceeds anyway.
const MAX_FORK_DELAY: Duration = Duration::from_secs(6);
const BLOCKER_POLL_INTERVAL: Duration = Duration::from_micros(50);

/// Registers `quiesce` to run in the forking thread before each fork, after waiting for all
/// [`ForkBlocker`]s. It must be fast. Only the first registration in a process takes effect.
pub fn before_fork(quiesce: fn()) {
    let _ = generation();
    QUIESCE.get_or_init(|| Box::new(quiesce));
}

/// A guard that delays forks until it is dropped, once [`before_fork`] has been called.
#[derive(Debug)]
pub struct ForkBlocker(u64);

/// Waits for any fork in progress, then delays further forks until the guard is dropped. The
/// guarded work must be short and must not run user code.
#[must_use]
pub fn block_fork() -> ForkBlocker {
    loop {
        BLOCKERS.fetch_add(1, Ordering::SeqCst);
        if FORKING.load(Ordering::SeqCst) == 0 {
            return ForkBlocker(generation());
        }
        BLOCKERS.fetch_sub(1, Ordering::SeqCst);
        std::thread::yield_now();
    }
}

impl Drop for ForkBlocker {
    fn drop(&mut self) {
        // In a forked child the count was reset.
        if self.0 == GENERATION.load(Ordering::Acquire) {
            BLOCKERS.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "a fork handler has no executor to wait with")]
extern "C" fn prepare() {
    FORKING.fetch_add(1, Ordering::SeqCst);
    let Some(quiesce) = QUIESCE.get() else { return };
    let mut waited = Duration::ZERO;
    while BLOCKERS.load(Ordering::SeqCst) > 0 && waited < MAX_FORK_DELAY {
        std::thread::sleep(BLOCKER_POLL_INTERVAL);
        waited += BLOCKER_POLL_INTERVAL;
    }
    quiesce();
}

extern "C" fn in_parent() {
    FORKING.fetch_sub(1, Ordering::SeqCst);
}

extern "C" fn in_child() {
    GENERATION.fetch_add(1, Ordering::AcqRel);
    BLOCKERS.store(0, Ordering::SeqCst);
    FORKING.store(0, Ordering::SeqCst);
    let mut cursor = SLOTS.load(Ordering::Acquire);
    // SAFETY: slots are leaked boxes, pushed once and never freed, so `at` is valid or null.
    while let Some(slot) = unsafe { cursor.as_ref() } {
        let fd = slot.fd.swap(-1, Ordering::AcqRel);
        if fd >= 0 {
            // SAFETY: close(2) is async-signal-safe. The descriptor's owner was inherited from the
            // parent, so this process never uses or closes the descriptor again.
            unsafe { libc::close(fd) };
        }
        cursor = slot.next;
    }
}

struct Slot {
    fd: AtomicI32,
    next: *mut Slot,
}

static SLOTS: AtomicPtr<Slot> = AtomicPtr::new(ptr::null_mut());

/// An owned descriptor that a forked child closes immediately.
///
/// A `flock` belongs to the open file, not to the process. A child that kept its copy would keep
/// holding the lock after the parent was killed.
#[derive(Debug)]
pub struct CloseOnForkFd {
    file: ManuallyDrop<OwnedFd>,
    slot: &'static AtomicI32,
}

impl CloseOnForkFd {
    /// Takes ownership of `file` and registers it to be closed in forked children.
    #[must_use]
    pub fn new(file: OwnedFd) -> Self {
        let slot = claim_slot(file.as_raw_fd());
        Self { file: ManuallyDrop::new(file), slot }
    }

    /// Returns the descriptor.
    #[must_use]
    pub fn file(&self) -> &OwnedFd {
        &self.file
    }
}

impl Drop for CloseOnForkFd {
    fn drop(&mut self) {
        // The code that takes the descriptor out of the slot closes it: this method or `in_child`.
        if self.slot.swap(-1, Ordering::AcqRel) >= 0 {
            // SAFETY: dropped once, here, and not used again.
            unsafe { ManuallyDrop::drop(&mut self.file) };
        }
    }
}

/// Makes forked children close a descriptor that another object owns. A child's copy of a socket
/// would keep the connection open after the parent has died.
///
/// The guard must be dropped before the owner closes the descriptor.
#[derive(Debug)]
pub struct CloseOnForkGuard {
    fd: RawFd,
    slot: &'static AtomicI32,
}

impl CloseOnForkGuard {
    /// Registers `fd` to be closed in forked children.
    #[must_use]
    pub fn new(fd: &impl AsFd) -> Self {
        let fd = fd.as_fd().as_raw_fd();
        Self { fd, slot: claim_slot(fd) }
    }
}

impl Drop for CloseOnForkGuard {
    fn drop(&mut self) {
        // In a forked child the slot was emptied, and may since have been reused.
        let _ = self.slot.compare_exchange(self.fd, -1, Ordering::AcqRel, Ordering::Relaxed);
    }
}

fn claim_slot(fd: RawFd) -> &'static AtomicI32 {
    let _ = generation();
    let mut cursor = SLOTS.load(Ordering::Acquire);
    // SAFETY: as in `in_child`.
    while let Some(slot) = unsafe { cursor.as_ref() } {
        if slot.fd.compare_exchange(-1, fd, Ordering::AcqRel, Ordering::Relaxed).is_ok() {
            return &slot.fd;
        }
        cursor = slot.next;
    }
    let slot = Box::leak(Box::new(Slot { fd: AtomicI32::new(fd), next: ptr::null_mut() }));
    let this: *mut Slot = slot;
    let mut head = SLOTS.load(Ordering::Acquire);
    loop {
        // SAFETY: not yet published, so this is the only reference.
        unsafe { (*this).next = head };
        match SLOTS.compare_exchange(head, this, Ordering::AcqRel, Ordering::Acquire) {
            // SAFETY: the slot was leaked above, so it is valid forever.
            Ok(_) => return unsafe { &(*this).fd },
            Err(newer) => head = newer,
        }
    }
}

/// A value that belongs to the process that created it. A forked child leaks it instead of dropping
/// it, and must check [`forked`](Self::forked) before using it.
#[derive(Debug)]
pub struct ForkLocal<T> {
    generation: u64,
    value: ManuallyDrop<T>,
}

impl<T> ForkLocal<T> {
    /// Wraps `value` and records the current fork generation.
    #[must_use]
    pub fn new(value: T) -> Self {
        Self { generation: generation(), value: ManuallyDrop::new(value) }
    }

    /// Returns whether the value was inherited through a fork.
    #[must_use]
    pub fn forked(&self) -> bool {
        self.generation != generation()
    }
}

impl<T> Deref for ForkLocal<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Drop for ForkLocal<T> {
    fn drop(&mut self) {
        if !self.forked() {
            // SAFETY: dropped once, here, and not used again.
            unsafe { ManuallyDrop::drop(&mut self.value) };
        }
    }
}

/// Runs `body` in a forked child, and returns whether it returned `true` within 20 s.
#[cfg(any(test, feature = "test-util"))]
pub fn in_forked_child(body: impl FnOnce() -> bool) -> bool {
    // SAFETY: the child only runs `body`, which takes no lock of another thread, and exits.
    match unsafe { libc::fork() } {
        0 => {
            // SAFETY: alarm has no preconditions. It kills a child that hangs.
            unsafe { libc::alarm(20) };
            let code = i32::from(!body());
            // SAFETY: exits the child without running the parent's exit handlers.
            unsafe { libc::_exit(code) }
        }
        child => {
            assert!(child > 0, "fork failed");
            let mut status = 0;
            // SAFETY: `status` is valid for writes.
            let waited = unsafe { libc::waitpid(child, &mut status, 0) };
            waited == child && libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::sys::ForkSafeOnce;

    #[test]
    fn fork_increments_the_generation_only_in_the_child() {
        let before = generation();
        assert!(in_forked_child(|| generation() == before + 1));
        assert_eq!(generation(), before);
    }

    #[test]
    fn fork_safe_once_is_reset_only_in_the_child() {
        let slot = ForkSafeOnce::new();
        let make = |value| slot.get_or_try_init(|| Ok::<_, ()>(value));
        assert_eq!(make(1).as_deref(), Ok(&1));
        assert!(in_forked_child(|| slot.get().is_none() && make(2).as_deref() == Ok(&2)));
        assert_eq!(slot.get().as_deref(), Some(&1));
    }

    #[test]
    fn an_inherited_value_is_not_dropped_in_a_child() {
        struct Flag(Arc<AtomicUsize>);
        impl Drop for Flag {
            fn drop(&mut self) {
                self.0.fetch_add(1, Ordering::SeqCst);
            }
        }
        let dropped = Arc::new(AtomicUsize::new(0));
        let value = ForkLocal::new(Flag(Arc::clone(&dropped)));
        let seen = Arc::clone(&dropped);
        assert!(in_forked_child(|| {
            let forked = value.forked();
            drop(value);
            forked && seen.load(Ordering::SeqCst) == 0
        }));
        assert_eq!(dropped.load(Ordering::SeqCst), 1, "dropped in the parent, by the closure");
    }

    #[test]
    fn a_child_closes_registered_descriptors_and_slots_are_reused() {
        let open = || OwnedFd::from(std::fs::File::open("/dev/null").unwrap());
        let file = CloseOnForkFd::new(open());
        let fd = file.file().as_raw_fd();
        // SAFETY: F_GETFD only reads the descriptor's flags.
        let is_open = move || unsafe { libc::fcntl(fd, libc::F_GETFD) } >= 0;
        assert!(is_open());
        assert!(in_forked_child(|| !is_open()));
        assert!(is_open());
        let slot = std::ptr::from_ref(file.slot);
        drop(file);
        assert!(!is_open());
        let reopened: Vec<_> = (0..3).map(|_| CloseOnForkFd::new(open())).collect();
        assert!(reopened.iter().any(|other| std::ptr::eq(other.slot, slot)));
    }
}
