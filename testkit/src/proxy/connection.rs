//! One proxied connection: a client socket, a server socket, and a pipe for each direction.

use std::io::{ErrorKind, Read};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use leasehold::raw::BootTime;
use rustix::net::sockopt::set_socket_linger;

use super::fault::MAX_HEAD_LEN;
use super::pipe::{Pipe, SenderState};
use super::rules::Rules;
use super::{Action, ByteCounts, ConnectionStats, Direction, Fault, Selector};

#[derive(Debug)]
pub(super) struct Connection {
    number: u64,
    /// The client's socket and the server's, indexed by the direction in which they send.
    sockets: [Option<TcpStream>; 2],
    pipes: [Pipe; 2],
    /// The client's first bytes, for selectors.
    head: Vec<u8>,
    /// The ID of the active `DropReply` trigger, and whether the reply has started to arrive.
    dropping_reply: Option<(u64, bool)>,
    /// Whether a fault terminated the connection.
    pub(super) cut: bool,
}

impl Connection {
    pub(super) fn new(number: u64, client: TcpStream, server: TcpStream) -> Self {
        let sockets = [Some(client), Some(server)];
        let pipes = [Pipe::new(), Pipe::new()];
        Self { number, sockets, pipes, head: Vec::new(), dropping_reply: None, cut: false }
    }

    /// Returns the socket that sends in `direction`.
    pub(super) fn sender(&self, direction: Direction) -> Option<&TcpStream> {
        self.sockets[direction.index()].as_ref()
    }

    pub(super) fn pipe(&self, direction: Direction) -> &Pipe {
        &self.pipes[direction.index()]
    }

    pub(super) fn matches(&self, selector: &Selector) -> bool {
        selector.matches(self.number, &self.head)
    }

    pub(super) fn stats(&self) -> ConnectionStats {
        let [to_server, to_client] = [self.pipes[0].counts, self.pipes[1].counts];
        let is_open = |direction: Direction| {
            self.sender(direction).is_some()
                && self.pipe(direction).sender_state == SenderState::Open
        };
        let (client_open, server_open) =
            (is_open(Direction::ToServer), is_open(Direction::ToClient));
        ConnectionStats { client_open, server_open, to_server, to_client }
    }

    /// Returns whether the connection can be removed.
    pub(super) fn is_finished(&self) -> bool {
        let finished = |direction: Direction| {
            let pipe = self.pipe(direction);
            pipe.close_forwarded || self.sender(direction.reverse()).is_none()
        };
        let both_closed = self.sockets.iter().all(Option::is_none);
        let finished = both_closed || Direction::BOTH.into_iter().all(finished);
        // Held requests are kept after both sockets close, because they can still be replayed.
        finished && self.pipes[0].held.is_empty()
    }

    /// Reads once from the sender of `direction`. Returns whether the state changed.
    pub(super) fn read(
        &mut self,
        direction: Direction,
        buffer: &mut [u8],
        rules: &mut Rules,
        now: BootTime,
    ) -> bool {
        let Some(socket) = self.sockets[direction.index()].as_mut() else { return false };
        match socket.read(buffer) {
            Ok(0) => self.pipes[direction.index()].sender_state = SenderState::Closed,
            Ok(count) => self.on_received(direction, buffer[..count].to_vec(), rules, now),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                return false;
            }
            Err(_) => self.on_disconnect(direction),
        }
        true
    }

    fn on_received(
        &mut self,
        direction: Direction,
        bytes: Vec<u8>,
        rules: &mut Rules,
        now: BootTime,
    ) {
        let pipe = &mut self.pipes[direction.index()];
        pipe.counts.received += bytes.len() as u64;
        if direction == Direction::ToServer && self.head.len() < MAX_HEAD_LEN {
            self.head.extend(bytes.iter().take(MAX_HEAD_LEN - self.head.len()));
        }
        if direction == Direction::ToClient
            && let Some((_, reply_seen)) = &mut self.dropping_reply
        {
            *reply_seen = true;
            pipe.count_discarded(bytes.len());
            // Forward the rest of the request, followed by EOF. The server then executes everything
            // it has received, and closes the connection.
            let request = &mut self.pipes[Direction::ToServer.index()];
            request.sender_state = SenderState::Closed;
            return;
        }
        let scanned = pipe.tail.len();
        let mut seen = std::mem::take(&mut pipe.tail);
        seen.extend_from_slice(&bytes);
        let trigger = rules.match_trigger(direction, &seen, scanned);
        pipe.keep_tail(&seen);
        if let Some((id, action)) = trigger {
            let fault = match action {
                Action::Count => None,
                Action::Cut => {
                    pipe.count_discarded(bytes.len());
                    rules.record_fired(id);
                    return self.reset();
                }
                Action::DropReply => {
                    self.dropping_reply = Some((id, false));
                    return self.deliver(direction, bytes, rules, now);
                }
                Action::Hold => Some(Fault::Hold),
                Action::BlackHole => Some(Fault::BlackHole),
            };
            rules.record_fired(id);
            if let Some(fault) = fault {
                rules.set(Selector::Number(self.number), direction, fault);
            }
        }
        self.deliver(direction, bytes, rules, now);
    }

    /// Applies the active fault to `bytes`.
    fn deliver(&mut self, direction: Direction, mut bytes: Vec<u8>, rules: &Rules, now: BootTime) {
        let (rule, fault) = rules.fault(self.number, &self.head, direction);
        // Bytes after a gap are useless, for example if the earlier ones were replayed elsewhere.
        let fault = if self.pipe(direction).has_gap { Fault::BlackHole } else { fault };
        let receiver_closed = self.sender(direction.reverse()).is_none();
        let pipe = &mut self.pipes[direction.index()];
        match fault {
            Fault::Hold => pipe.hold(&bytes),
            _ if receiver_closed => pipe.count_discarded(bytes.len()),
            Fault::BlackHole => {
                pipe.count_discarded(bytes.len());
                pipe.has_gap = true;
            }
            // New bytes must not overtake held bytes, even if the selector no longer matches.
            _ if !pipe.held.is_empty() => pipe.hold(&bytes),
            Fault::Pass => pipe.send(bytes, None),
            Fault::Delay(delay) => pipe.send(bytes, Some(now + delay)),
            Fault::CutAfter(count) => {
                let left = match pipe.cut_budget {
                    Some((id, left)) if id == rule => left,
                    _ => count,
                };
                let pass = usize::try_from(left).unwrap_or(usize::MAX).min(bytes.len());
                pipe.count_discarded(bytes.len() - pass);
                pipe.has_gap |= pass < bytes.len();
                bytes.truncate(pass);
                pipe.send(bytes, None);
                pipe.cut_budget = Some((rule, left - pass as u64));
            }
        }
    }

    /// Applies changed rules. Forwards bytes that no fault holds any more. Resets the connection if
    /// a fault that discarded bytes has ended, because TCP never delivers a stream with a gap.
    pub(super) fn reapply_faults(&mut self, rules: &Rules, now: BootTime) {
        for direction in Direction::BOTH {
            let (rule, fault) = rules.fault(self.number, &self.head, direction);
            let cutting = self.pipe(direction).cut_budget == Some((rule, 0));
            if fault != Fault::BlackHole && !cutting && self.pipe(direction).has_gap {
                return self.reset();
            }
            if fault != Fault::Hold && !self.pipe(direction).held.is_empty() {
                let held = self.pipes[direction.index()].take_held();
                self.deliver(direction, held, rules, now);
            }
        }
    }

    /// Writes due bytes and forwards closes. Returns whether the state changed.
    pub(super) fn advance(&mut self, rules: &mut Rules, now: BootTime) -> bool {
        let mut changed = false;
        for direction in Direction::BOTH {
            let pipe = &mut self.pipes[direction.index()];
            if let Some(socket) = self.sockets[direction.reverse().index()].as_mut() {
                match pipe.flush(socket, now) {
                    Ok(wrote) => changed |= wrote,
                    Err(()) => {
                        self.on_disconnect(direction.reverse());
                        changed = true;
                    }
                }
            }
        }
        for direction in Direction::BOTH {
            changed |= self.forward_close(direction, rules);
        }
        changed
    }

    /// Forwards the sender's close to the receiver, after all earlier bytes have been written.
    fn forward_close(&mut self, direction: Direction, rules: &mut Rules) -> bool {
        let pipe = &self.pipes[direction.index()];
        if !pipe.is_empty() || pipe.close_forwarded {
            return false;
        }
        let (rule, fault) = rules.fault(self.number, &self.head, direction);
        if matches!(fault, Fault::CutAfter(_)) && pipe.cut_budget == Some((rule, 0)) {
            // Close gracefully, because a reset would discard bytes that the receiver has not read
            // yet.
            if let Some(socket) = self.sockets[direction.reverse().index()].take() {
                let _ = socket.shutdown(Shutdown::Write);
            }
            self.reset();
            return true;
        }
        if let Some((trigger, true)) = self.dropping_reply
            && direction == Direction::ToClient
            && pipe.sender_state != SenderState::Open
        {
            rules.record_fired(trigger);
            self.reset();
            return true;
        }
        let blocked = matches!(fault, Fault::Hold | Fault::BlackHole) || !pipe.held.is_empty();
        if pipe.sender_state == SenderState::Open || blocked {
            return false;
        }
        let reset = pipe.sender_state == SenderState::Reset;
        self.pipes[direction.index()].close_forwarded = true;
        match &self.sockets[direction.reverse().index()] {
            Some(_) if reset => {
                self.abort(direction.reverse());
            }
            Some(socket) => {
                let _ = socket.shutdown(Shutdown::Write);
            }
            None => {}
        }
        true
    }

    /// Handles a disconnect by the sender of `direction`.
    fn on_disconnect(&mut self, direction: Direction) {
        self.sockets[direction.index()] = None;
        self.pipes[direction.reverse().index()].discard_queued();
        let pipe = &mut self.pipes[direction.index()];
        if pipe.sender_state == SenderState::Open {
            // A reset could overtake pending bytes, so close gracefully if there are any.
            let drained = pipe.is_empty() && pipe.held.is_empty();
            pipe.sender_state = if drained { SenderState::Reset } else { SenderState::Closed };
        }
    }

    /// Resets both sides. Held requests are kept for a replay.
    pub(super) fn reset(&mut self) {
        self.cut = true;
        for direction in Direction::BOTH {
            self.abort(direction);
            let pipe = &mut self.pipes[direction.index()];
            (pipe.sender_state, pipe.close_forwarded) = (SenderState::Closed, true);
        }
        let replies = &mut self.pipes[Direction::ToClient.index()];
        let held = replies.take_held().len();
        replies.count_discarded(held);
    }

    /// Resets the client's side without notifying the server.
    pub(super) fn half_open(&mut self, rules: &mut Rules) {
        self.cut = true;
        rules.set(Selector::Number(self.number), Direction::ToServer, Fault::Hold);
        self.abort(Direction::ToServer);
        self.pipes[Direction::ToServer.index()].sender_state = SenderState::Closed;
    }

    /// Closes the socket that sends in `direction` with a TCP reset.
    fn abort(&mut self, direction: Direction) {
        if let Some(socket) = self.sockets[direction.index()].take() {
            let _ = set_socket_linger(&socket, Some(Duration::ZERO));
        }
        self.pipes[direction.reverse().index()].discard_queued();
    }

    /// Removes and returns the bytes held for the server.
    pub(super) fn take_held(&mut self) -> Vec<u8> {
        let pipe = &mut self.pipes[Direction::ToServer.index()];
        pipe.has_gap |= !pipe.held.is_empty();
        pipe.take_held()
    }

    pub(super) fn counts(&self, direction: Direction) -> ByteCounts {
        self.pipe(direction).counts
    }
}
