//! One direction of a connection: its queued bytes, held bytes and close state.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;

use leasehold::raw::BootTime;

use super::ByteCounts;
use super::rules::MAX_PATTERN_LEN;

/// The proxy stops reading from a sender once this many bytes are queued for the receiver.
const MAX_QUEUED_BYTES: usize = 4 * 1024 * 1024;

/// Whether and how the sender closed its side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SenderState {
    Open,
    Closed,
    Reset,
}

#[derive(Debug)]
pub(super) struct Pipe {
    queue: VecDeque<Chunk>,
    queued: usize,
    pub(super) held: Vec<u8>,
    /// The most recent bytes that were scanned for patterns.
    pub(super) tail: Vec<u8>,
    pub(super) sender_state: SenderState,
    /// Whether the sender's close was forwarded to the receiver.
    pub(super) close_forwarded: bool,
    /// The ID of the active `CutAfter` rule, and the number of bytes left before the cut.
    pub(super) cut_budget: Option<(u64, u64)>,
    /// Whether bytes are missing from the stream.
    pub(super) has_gap: bool,
    pub(super) counts: ByteCounts,
}

#[derive(Debug)]
struct Chunk {
    bytes: Vec<u8>,
    written: usize,
    due: Option<BootTime>,
}

impl Pipe {
    pub(super) fn new() -> Self {
        Self {
            queue: VecDeque::new(),
            queued: 0,
            held: Vec::new(),
            tail: Vec::new(),
            sender_state: SenderState::Open,
            close_forwarded: false,
            cut_budget: None,
            has_gap: false,
            counts: ByteCounts::default(),
        }
    }

    /// Queues bytes for delivery at `due`, or immediately if that is `None`.
    pub(super) fn send(&mut self, bytes: Vec<u8>, due: Option<BootTime>) {
        if !bytes.is_empty() {
            self.queued += bytes.len();
            self.queue.push_back(Chunk { bytes, written: 0, due });
        }
    }

    pub(super) fn hold(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
        self.counts.held = self.held.len() as u64;
    }

    pub(super) fn take_held(&mut self) -> Vec<u8> {
        self.counts.held = 0;
        std::mem::take(&mut self.held)
    }

    pub(super) fn count_discarded(&mut self, count: usize) {
        self.counts.discarded += count as u64;
    }

    /// Discards the queued bytes after the receiver has disconnected.
    pub(super) fn discard_queued(&mut self) {
        self.count_discarded(self.queued);
        self.queue.clear();
        self.queued = 0;
    }

    /// Keeps the last bytes of `seen` for the next pattern scan.
    pub(super) fn keep_tail(&mut self, seen: &[u8]) {
        self.tail = seen[seen.len().saturating_sub(MAX_PATTERN_LEN)..].to_vec();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn wants_read(&self) -> bool {
        self.sender_state == SenderState::Open && self.queued < MAX_QUEUED_BYTES
    }

    /// Returns when the next queued chunk is due. `Some(None)` means immediately.
    pub(super) fn due(&self) -> Option<Option<BootTime>> {
        self.queue.front().map(|chunk| chunk.due)
    }

    pub(super) fn is_due(&self, now: BootTime) -> bool {
        self.due().is_some_and(|due| due.is_none_or(|due| due <= now))
    }

    /// Writes due chunks until the socket would block. Returns whether anything was written.
    ///
    /// # Errors
    /// If the receiver has disconnected.
    pub(super) fn flush(&mut self, to: &mut TcpStream, now: BootTime) -> Result<bool, ()> {
        let mut wrote = false;
        while self.is_due(now) {
            let chunk = self.queue.front_mut().expect("a due chunk exists");
            match to.write(&chunk.bytes[chunk.written..]) {
                Ok(0) => return Err(()),
                Ok(count) => {
                    wrote = true;
                    chunk.written += count;
                    self.counts.delivered += count as u64;
                    self.queued -= count;
                    if chunk.written == chunk.bytes.len() {
                        self.queue.pop_front();
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(()),
            }
        }
        Ok(wrote)
    }
}
