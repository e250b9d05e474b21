//! Injects the faults that affect a whole node or the server. Jepsen calls this role the nemesis.

use std::sync::Arc;

use super::Phase;
use super::network::{Network, State};
use super::pipe::Packet;
use crate::sim::MS;
use crate::sim::checker::StoreAnomaly;
use crate::sim::fault::Fault;
use crate::sim::redis::WriteRejection;

impl Network {
    /// Injects faults at random times until [`Self::stop_faults`] is called.
    pub(crate) fn start_faults(self: &Arc<Self>) {
        if !Fault::PER_NODE.iter().any(|fault| self.faults.has(*fault)) {
            return;
        }
        let at = self.scheduler.now() + self.random.exponential(self.faults.mean_interval);
        let net = Arc::clone(self);
        self.scheduler.schedule(at, move || {
            if net.state().faults_stopped {
                return;
            }
            net.inject_fault(net.random.index(net.nodes));
            net.start_faults();
        });
    }

    /// Injects a random fault into `node` or the server. It is counted under the node's phases.
    pub(super) fn inject_fault(self: &Arc<Self>, node: usize) {
        let Some(fault) = self.faults.choose(&Fault::PER_NODE, &self.random) else { return };
        let now = self.scheduler.now();
        let duration = self.random.exponential(1500 * MS).min(6000 * MS);
        let until = now + duration;
        let mut state = self.state();
        if state.faults_stopped {
            return;
        }
        // A refusal is counted only when the node tries to connect.
        if fault != Fault::ConnectionRefused {
            for phase in self.current_phases(&state, node) {
                self.checker.record_fault(fault, phase);
            }
        }
        self.checker.trace(|| format!("n{node}: {} for {} ms", fault.label(), duration / MS));
        if fault != Fault::ScriptFlush {
            self.checker.on_disruption(until);
        }
        match fault {
            Fault::ConnectionRefused => state.refused_until[node] = until,
            Fault::Partition => {
                state.partitioned_until[node] = until;
                for connection in state.connections.values_mut() {
                    if connection.process.node == node {
                        connection.to_server.stall(until);
                        connection.to_client.stall(until);
                    }
                }
            }
            Fault::ServerCrash | Fault::ServerCrashWithDataLoss | Fault::Rollback => {
                self.crash_server(&mut state, fault, until);
            }
            Fault::ServerPause => {
                state.server_paused_until = until;
                let net = Arc::clone(self);
                self.scheduler.schedule(until, move || {
                    let ids = net.state().connection_ids();
                    ids.into_iter().for_each(|id| net.serve(id));
                });
            }
            Fault::SlowServer => {
                let delay = self.random.below(2000 * MS);
                state.slowdown = (until + duration, delay);
                self.checker.on_disruption(until + duration + delay);
            }
            Fault::ClockStepForward | Fault::ClockStepBack => self.step_clock(&mut state, fault),
            Fault::ReadOnly | Fault::OutOfMemory => {
                state.server.engine.write_rejection = Some(match fault {
                    Fault::ReadOnly => WriteRejection::ReadOnly,
                    _ => WriteRejection::OutOfMemory,
                });
                let net = Arc::clone(self);
                self.scheduler
                    .schedule(until, move || net.state().server.engine.write_rejection = None);
            }
            Fault::ScriptFlush => state.server.engine.scripts.clear(),
            Fault::ClientPause => {
                // Some pauses must be much longer than a lease.
                let until = if self.random.one_in(4) { now + duration * 3 } else { until };
                self.checker.on_node_disruption(node, until);
                self.checker.on_pause(node, until);
                self.scheduler.pause(node, until);
                // On resuming, the node reads buffered responses. They may extend a lease only
                // briefly, which a periodic check would miss.
                self.schedule_lease_check(node, until);
            }
            Fault::ClientCrash | Fault::HostCrash => {
                drop(state);
                self.crash_client(node, fault == Fault::ClientCrash, until);
            }
            _ => {}
        }
    }

    fn crash_server(self: &Arc<Self>, state: &mut State, fault: Fault, restart_at: u64) {
        for id in state.connection_ids() {
            self.reset(state, id);
        }
        state.server.crash(fault != Fault::ServerCrashWithDataLoss);
        state.set_server_time(self.scheduler.now());
        match fault {
            Fault::ServerCrashWithDataLoss => {
                self.checker.on_store_anomaly(StoreAnomaly::DataLoss);
                self.check_store(state, None);
            }
            // The writes of up to the last second had not reached the disk or the replica.
            Fault::Rollback if !state.snapshots.is_empty() => {
                let index = self.random.index(state.snapshots.len());
                state.server.engine.db = state.snapshots.swap_remove(index).1;
                state.snapshots.clear();
                self.checker.on_store_anomaly(StoreAnomaly::Rollback);
                self.check_store(state, None);
            }
            _ => {}
        }
        state.server_up = false;
        state.server_paused_until = 0;
        let net = Arc::clone(self);
        self.scheduler.schedule(restart_at, move || net.state().server_up = true);
    }

    fn step_clock(self: &Arc<Self>, state: &mut State, fault: Fault) {
        let step = self.random.exponential(5000 * MS).min(60_000 * MS);
        if fault == Fault::ClockStepForward {
            self.checker.on_store_anomaly(StoreAnomaly::ClockForward);
            state.server_clock.start += i128::from(step);
        } else {
            self.checker.on_store_anomaly(StoreAnomaly::ClockBack(step));
            state.server_clock.start -= i128::from(step);
        }
        state.expiry_checks.clear();
        state.set_server_time(self.scheduler.now());
        self.check_store(state, None);
    }

    /// Kills a node's process. If the host survives, its operating system closes the process's
    /// connections. Otherwise the server is not notified.
    fn crash_client(self: &Arc<Self>, node: usize, host_survives: bool, restart_at: u64) {
        let process = self.scheduler.incarnation(node);
        let close_at = self.arrival_time(|| Phase::Idle);
        for (id, connection) in &mut self.state().connections {
            if connection.process == process && !connection.client_gone {
                connection.client_gone = true;
                connection.to_client.clear();
                if host_survives {
                    let at = connection.to_server.push(close_at, Packet::Close);
                    self.schedule_server_delivery(*id, at);
                }
            }
        }
        self.checker.on_crash(process);
        self.scheduler.crash(node);
        let (net, next) = (Arc::clone(self), self.scheduler.incarnation(node));
        self.scheduler.schedule(restart_at, move || {
            // If the node has crashed again, that crash has scheduled its own restart.
            if net.scheduler.is_alive(next)
                && let Some(restart) = net.restart.get()
            {
                restart(node);
            }
        });
    }

    /// Ends the current faults and prevents new ones.
    pub(crate) fn stop_faults(self: &Arc<Self>) {
        let now = self.scheduler.now();
        let mut state = self.state();
        state.faults_stopped = true;
        state.slowdown = (0, 0);
        state.server_up = true;
        state.server_paused_until = 0;
        state.server.engine.write_rejection = None;
        state.partitioned_until.fill(0);
        state.refused_until.fill(0);
        let ids = state.connection_ids();
        for connection in state.connections.values_mut() {
            connection.to_server.end_stall();
            connection.to_client.end_stall();
            // A connection with a pending duplicate stays blocked, to keep its replies in order.
            if connection.request_stalled {
                connection.blocked_until = now;
            }
        }
        drop(state);
        for node in 0..self.nodes {
            self.scheduler.resume(node);
            self.checker.on_pause(node, now);
            self.schedule_lease_check(node, now);
        }
        self.checker.on_faults_stopped(now);
        for id in ids {
            self.schedule_server_delivery(id, now);
            self.schedule_client_delivery(id, now);
        }
    }
}

impl State {
    /// Keeps a snapshot for every 50 ms of the last second, as targets for a rollback.
    pub(super) fn update_snapshots(&mut self, now: u64) {
        self.snapshots.retain(|(at, _)| at + 1000 * MS > now);
        if self.snapshots.last().is_none_or(|(at, _)| at + 50 * MS < now) {
            self.snapshots.push((now, self.server.engine.db.clone()));
        }
    }
}
