//! Notifies other clients of hand-offs and key-value changes through Unix datagram sockets.
//!
//! The sockets are in a directory next to the database that only its owner can access, so a
//! datagram is as trustworthy as the database. If a datagram is refused, the waiter's process has
//! exited, and the lock is handed off again immediately. If one is dropped because the receiver's
//! buffer is full, the waiter finds its grant at its next heartbeat.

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

use super::file::{chown_like_database, db_error, prepare_path, resolve_symlink, with_suffix};
use crate::store::queue::rules::HandOff;
use crate::store::queue::{BackendListener, HandOffNotice};

use crate::sys::fork::{self, CloseOnForkGuard};
use crate::sys::{AttemptId, BootTime, Env};
use crate::{Error, Name, Result};

/// `sockaddr_un.sun_path` has 108 bytes on Linux and 104 on macOS, including the final NUL.
const MAX_SOCKET_PATH_LEN: usize = 103;
/// The first byte of a hand-off message. The attempt id, the fencing token, and 1 for a
/// provisional lease follow.
const HANDOFF_TAG: u8 = 1;
const HANDOFF_LEN: usize = 1 + 16 + 8 + 1;
/// The first byte of a key-value change message. The entry's name follows.
const KV_CHANGE_TAG: u8 = 2;
const MAX_MESSAGE_LEN: usize = 1 + Name::MAX_BYTES;
/// A younger socket file is never removed, because its client may still be binding it.
const MIN_STALE_SOCKET_AGE: Duration = Duration::from_secs(10);

/// How long a send waits for buffer space. Linux queues only ten unread datagrams per socket, and a
/// read phase notifies all waiting readers at once.
const SEND_TIMEOUT: Duration = Duration::from_millis(10);
/// After this many consecutive timeouts, the receiver is assumed to be paused, and sends to it no
/// longer block.
const MAX_SEND_TIMEOUTS: u32 = 10;
/// How often to check that this client's socket file still exists. It may be deleted together with
/// the database, and a waiter without a socket is treated as dead.
const SOCKET_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Sends and receives one client's notifications for one database.
pub(super) struct Notifier {
    database: PathBuf,
    env: Env,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sender: Option<UnixDatagram>,
    /// The number of consecutive sends that found the receiver's buffer full, by channel.
    send_timeouts: HashMap<u64, u32>,
    /// This client's channel. A recreated socket keeps it, because queued waiters and watches still
    /// refer to it.
    channel: Option<u64>,
    bound: Option<BoundSocket>,
}

/// This client's socket.
struct BoundSocket {
    path: PathBuf,
    task: tokio::task::AbortHandle,
    /// When to next check that the socket file exists.
    next_check: BootTime,
}

impl BoundSocket {
    /// Returns whether the socket file was deleted or is no longer in `dir`, where other clients
    /// expect it. The check runs at most once per [`SOCKET_CHECK_INTERVAL`].
    fn is_unreachable(&mut self, dir: &Path, now: BootTime) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now + SOCKET_CHECK_INTERVAL;
        !self.path.starts_with(dir) || !self.path.exists()
    }
}

/// The outcome of sending a notification.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum SendResult {
    /// The message was sent or dropped. If it was dropped, the next heartbeat finds the change.
    Sent,
    /// The receiver's socket is closed or missing.
    Dead,
}

impl Notifier {
    pub(super) fn new(database: &Path, env: Env) -> Self {
        Self { database: database.to_owned(), env, state: Mutex::default() }
    }

    /// Stops listening and removes this client's socket.
    pub(super) fn close(&self) {
        if let Some(bound) = self.state().bound.take() {
            bound.task.abort();
            let _ = fs::remove_file(bound.path);
        }
    }

    fn socket_dir(&self) -> PathBuf {
        with_suffix(&resolve_symlink(&self.database), "-wake")
    }

    /// Returns this client's channel, which is stored with its waiters and watches. The socket is
    /// bound on first use.
    ///
    /// # Errors
    /// [`StoreFailed`](crate::ErrorKind::StoreFailed) if the socket cannot be created.
    pub(super) fn channel(&self, listener: &Weak<dyn BackendListener>) -> Result<u64> {
        let mut state = self.state();
        let (dir, now) = (self.socket_dir(), self.env.now());
        if let Some(stale) = state.bound.take_if(|bound| bound.is_unreachable(&dir, now)) {
            stale.task.abort();
        }
        let channel = *state.channel.get_or_insert_with(|| random_channel(&self.env));
        if state.bound.is_some() {
            return Ok(channel);
        }
        let failed = |cause: std::io::Error| {
            let problem = format!(
                "cannot notify waiters: its socket directory {} is unusable",
                dir.display()
            );
            db_error(&self.database, &problem).with_source(cause)
        };
        prepare_path(&self.database)?;
        match fs::DirBuilder::new().mode(0o700).create(&dir) {
            Err(cause) if cause.kind() == Io::AlreadyExists => {}
            result => {
                result.map_err(failed)?;
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW;
                if let Ok(created) = rustix::fs::open(&dir, flags, Mode::empty()) {
                    chown_like_database(&self.database, created);
                }
            }
        }
        remove_stale_sockets(&dir);
        let path = dir.join(file_name(channel));
        // A file left by this client's previous socket would make `bind` fail.
        let _ = fs::remove_file(&path);
        let address = Address::of(&path).map_err(failed)?;
        // A child forked before the socket is registered for closing would keep its copy.
        let _fork_blocker = fork::block_fork();
        let socket = UnixDatagram::bind(&address.path).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let task = listen(socket, Weak::clone(listener))?;
        state.bound = Some(BoundSocket { path, task, next_check: now + SOCKET_CHECK_INTERVAL });
        Ok(channel)
    }

    /// Returns whether this client has bound its socket.
    pub(super) fn is_bound(&self) -> bool {
        self.state().bound.is_some()
    }

    /// Returns whether `channel` belongs to this client.
    pub(super) fn is_own(&self, channel: u64) -> bool {
        let state = self.state();
        state.bound.is_some() && state.channel == Some(channel)
    }

    /// Returns whether a process has the socket of `channel` open.
    pub(super) fn is_reachable(&self, channel: u64) -> bool {
        connect(&self.socket_dir().join(file_name(channel))).is_ok()
    }

    /// Sends `hand_off` to its waiter's client.
    pub(super) fn notify_hand_off(&self, hand_off: &HandOff) -> SendResult {
        let mut message = Vec::with_capacity(HANDOFF_LEN);
        message.push(HANDOFF_TAG);
        message.extend_from_slice(hand_off.attempt_id.as_bytes());
        message.extend_from_slice(&hand_off.fencing_token.to_le_bytes());
        message.push(hand_off.provisional.into());
        self.send(hand_off.channel, &message)
    }

    /// Notifies the client at `channel` that the entry `name` has changed.
    pub(super) fn notify_kv_change(&self, channel: u64, name: &Name) {
        let message = [&[KV_CHANGE_TAG], name.as_str().as_bytes()].concat();
        // A dead watcher needs no cleanup, so the result is ignored.
        self.send(channel, &message);
    }

    fn send(&self, channel: u64, message: &[u8]) -> SendResult {
        let path = self.socket_dir().join(file_name(channel));
        let mut state = self.state();
        if state.sender.is_none() {
            let sender = UnixDatagram::unbound().and_then(|sender| {
                sender.set_write_timeout(Some(SEND_TIMEOUT))?;
                Ok(sender)
            });
            state.sender = sender.ok();
        }
        let State { sender: Some(sender), send_timeouts, .. } = &mut *state else {
            return SendResult::Sent;
        };
        let timeouts = send_timeouts.remove(&channel).unwrap_or_default();
        let nonblocking = timeouts >= MAX_SEND_TIMEOUTS;
        let sent = Address::of(&path).and_then(|address| {
            if nonblocking {
                sender.set_nonblocking(true)?;
            }
            sender.send_to(message, &address.path)
        });
        if nonblocking {
            // This fails only for an invalid descriptor.
            let _ = sender.set_nonblocking(false);
        }
        match sent.map_err(|cause| cause.kind()) {
            Err(Io::NotFound) => return SendResult::Dead,
            Err(Io::ConnectionRefused) => {
                let _ = fs::remove_file(&path);
                return SendResult::Dead;
            }
            Err(Io::WouldBlock | Io::TimedOut) => {
                send_timeouts.insert(channel, timeouts.saturating_add(1));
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

/// A socket's path, or on Linux a shorter alias through `/proc/self/fd` if the path is too long.
struct Address {
    path: PathBuf,
    /// Keeps the alias valid. It is not cached, because the directory may be deleted and recreated.
    _dir: Option<OwnedFd>,
}

impl Address {
    fn of(socket: &Path) -> std::io::Result<Self> {
        if socket.as_os_str().len() <= MAX_SOCKET_PATH_LEN {
            return Ok(Self { path: socket.to_owned(), _dir: None });
        }
        let (true, Some(dir), Some(name)) =
            (cfg!(target_os = "linux"), socket.parent(), socket.file_name())
        else {
            return Err(std::io::Error::new(Io::InvalidInput, "the path is too long for a socket"));
        };
        let dir = OwnedFd::from(fs::File::open(dir)?);
        let path = Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string()).join(name);
        Ok(Self { path, _dir: Some(dir) })
    }
}

fn connect(socket: &Path) -> std::io::Result<()> {
    UnixDatagram::unbound()?.connect(&Address::of(socket)?.path)
}

/// Removes the socket files that killed processes left in `dir`.
fn remove_stale_sockets(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        let is_old = entry
            .metadata()
            .and_then(|found| found.modified())
            .is_ok_and(|at| at.elapsed().is_ok_and(|age| age > MIN_STALE_SOCKET_AGE));
        if !is_old {
            continue;
        }
        if connect(&entry.path()).is_err_and(|cause| cause.kind() == Io::ConnectionRefused) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// The channel is never 0, which means "no socket", and it fits SQLite's signed integers.
fn random_channel(env: &Env) -> u64 {
    let bytes = std::array::from_fn(|index| env.attempt_id().as_bytes()[index]);
    (u64::from_le_bytes(bytes) >> 1) | 1
}

fn file_name(channel: u64) -> String {
    format!("{channel:016x}")
}

/// A socket that is closed in forked children. An inherited copy would make a dead parent appear to
/// be alive.
struct NotifySocket {
    // Declared first, so that it is dropped before the descriptor number can be reused.
    _close_on_fork: CloseOnForkGuard,
    socket: tokio::net::UnixDatagram,
}

#[allow(clippy::disallowed_methods, reason = "the task must run on the socket's runtime")]
fn listen(
    socket: UnixDatagram,
    listener: Weak<dyn BackendListener>,
) -> Result<tokio::task::AbortHandle> {
    let runtime = crate::runtime::io_handle()?;
    let _context = runtime.enter();
    let socket = tokio::net::UnixDatagram::from_std(socket).map_err(|cause| {
        Error::new(
            crate::ErrorKind::Internal,
            "cannot register the notification socket with the runtime",
        )
        .with_source(cause)
    })?;
    let receiver = NotifySocket { _close_on_fork: CloseOnForkGuard::new(socket.as_fd()), socket };
    let task = runtime.spawn(async move {
        // Capture the whole struct, because separately captured fields could be dropped out of
        // order.
        let receiver = receiver;
        let mut buffer = [0; MAX_MESSAGE_LEN + 1];
        while let Ok(length) = receiver.socket.recv(&mut buffer).await {
            let Some(listener) = listener.upgrade() else { return };
            let message = &buffer[..length];
            if let Some(grant) = parse_hand_off(message) {
                listener.on_grant(grant);
            } else if let Some(name) = parse_kv_change(message) {
                listener.on_kv_change(&name);
            }
        }
    });
    Ok(task.abort_handle())
}

/// Returns the entry's name if `message` is a key-value change message.
fn parse_kv_change(message: &[u8]) -> Option<Name> {
    let name = message.strip_prefix(&[KV_CHANGE_TAG])?;
    Name::new(std::str::from_utf8(name).ok()?).ok()
}

/// Returns the notice if `message` is a hand-off message.
fn parse_hand_off(message: &[u8]) -> Option<HandOffNotice> {
    let message: &[u8; HANDOFF_LEN] = message.try_into().ok()?;
    if message[0] != HANDOFF_TAG {
        return None;
    }
    Some(HandOffNotice {
        attempt_id: AttemptId::from_bytes(std::array::from_fn(|index| message[1 + index])),
        fencing_token: u64::from_le_bytes(std::array::from_fn(|index| message[17 + index])),
        provisional: message[25] != 0,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    /// A blocking send delays the caller and every request that is queued behind it.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "measures real system calls")]
    fn sends_to_a_paused_client_stop_blocking() {
        let temp = tempfile::tempdir().unwrap();
        let notifier =
            Notifier::new(&temp.path().join("locks.db"), crate::runtime::default_env().unwrap());
        fs::create_dir(notifier.socket_dir()).unwrap();
        let bind =
            |channel| UnixDatagram::bind(notifier.socket_dir().join(file_name(channel))).unwrap();
        let (_paused, active) = (bind(1), bind(2));
        let start = Instant::now();
        for _ in 0..1000 {
            assert_eq!(notifier.send(1, b"ping"), SendResult::Sent);
        }
        assert!(start.elapsed() < SEND_TIMEOUT * 500, "{:?}", start.elapsed());
        assert_eq!(notifier.send(2, b"ping"), SendResult::Sent);
        assert_eq!(active.recv(&mut [0; 8]).unwrap(), 4);
    }
}
