//! Executes requests on the server, and injects the faults that affect a single request.

use std::sync::Arc;

use super::network::{Network, State};
use super::pipe::Packet;
use super::{ParsedRequest, Phase};
use crate::sim::MS;
use crate::sim::checker::Cause;
use crate::sim::fault::Fault;
use crate::sim::redis::{Output, take_request};

/// A request that is delayed for longer is dropped with its connection. A tombstone lasts ten
/// seconds, and requests that outlive it are a documented limitation.
const MAX_REQUEST_DELAY: u64 = 9_000 * MS;

impl Network {
    /// Executes the buffered requests of connection `id` until it blocks.
    pub(super) fn serve(self: &Arc<Self>, id: u64) {
        loop {
            let now = self.scheduler.now();
            let mut state = self.state();
            if state.server_paused_until > now || !state.server_up {
                return;
            }
            let faults_stopped = state.faults_stopped;
            let Some(connection) = state.connections.get_mut(&id) else { return };
            if connection.blocked_until > now || connection.server_gone {
                return;
            }
            let unparsed = connection.server_buffer.clone();
            let Ok(Some(args)) = take_request(&mut connection.server_buffer) else { return };
            let request = ParsedRequest::new(&args);
            if now.saturating_sub(connection.sent_at) > MAX_REQUEST_DELAY {
                self.checker.trace(|| format!("c{id} is reset because a request is too late"));
                self.reset(&mut state, id);
                return;
            }
            let phase = request.phase;
            let was_stalled = std::mem::take(&mut connection.request_stalled);
            let fault = if was_stalled || faults_stopped { None } else { self.random_fault() };
            if let Some(fault) = fault {
                self.checker.record_fault(fault, phase);
                self.checker.trace(|| format!("c{id} {}: {}", phase.label(), fault.label()));
            }
            let stall_until = now + self.random.exponential(1200 * MS).min(6000 * MS);
            match fault {
                Some(Fault::StallToServer) => {
                    self.checker.on_disruption(stall_until);
                    connection.server_buffer = unparsed;
                    (connection.blocked_until, connection.request_stalled) = (stall_until, true);
                    let net = Arc::clone(self);
                    self.scheduler.schedule(stall_until, move || net.serve(id));
                    return;
                }
                Some(Fault::ResetBeforeExecution) => {
                    self.checker.on_disruption(now);
                    self.reset(&mut state, id);
                    return;
                }
                Some(Fault::ScriptFlush) => state.server.engine.scripts.clear(),
                _ => {}
            }
            let outputs = self.execute(&mut state, id, &args, &request, phase);
            match fault {
                Some(Fault::ResetAfterExecution) => {
                    self.checker.on_disruption(now);
                    self.dispatch_to_others(&mut state, id, phase, outputs);
                    self.reset(&mut state, id);
                }
                Some(Fault::Duplicate) => {
                    self.duplicate(&mut state, id, args, request, phase, outputs);
                }
                Some(Fault::StallToClient | Fault::BlackHole) => {
                    self.checker.on_disruption(stall_until);
                    if let Some(connection) = state.connections.get_mut(&id) {
                        connection.to_client.stall(stall_until);
                        if fault == Some(Fault::BlackHole) {
                            connection.to_server.stall(stall_until);
                        }
                    }
                    self.dispatch(&mut state, id, phase, outputs);
                }
                _ => self.dispatch(&mut state, id, phase, outputs),
            }
            // Sometimes inject a node or server fault while the reply is in flight.
            if self.random.below(4000) < self.faults.per_mille
                && !faults_stopped
                && let Some(connection) = state.connections.get(&id)
            {
                let (net, node) = (Arc::clone(self), connection.process.node);
                self.scheduler.schedule(now, move || net.inject_fault(node));
            }
        }
    }

    fn random_fault(&self) -> Option<Fault> {
        if self.random.below(1000) >= self.faults.per_mille {
            return None;
        }
        self.faults.choose(&Fault::PER_REQUEST, &self.random)
    }

    /// Executes one request, and checks the change that it makes.
    fn execute(
        self: &Arc<Self>,
        state: &mut State,
        id: u64,
        args: &[Vec<u8>],
        request: &ParsedRequest,
        phase: Phase,
    ) -> Vec<Output> {
        let now = self.scheduler.now();
        let Some(connection) = state.connections.get(&id) else { return Vec::new() };
        let node = connection.process.node;
        state.set_server_time(now);
        // Observe expiries first, so that they are not attributed to this request.
        self.check_store(state, None);
        if self.faults.has(Fault::Rollback) {
            state.update_snapshots(now);
        }
        if self.faults.has(Fault::Drift) {
            self.checker.record_fault(Fault::Drift, phase);
        }
        let outputs = state.server.request(id, args);
        let reply = outputs.iter().find(|(to, _)| *to == id).map_or(&[][..], |(_, bytes)| bytes);
        self.checker.trace(|| {
            let ops: Vec<_> = request.attempts.iter().map(|id| self.checker.op_name(id)).collect();
            let reply = reply.escape_ascii().to_string();
            format!("c{id} n{node} {} {} -> {reply:.90}", phase.label(), ops.join(","))
        });
        let cause = Cause { phase, request, is_rejected: reply.starts_with(b"-") };
        self.check_store(state, Some(&cause));
        outputs
    }

    /// Checks the changes in the server's data, and schedules another check for each lock's next
    /// expiry.
    pub(super) fn check_store(self: &Arc<Self>, state: &mut State, cause: Option<&Cause<'_>>) {
        for (lock, last_ms) in self.checker.check_store(&state.server.engine, cause) {
            let at = state.server_clock.time_of(i128::from(last_ms + 1) * i128::from(MS));
            if state.expiry_checks.insert(lock, at) == Some(at) {
                continue;
            }
            let net = Arc::clone(self);
            self.scheduler.schedule(at, move || {
                let mut state = net.state();
                if state.expiry_checks.get(&lock) == Some(&at) {
                    state.expiry_checks.remove(&lock);
                }
                state.set_server_time(net.scheduler.now());
                net.check_store(&mut state, None);
                drop(state);
                net.checker.check_all_leases();
            });
        }
    }

    /// Sends the replies and notifications that a request of connection `from` has produced.
    fn dispatch(
        self: &Arc<Self>,
        state: &mut State,
        from: u64,
        phase: Phase,
        outputs: Vec<Output>,
    ) {
        let now = self.scheduler.now();
        for (to, bytes) in outputs {
            let is_injected = |fault, one_in| {
                self.faults.has(fault) && !state.faults_stopped && self.random.one_in(one_in)
            };
            if to != from && is_injected(Fault::LostNotification, 5) {
                self.checker.record_fault(Fault::LostNotification, Phase::Notification);
                self.checker.on_disruption(now);
                self.checker.trace(|| format!("c{to} is reset and loses a notification"));
                self.reset(state, to);
                continue;
            }
            let mut at = now + self.random_latency();
            if is_injected(Fault::Delay, 50) {
                let delay = self.random.exponential(300 * MS).min(3000 * MS);
                let is_notification = to != from || bytes.starts_with(b">");
                let phase = if is_notification { Phase::Notification } else { phase };
                self.checker.record_fault(Fault::Delay, phase);
                self.checker.on_disruption(now + delay);
                at += delay;
            }
            let Some(connection) = state.connections.get_mut(&to) else { continue };
            if !connection.client_gone && !bytes.is_empty() {
                let at = connection.to_client.push(at, Packet::Data { bytes, sent_at: now });
                self.schedule_client_delivery(to, at);
            }
        }
    }

    /// Sends the outputs for other connections, and returns those for connection `from`.
    fn dispatch_to_others(
        self: &Arc<Self>,
        state: &mut State,
        from: u64,
        phase: Phase,
        outputs: Vec<Output>,
    ) -> Vec<Output> {
        let (own, others) = outputs.into_iter().partition(|(to, _)| *to == from);
        self.dispatch(state, from, phase, others);
        own
    }

    /// Simulates a proxy that retries an executed request, and forwards one of the two replies.
    fn duplicate(
        self: &Arc<Self>,
        state: &mut State,
        id: u64,
        args: Vec<Vec<u8>>,
        request: ParsedRequest,
        phase: Phase,
        outputs: Vec<Output>,
    ) {
        let retry_at = self.scheduler.now() + self.random.exponential(20 * MS).min(1000 * MS);
        self.checker.on_disruption(retry_at);
        self.checker.on_duplicated(&request);
        let forwards_first = self.random.one_in(2);
        let first = self.dispatch_to_others(state, id, phase, outputs);
        let Some(connection) = state.connections.get_mut(&id) else { return };
        connection.blocked_until = retry_at;
        let net = Arc::clone(self);
        self.scheduler.schedule(retry_at, move || {
            let mut state = net.state();
            // Send nothing after a reset. The client would match the reply to an earlier request
            // whose own reply was lost.
            let is_reset = state.connections.get(&id).is_none_or(|it| it.server_gone);
            if !state.server_up || is_reset {
                return;
            }
            net.checker.trace(|| format!("c{id} sends the duplicate"));
            let phase = request.phase;
            let outputs = net.execute(&mut state, id, &args, &request, phase);
            let second = net.dispatch_to_others(&mut state, id, phase, outputs);
            let reply = if forwards_first { first } else { second };
            let is_error = reply.iter().any(|(_, bytes)| bytes.starts_with(b"-"));
            if forwards_first {
                net.checker.on_first_reply_forwarded(&request, is_error);
            } else if is_error {
                net.checker.on_second_error_forwarded(&request);
            }
            net.dispatch(&mut state, id, phase, reply);
            drop(state);
            net.serve(id);
        });
    }
}
