//! Carries bytes between the clients and the server. Each connection is ordered and has its own
//! delays, so one connection of a client can overtake another.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use leasehold::raw::redis::ConnectionRole;

use super::pipe::{Packet, Pipe};
use super::stream::ReceiveBuffer;
use super::{ParsedRequest, Phase};
use crate::SeededRandom;
use crate::sim::MS;
use crate::sim::checker::Checker;
use crate::sim::clock::DriftingClock;
use crate::sim::fault::{Fault, FaultSet};
use crate::sim::redis::{Db, Server, take_request};
use crate::sim::scheduler::{Incarnation, Scheduler};

/// The simulated network and Redis server. A *node* is a simulated host with one client process.
pub(crate) struct Network {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) checker: Arc<Checker>,
    pub(crate) faults: FaultSet,
    pub(super) random: SeededRandom,
    pub(super) nodes: usize,
    pub(super) restart: OnceLock<Box<dyn Fn(usize) + Send + Sync>>,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) server: Server,
    pub(super) server_up: bool,
    pub(super) server_paused_until: u64,
    /// Until when each request is delayed, and by how much.
    pub(super) slowdown: (u64, u64),
    /// The server's wall clock, in nanoseconds since the Unix epoch.
    pub(super) server_clock: DriftingClock,
    pub(super) connections: BTreeMap<u64, Connection>,
    /// The end of each node's partition.
    pub(super) partitioned_until: Vec<u64>,
    /// The time until which each node's new connections are refused.
    pub(super) refused_until: Vec<u64>,
    /// Recent copies of the server's data, each with its time. A rollback fault restores one.
    pub(super) snapshots: Vec<(u64, Db)>,
    pub(super) faults_stopped: bool,
    /// The time of each lock's next scheduled expiry check.
    pub(super) expiry_checks: BTreeMap<usize, u64>,
}

pub(super) struct Connection {
    pub(super) process: Incarnation,
    pub(super) to_server: Pipe,
    pub(super) to_client: Pipe,
    client_buffer: Arc<ReceiveBuffer>,
    /// The bytes that have reached the server and have not been executed yet.
    pub(super) server_buffer: Vec<u8>,
    /// The time at which the client sent the newest bytes in `server_buffer`.
    pub(super) sent_at: u64,
    /// The server executes no request of this connection before this time.
    pub(super) blocked_until: u64,
    /// Whether a fault has stalled the next request. No second fault is injected into that request.
    pub(super) request_stalled: bool,
    /// Whether the client has closed the connection or crashed.
    pub(super) client_gone: bool,
    /// Whether the server has reset the connection.
    pub(super) server_gone: bool,
}

pub(super) enum ConnectError {
    /// The handshake is lost and will be retransmitted.
    NoResponse {
        retry_at: u64,
    },
    Refused,
}

impl Network {
    pub(crate) fn new(
        scheduler: Arc<Scheduler>,
        checker: Arc<Checker>,
        faults: FaultSet,
        nodes: usize,
        random: SeededRandom,
    ) -> Arc<Self> {
        let ppb = faults.random_drift_ppb(&random);
        checker.set_server_drift(ppb);
        // The server's clock starts at a random nanosecond in the first hour of 2026.
        let start = 1_767_225_600_000_000_000 + i128::from(random.below(3_600_000_000_000));
        let mut server = Server::default();
        server.push_after_reply = random.one_in(2);
        let state = Mutex::new(State {
            server,
            server_up: true,
            server_paused_until: 0,
            slowdown: (0, 0),
            server_clock: DriftingClock { start, ppb },
            connections: BTreeMap::new(),
            partitioned_until: vec![0; nodes],
            refused_until: vec![0; nodes],
            snapshots: Vec::new(),
            faults_stopped: false,
            expiry_checks: BTreeMap::new(),
        });
        Arc::new(Self {
            scheduler,
            checker,
            faults,
            random,
            nodes,
            restart: OnceLock::new(),
            state,
        })
    }

    /// Sets the function that restarts a node's process after a crash.
    pub(crate) fn on_restart(&self, restart: impl Fn(usize) + Send + Sync + 'static) {
        let _ = self.restart.set(Box::new(restart));
    }

    /// Returns a one-way latency without faults.
    pub(super) fn random_latency(&self) -> u64 {
        self.faults.latency + self.random.exponential(self.faults.latency / 2)
    }

    /// Returns the time at which a packet sent now reaches the server. If the packet is delayed,
    /// the coverage table counts that fault under the protocol phase that `phase` returns.
    pub(super) fn arrival_time(&self, phase: impl FnOnce() -> Phase) -> u64 {
        let now = self.scheduler.now();
        let mut at = now + self.random_latency();
        let (slow_until, slow_delay) = self.state().slowdown;
        if now < slow_until {
            at += slow_delay;
        }
        if self.faults.has(Fault::Delay) && self.random.one_in(50) && !self.state().faults_stopped {
            let delay = self.random.exponential(200 * MS).min(3000 * MS);
            self.checker.record_fault(Fault::Delay, phase());
            self.checker.on_disruption(now + delay);
            at += delay;
        }
        at
    }

    /// Opens a connection, and returns its id and the client's receive buffer.
    pub(super) fn connect(
        &self,
        process: Incarnation,
        role: ConnectionRole,
    ) -> Result<(u64, Arc<ReceiveBuffer>), ConnectError> {
        let mut state = self.state();
        let now = self.scheduler.now();
        if !self.scheduler.is_alive(process) {
            return Err(ConnectError::NoResponse { retry_at: u64::MAX / 4 });
        }
        let partitioned_until = state.partitioned_until[process.node];
        if partitioned_until > now {
            let retry_at = partitioned_until + self.random.below(500 * MS);
            return Err(ConnectError::NoResponse { retry_at });
        }
        if state.refused_until[process.node] > now {
            self.checker.record_fault(Fault::ConnectionRefused, Phase::Connect);
            return Err(ConnectError::Refused);
        }
        if !state.server_up {
            return Err(ConnectError::Refused);
        }
        let id = state.server.connect();
        let buffer = Arc::<ReceiveBuffer>::default();
        let connection = Connection {
            process,
            to_server: Pipe::default(),
            to_client: Pipe::default(),
            client_buffer: Arc::clone(&buffer),
            server_buffer: Vec::new(),
            sent_at: 0,
            blocked_until: 0,
            request_stalled: false,
            client_gone: false,
            server_gone: false,
        };
        state.connections.insert(id, connection);
        drop(state);
        self.checker.trace(|| format!("n{} connects as c{id} ({role:?})", process.node));
        Ok((id, buffer))
    }

    /// Sends `bytes` from the client to the server.
    pub(super) fn send(self: &Arc<Self>, id: u64, bytes: &[u8]) -> io::Result<()> {
        let now = self.scheduler.now();
        if !self.state().connections.contains_key(&id) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let phase = || {
            let first = take_request(&mut bytes.to_vec()).ok().flatten().unwrap_or_default();
            ParsedRequest::new(&first).phase
        };
        let at = self.arrival_time(phase);
        let mut state = self.state();
        let connection = state.connections.get_mut(&id).ok_or(io::ErrorKind::BrokenPipe)?;
        self.checker.on_sent(connection.process, bytes);
        let mut fragments = vec![bytes];
        if self.faults.has(Fault::Fragment) && bytes.len() > 1 && self.random.one_in(4) {
            let (first, rest) =
                bytes.split_at(1 + (bytes.len() - 1) * self.random.index(1000) / 1000);
            fragments = vec![first, rest];
            self.checker.record_fault(Fault::Fragment, phase());
        }
        for (index, fragment) in fragments.iter().enumerate() {
            let at = at + index as u64 * self.random.below(2 * MS);
            let packet = Packet::Data { bytes: fragment.to_vec(), sent_at: now };
            self.schedule_server_delivery(id, connection.to_server.push(at, packet));
        }
        Ok(())
    }

    /// Closes the client's side of a connection. Requests in flight may still arrive.
    pub(super) fn close_from_client(self: &Arc<Self>, id: u64) {
        let at = self.arrival_time(|| Phase::Idle);
        let mut state = self.state();
        let Some(connection) = state.connections.get_mut(&id) else { return };
        if connection.client_gone || connection.server_gone {
            state.connections.remove(&id);
            return;
        }
        connection.client_gone = true;
        connection.to_client.clear();
        if self.random.one_in(4) {
            connection.to_server.clear();
        }
        self.checker.trace(|| format!("c{id} is closed by its client"));
        self.schedule_server_delivery(id, connection.to_server.push(at, Packet::Close));
    }

    pub(super) fn schedule_server_delivery(self: &Arc<Self>, id: u64, at: u64) {
        let net = Arc::clone(self);
        self.scheduler.schedule(at, move || net.deliver_to_server(id));
    }

    pub(super) fn schedule_client_delivery(self: &Arc<Self>, id: u64, at: u64) {
        let net = Arc::clone(self);
        self.scheduler.schedule(at, move || net.deliver_to_client(id));
    }

    fn deliver_to_server(self: &Arc<Self>, id: u64) {
        let now = self.scheduler.now();
        let mut state = self.state();
        if state.server_paused_until > now {
            return self.schedule_server_delivery(id, state.server_paused_until);
        }
        let State { connections, server, .. } = &mut *state;
        let Some(connection) = connections.get_mut(&id) else { return };
        while let Some(packet) = connection.to_server.pop(now) {
            match packet {
                Packet::Data { bytes, sent_at } => {
                    connection.sent_at = sent_at;
                    connection.server_buffer.extend(bytes);
                }
                Packet::Close => {
                    server.disconnect(id);
                    connections.remove(&id);
                    return;
                }
            }
        }
        if let Some(at) = connection.to_server.next_arrival() {
            self.schedule_server_delivery(id, at);
        }
        drop(state);
        self.serve(id);
    }

    fn deliver_to_client(self: &Arc<Self>, id: u64) {
        let now = self.scheduler.now();
        let mut state = self.state();
        let Some(connection) = state.connections.get_mut(&id) else { return };
        let (buffer, node) = (Arc::clone(&connection.client_buffer), connection.process.node);
        let (mut received, mut is_reset) = (Vec::new(), false);
        while let Some(packet) = connection.to_client.pop(now) {
            match packet {
                Packet::Data { bytes, .. } => received.extend(bytes),
                Packet::Close => is_reset = true,
            }
        }
        let next_arrival = connection.to_client.next_arrival();
        if connection.client_gone {
            return;
        }
        if is_reset {
            state.connections.remove(&id);
        }
        drop(state);
        if !received.is_empty() || is_reset {
            buffer.deliver(&received, is_reset);
        }
        if let Some(at) = next_arrival {
            self.schedule_client_delivery(id, at);
        }
        self.schedule_lease_check(node, now);
    }

    /// Checks a node's leases at time `at`, after its runnable tasks have run.
    pub(super) fn schedule_lease_check(&self, node: usize, at: u64) {
        let checker = Arc::clone(&self.checker);
        self.scheduler.schedule(at, move || checker.check_leases(node));
    }

    /// Resets a connection from the server's side. All data in flight is lost.
    pub(super) fn reset(self: &Arc<Self>, state: &mut State, id: u64) {
        state.server.disconnect(id);
        let Some(connection) = state.connections.get_mut(&id) else { return };
        if connection.client_gone {
            state.connections.remove(&id);
            return;
        }
        connection.to_server.clear();
        connection.server_buffer.clear();
        connection.to_client.clear();
        connection.server_gone = true;
        let at = self.scheduler.now() + self.faults.latency;
        self.schedule_client_delivery(id, connection.to_client.push(at, Packet::Close));
    }

    /// Returns the protocol phase of each request and notification that `node` has in flight. If
    /// there are none, returns whether the node is holding, waiting or idle.
    pub(super) fn current_phases(&self, state: &State, node: usize) -> Vec<Phase> {
        let mut phases = Vec::new();
        for connection in state.connections.values() {
            if connection.process.node != node || connection.client_gone {
                continue;
            }
            for bytes in connection.to_server.data_in_flight() {
                let mut bytes = bytes.clone();
                while let Ok(Some(args)) = take_request(&mut bytes) {
                    phases.push(ParsedRequest::new(&args).phase);
                }
            }
            if connection.to_client.data_in_flight().any(|bytes| bytes.starts_with(b">")) {
                phases.push(Phase::Notification);
            }
        }
        if phases.is_empty() {
            phases.push(self.checker.node_phase(node));
        }
        phases
    }

    /// Returns the keys that will still exist after `delay`, with their ttls in milliseconds.
    pub(crate) fn keys_after(&self, delay: u64) -> Vec<(String, Option<i64>)> {
        let mut state = self.state();
        state.set_server_time(self.scheduler.now() + delay);
        let now_ms = state.server.engine.now_ms();
        let keys = state.server.engine.db.live(now_ms);
        keys.map(|(key, entry)| {
            (key.escape_ascii().to_string(), entry.expires_ms.map(|at| at - now_ms))
        })
        .collect()
    }

    /// Returns the number of connections whose client side is still open.
    pub(crate) fn open_connections(&self) -> usize {
        self.state().connections.values().filter(|connection| !connection.client_gone).count()
    }

    /// Drops all connections, to break the reference cycles through their wakers.
    pub(crate) fn shut_down(&self) {
        let connections = std::mem::take(&mut self.state().connections);
        drop(connections);
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Sets the server's time to the reading of its clock at global time `now`.
    pub(super) fn set_server_time(&mut self, now: u64) {
        let now_us = self.server_clock.reading_at(now).div_euclid(1000);
        self.server.engine.now_us = i64::try_from(now_us).unwrap_or(0);
    }

    pub(super) fn connection_ids(&self) -> Vec<u64> {
        self.connections.keys().copied().collect()
    }
}
