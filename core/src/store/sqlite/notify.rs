//! Tells a waiter in another process that it holds the lock, and a watcher that its cell was written:
//! one datagram to its client's socket.
//!
//! The sockets lie in a folder beside the database that only its owner may enter, so a datagram is
//! as trustworthy as the database itself. A refused one means that the waiter's process is gone,
//! which is better than a lost one: the lock is handed on at once. A full buffer only costs the
//! waiter its heartbeat.

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind as Io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, Weak};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};

use super::file::{beside, give_to_owner, prepare, real, unusable};
use crate::store::queue::rules::HandOff;
use crate::store::queue::{BackendListener, HandOffNotice};

use crate::sys::fork::{self, CloseOnForkGuard};
use crate::sys::{AttemptId, BootTime, Env};
use crate::{Error, Name, Result};

/// sockaddr_un.sun_path takes 108 bytes on Linux and 104 on macOS, with the closing NUL.
const LONGEST_ADDRESS: usize = 103;
/// Version 1 of the datagram: this byte, token, fencing token, and the end of the provisional lease.
const LAYOUT: u8 = 1;
const LENGTH: usize = 1 + 16 + 8 + 8;
/// A datagram that tells of a cell: this byte, its name. A version that doesn't know it passes it over.
const CELL: u8 = 2;
/// The longest datagram.
const LONGEST: usize = 1 + Name::MAX_BYTES;
/// A socket file younger than this may be of a client that is just binding it.
const SETTLED: Duration = Duration::from_secs(10);

/// How long a message waits for room: Linux keeps ten for a client that has not read them, and all readers of a batch are
/// told at once.
const CROWDED: Duration = Duration::from_millis(10);
/// After so many messages without room one is taken for stopped: it has no more of them wait.
const STOPPED: u32 = 10;
/// Whoever deletes the database deletes its sockets, too; and who has none is taken for dead.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The sockets of one database.
pub(super) struct Notifier {
    database: PathBuf,
    env: Env,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sender: Option<UnixDatagram>,
    /// Who had no room for its last messages, and for how many.
    is_queue_full: HashMap<u64, u32>,
    own: Option<Own>,
}

/// This client's socket.
struct Own {
    channel: u64,
    path: PathBuf,
    task: tokio::task::AbortHandle,
    /// When to see whether its file is there still.
    look_at: BootTime,
}

impl Own {
    /// Whether its file was deleted, or is not in `folder` any more, where others look for it; looked
    /// at now and then.
    fn is_gone(&mut self, folder: &Path, now: BootTime) -> bool {
        if now < self.look_at {
            return false;
        }
        self.look_at = now + LOOK_AGAIN;
        !self.path.starts_with(folder) || !self.path.exists()
    }
}

/// What became of a message.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum SendResult {
    /// On its way, or the waiter will find the grant at its heartbeat.
    Sent,
    /// Nobody listens any more.
    Dead,
}

impl Notifier {
    pub(super) fn new(database: &Path, env: Env) -> Self {
        Self { database: database.to_owned(), env, state: Mutex::default() }
    }

    /// Stops listening and removes this client's socket.
    pub(super) fn close(&self) {
        if let Some(own) = self.state().own.take() {
            own.task.abort();
            let _ = fs::remove_file(own.path);
        }
    }

    fn folder(&self) -> PathBuf {
        beside(&real(&self.database), "-wake")
    }

    /// This client's address, for the rows of its waiters. Bound at first use.
    ///
    /// # Errors
    /// [`StoreFailed`](crate::ErrorKind::StoreFailed) where no socket can be made.
    pub(super) fn channel(&self, listener: &Weak<dyn BackendListener>) -> Result<u64> {
        let mut state = self.state();
        let (folder, now) = (self.folder(), self.env.now());
        if let Some(gone) = state.own.take_if(|own| own.is_gone(&folder, now)) {
            gone.task.abort();
        }
        if let Some(own) = &state.own {
            return Ok(own.channel);
        }
        let failed = |cause: std::io::Error| {
            let what = format!("has no wake-ups: {} can't be used", folder.display());
            unusable(&self.database, &what).with_source(cause)
        };
        prepare(&self.database)?;
        match fs::DirBuilder::new().mode(0o700).create(&folder) {
            Err(cause) if cause.kind() == Io::AlreadyExists => {}
            result => {
                result.map_err(failed)?;
                let made = OFlags::DIRECTORY | OFlags::NOFOLLOW;
                if let Ok(made) = rustix::fs::open(&folder, made, Mode::empty()) {
                    give_to_owner(&self.database, made);
                }
            }
        }
        sweep(&folder);
        let bytes: [u8; 8] = std::array::from_fn(|index| self.env.attempt_id().as_bytes()[index]);
        // Never 0, which means this client; and it fits SQLite's integers.
        let channel = (u64::from_le_bytes(bytes) >> 1) | 1;
        let path = folder.join(file_name(channel));
        let address = Address::of(&path).map_err(failed)?;
        // A child that was forked between the binding and the mark would keep its copy.
        let _pass = fork::block_fork();
        let socket = UnixDatagram::bind(&address.path).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let task = listen(socket, Weak::clone(listener))?;
        state.own = Some(Own { channel, path, task, look_at: now + LOOK_AGAIN });
        Ok(channel)
    }

    /// Whether this client has its socket.
    pub(super) fn is_bound(&self) -> bool {
        self.state().own.is_some()
    }

    /// Whether `channel` is this client's own.
    pub(super) fn is_own(&self, channel: u64) -> bool {
        self.state().own.as_ref().is_some_and(|own| own.channel == channel)
    }

    /// Sends `hand_off` to its waiter's client.
    pub(super) fn tell(&self, hand_off: &HandOff) -> SendResult {
        let mut message = Vec::with_capacity(LENGTH);
        message.push(LAYOUT);
        message.extend_from_slice(hand_off.attempt_id.as_bytes());
        message.extend_from_slice(&hand_off.fencing_token.to_le_bytes());
        message.extend_from_slice(&hand_off.until.as_nanos().to_le_bytes());
        self.send(hand_off.channel, &message)
    }

    /// Tells the client at `channel` that the cell `name` was written.
    pub(super) fn tell_of_cell(&self, channel: u64, name: &Name) {
        let message = [&[CELL], name.as_str().as_bytes()].concat();
        // A watcher that is gone needs no more than that.
        self.send(channel, &message);
    }

    fn send(&self, channel: u64, message: &[u8]) -> SendResult {
        let path = self.folder().join(file_name(channel));
        let mut state = self.state();
        if state.sender.is_none() {
            let sender = UnixDatagram::unbound().and_then(|sender| {
                sender.set_write_timeout(Some(CROWDED))?;
                Ok(sender)
            });
            state.sender = sender.ok();
        }
        let State { sender: Some(sender), is_queue_full, .. } = &mut *state else {
            return SendResult::Sent;
        };
        let missed = is_queue_full.remove(&channel).unwrap_or_default();
        let at_once = missed >= STOPPED;
        let sent = Address::of(&path).and_then(|address| {
            if at_once {
                sender.set_nonblocking(true)?;
            }
            sender.send_to(message, &address.path)
        });
        if at_once {
            // Nothing but a wrong descriptor makes it fail.
            let _ = sender.set_nonblocking(false);
        }
        match sent.map_err(|cause| cause.kind()) {
            Err(Io::ConnectionRefused | Io::NotFound) => {
                let _ = fs::remove_file(&path);
                return SendResult::Dead;
            }
            Err(Io::WouldBlock | Io::TimedOut) => {
                is_queue_full.insert(channel, missed.saturating_add(1));
            }
            _ => {}
        }
        SendResult::Sent
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        self.close();
    }
}

/// A socket's address: its path, or on Linux a short way to it where the path is too long.
struct Address {
    path: PathBuf,
    /// What the short way goes through. Not kept: the folder may be deleted and made anew.
    _folder: Option<OwnedFd>,
}

impl Address {
    fn of(socket: &Path) -> std::io::Result<Self> {
        if socket.as_os_str().len() <= LONGEST_ADDRESS {
            return Ok(Self { path: socket.to_owned(), _folder: None });
        }
        let (true, Some(folder), Some(name)) =
            (cfg!(target_os = "linux"), socket.parent(), socket.file_name())
        else {
            return Err(std::io::Error::new(Io::InvalidInput, "the path is too long for a socket"));
        };
        let folder = OwnedFd::from(fs::File::open(folder)?);
        let path = Path::new("/proc/self/fd").join(folder.as_raw_fd().to_string()).join(name);
        Ok(Self { path, _folder: Some(folder) })
    }
}

/// Removes from `folder` what killed processes left behind.
fn sweep(folder: &Path) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    for entry in entries.flatten() {
        let settled = entry
            .metadata()
            .and_then(|found| found.modified())
            .is_ok_and(|at| at.elapsed().is_ok_and(|age| age > SETTLED));
        if !settled {
            continue;
        }
        let refused = Address::of(&entry.path())
            .and_then(|address| UnixDatagram::unbound()?.connect(&address.path))
            .is_err_and(|cause| cause.kind() == Io::ConnectionRefused);
        if refused {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn file_name(channel: u64) -> String {
    format!("{channel:016x}")
}

/// A socket that a forked child doesn't keep: with a copy of it a dead parent would seem to listen.
struct NotifySocket {
    // First, so that the mark goes before the descriptor's number can be another's.
    _mark: CloseOnForkGuard,
    socket: tokio::net::UnixDatagram,
}

#[allow(clippy::disallowed_methods, reason = "a socket belongs to the pool that polls it")]
fn listen(
    socket: UnixDatagram,
    listener: Weak<dyn BackendListener>,
) -> Result<tokio::task::AbortHandle> {
    let pool = crate::runtime::io_handle()?;
    let _context = pool.enter();
    let socket = tokio::net::UnixDatagram::from_std(socket).map_err(|cause| {
        Error::new(crate::ErrorKind::Internal, "the wake-up socket can't be polled")
            .with_source(cause)
    })?;
    let ear = NotifySocket { _mark: CloseOnForkGuard::new(socket.as_fd()), socket };
    let task = pool.spawn(async move {
        // As a whole: its parts would be dropped in another order.
        let ear = ear;
        let mut buffer = [0; LONGEST + 1];
        while let Ok(length) = ear.socket.recv(&mut buffer).await {
            let Some(listener) = listener.upgrade() else { return };
            let message = &buffer[..length];
            if let Some(grant) = parse(message) {
                listener.on_grant(grant);
            } else if let Some(name) = cell_of(message) {
                listener.on_kv_change(&name);
            }
        }
    });
    Ok(task.abort_handle())
}

/// The cell in a datagram; none for what tells of none.
fn cell_of(message: &[u8]) -> Option<Name> {
    let name = message.strip_prefix(&[CELL])?;
    Name::new(std::str::from_utf8(name).ok()?).ok()
}

/// The grant in a datagram; none for what is not one.
fn parse(message: &[u8]) -> Option<HandOffNotice> {
    let message: &[u8; LENGTH] = message.try_into().ok()?;
    if message[0] != LAYOUT {
        return None;
    }
    let number =
        |from: usize| u64::from_le_bytes(std::array::from_fn(|index| message[from + index]));
    Some(HandOffNotice {
        attempt_id: AttemptId::from_bytes(std::array::from_fn(|index| message[1 + index])),
        fencing_token: number(17),
        provisional_until: Some(BootTime::from_nanos(number(25))),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    /// Each wait holds up the caller, and all who queue.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "how long the system calls take")]
    fn a_client_that_is_stopped_is_not_waited_for_each_time() {
        let folder = tempfile::tempdir().unwrap();
        let wake =
            Notifier::new(&folder.path().join("locks.db"), crate::runtime::native_env().unwrap());
        fs::create_dir(wake.folder()).unwrap();
        let bind = |channel| UnixDatagram::bind(wake.folder().join(file_name(channel))).unwrap();
        let (_stopped, awake) = (bind(1), bind(2));
        let begun = Instant::now();
        for _ in 0..1000 {
            assert_eq!(wake.send(1, b"word"), SendResult::Sent);
        }
        assert!(begun.elapsed() < CROWDED * 500, "{:?}", begun.elapsed());
        assert_eq!(wake.send(2, b"word"), SendResult::Sent);
        assert_eq!(awake.recv(&mut [0; 8]).unwrap(), 4);
    }
}
