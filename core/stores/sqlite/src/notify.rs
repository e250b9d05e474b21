//! Notifies other clients of hand-offs and key-value changes through datagrams.
//!
//! The sockets are in a directory next to the database that only its owner can access, so a
//! datagram is as trustworthy as the database. If a datagram is refused, the waiter's process has
//! exited, and the lock is handed off again immediately. If one is dropped because the receiver's
//! buffer is full, the waiter finds its grant at its next heartbeat.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, Weak};
use std::time::Duration;
use std::{fs, io};

use leasehold_engine::raw::queue::rules::HandOff;
use leasehold_engine::raw::queue::{BackendListener, HandOffNotice};
use leasehold_engine::raw::sys::Directory;
use leasehold_engine::raw::{AttemptId, BootTime, Env};
use leasehold_engine::{Name, Result};

use super::file::Location;
use crate::sys::datagram::{self, Receiver, Sender};

/// The first byte of a hand-off message. The attempt id, the fencing token, and 1 for a
/// provisional lease follow.
const HANDOFF_TAG: u8 = 1;
const HANDOFF_LEN: usize = 1 + 16 + 8 + 1;
/// The first byte of a key-value change message. The entry's name follows.
const KV_CHANGE_TAG: u8 = 2;
const MAX_MESSAGE_LEN: usize = 1 + Name::MAX_BYTES;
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
    sender: Sender,
    /// This client's channel. A recreated socket keeps it, because queued waiters and watches still
    /// refer to it.
    channel: Option<u64>,
    bound: Option<BoundSocket>,
}

/// This client's socket.
struct BoundSocket {
    directory: Directory,
    name: String,
    task: tokio::task::AbortHandle,
    /// When to next check that the socket file exists.
    next_check: BootTime,
}

impl BoundSocket {
    /// Returns whether the socket file was deleted or is no longer where the other clients of `database`
    /// expect it. The check runs at most once per [`SOCKET_CHECK_INTERVAL`].
    fn is_unreachable(&mut self, database: &Path, now: BootTime) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now + SOCKET_CHECK_INTERVAL;
        !socket_directory(database).is_ok_and(|directory| directory.join(&self.name).exists())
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
            let _ = fs::remove_file(bound.directory.join(bound.name));
        }
    }

    /// Returns this client's channel, which is stored with its waiters and watches. The socket is
    /// bound on first use.
    ///
    /// # Errors
    /// [`StoreFailed`](leasehold_engine::ErrorKind::StoreFailed) if the socket cannot be created.
    pub(super) fn channel(&self, listener: &Weak<dyn BackendListener>) -> Result<u64> {
        let mut state = self.state();
        let now = self.env.now();
        if let Some(stale) = state.bound.take_if(|bound| bound.is_unreachable(&self.database, now))
        {
            stale.task.abort();
        }
        let channel = *state.channel.get_or_insert_with(|| random_channel(&self.env));
        if state.bound.is_some() {
            return Ok(channel);
        }
        let location = Location::prepare(&self.database)?;
        let failed = |cause| location.unusable_sockets(cause);
        let directory = location.ensure_sockets().map_err(failed)?;
        datagram::remove_stale(&directory, is_file_name);
        let name = file_name(channel);
        let runtime = leasehold_engine::raw::runtime::io_handle()?;
        let _context = runtime.enter();
        let receiver = Receiver::bind(&directory, &name).map_err(failed)?;
        #[allow(clippy::disallowed_methods, reason = "the task must run on the socket's runtime")]
        let task = runtime.spawn(listen(receiver, Weak::clone(listener))).abort_handle();
        let next_check = now + SOCKET_CHECK_INTERVAL;
        state.bound = Some(BoundSocket { directory, name, task, next_check });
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
        socket_directory(&self.database)
            .is_ok_and(|directory| datagram::is_open(&directory, &file_name(channel)))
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
        let may_be_alive = match socket_directory(&self.database) {
            Ok(directory) => self.state().sender.send(&directory, &file_name(channel), message),
            Err(cause) => cause.kind() != io::ErrorKind::NotFound,
        };
        if may_be_alive { SendResult::Sent } else { SendResult::Dead }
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

/// The channel is never 0, which means "no socket", and it fits SQLite's signed integers.
fn random_channel(env: &Env) -> u64 {
    let bytes = std::array::from_fn(|index| env.attempt_id().as_bytes()[index]);
    (u64::from_le_bytes(bytes) >> 1) | 1
}

fn file_name(channel: u64) -> String {
    format!("{channel:016x}")
}

fn is_file_name(name: &str) -> bool {
    u64::from_str_radix(name, 16).is_ok_and(|channel| file_name(channel) == name)
}

/// The directory is not cached, because it may be deleted and created again.
fn socket_directory(database: &Path) -> io::Result<Directory> {
    Location::find(database)?.sockets()
}

async fn listen(receiver: Receiver, listener: Weak<dyn BackendListener>) {
    let mut buffer = [0; MAX_MESSAGE_LEN + 1];
    while let Ok(length) = receiver.receive(&mut buffer).await {
        let Some(listener) = listener.upgrade() else { return };
        let message = &buffer[..length];
        if let Some(grant) = parse_hand_off(message) {
            listener.on_grant(grant);
        } else if let Some(name) = parse_kv_change(message) {
            listener.on_kv_change(&name);
        }
    }
}

/// Returns the entry's name if `message` is a key-value change message.
pub(super) fn parse_kv_change(message: &[u8]) -> Option<Name> {
    let name = message.strip_prefix(&[KV_CHANGE_TAG])?;
    Name::new(std::str::from_utf8(name).ok()?).ok()
}

/// Returns the notice if `message` is a hand-off message.
pub(super) fn parse_hand_off(message: &[u8]) -> Option<HandOffNotice> {
    let message: &[u8; HANDOFF_LEN] = message.try_into().ok()?;
    if message[0] != HANDOFF_TAG {
        return None;
    }
    Some(HandOffNotice {
        attempt_id: AttemptId::from_bytes(std::array::from_fn(|index| message[1 + index])),
        fencing_token: u64::from_le_bytes(std::array::from_fn(|index| message[17 + index])),
        provisional: message[25] != 0,
        not_before: None,
    })
}
