//! The proxy's event loop. One thread owns the listener and all connections, polls them, and runs
//! the test's commands between events.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::set_socket_linger;

use super::connection::Connection;
use super::rules::Rules;
use super::{ByteCounts, Direction, Selector, Stats};

/// Loopback connects are immediate unless the server's accept queue is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

const READ_BUFFER_BYTES: usize = 64 * 1024;

pub(super) type Command = Box<dyn FnOnce(&mut Engine) + Send>;

/// Notifies waiters of a state change. The generation counter prevents lost wake-ups.
#[derive(Debug, Default)]
pub(super) struct ChangeSignal {
    pub(super) generation: Mutex<u64>,
    pub(super) condition: Condvar,
}

pub(super) struct Engine {
    port: u16,
    target: SocketAddr,
    listener: Option<TcpListener>,
    wake: UnixStream,
    commands: Receiver<Command>,
    changes: Arc<ChangeSignal>,
    pub(super) rules: Rules,
    connections: BTreeMap<u64, Connection>,
    accepted: u64,
    unreachable: u64,
    cut: u64,
    /// The traffic of connections that have been removed.
    closed_counts: [ByteCounts; 2],
    changed: bool,
    stopped: bool,
}

/// Identifies a polled socket.
#[derive(Clone, Copy)]
enum Token {
    Wake,
    Listener,
    /// The socket of this connection that sends in this direction.
    Socket(u64, Direction),
}

impl Engine {
    pub(super) fn new(
        listener: TcpListener,
        port: u16,
        target: SocketAddr,
        wake: UnixStream,
        commands: Receiver<Command>,
        changes: Arc<ChangeSignal>,
    ) -> Self {
        Self {
            port,
            target,
            listener: Some(listener),
            wake,
            commands,
            changes,
            rules: Rules::default(),
            connections: BTreeMap::new(),
            accepted: 0,
            unreachable: 0,
            cut: 0,
            closed_counts: [ByteCounts::default(); 2],
            changed: false,
            stopped: false,
        }
    }

    /// Runs the event loop until [`Self::stop`] is called.
    pub(super) fn run(mut self) {
        let mut buffer = vec![0; READ_BUFFER_BYTES];
        while !self.stopped {
            for token in self.wait() {
                match token {
                    Token::Wake => self.run_commands(),
                    Token::Listener => self.accept(),
                    Token::Socket(number, direction) => {
                        let connection =
                            self.connections.get_mut(&number).expect("a polled connection exists");
                        let now = BootClock.now();
                        self.changed |=
                            connection.read(direction, &mut buffer, &mut self.rules, now);
                    }
                }
            }
            self.advance();
            if std::mem::take(&mut self.changed) {
                *self.changes.generation.lock().unwrap_or_else(PoisonError::into_inner) += 1;
                self.changes.condition.notify_all();
            }
        }
    }

    /// Waits until a socket is ready or a delayed chunk is due. Returns the readable sockets.
    fn wait(&self) -> Vec<Token> {
        let now = BootClock.now();
        let mut tokens = vec![Token::Wake];
        let mut sockets = vec![PollFd::new(&self.wake, PollFlags::IN)];
        if let Some(listener) = &self.listener {
            tokens.push(Token::Listener);
            sockets.push(PollFd::new(listener, PollFlags::IN));
        }
        let mut next_due: Option<BootTime> = None;
        for (number, connection) in &self.connections {
            for direction in Direction::BOTH {
                if let Some(Some(due)) = connection.pipe(direction).due()
                    && due > now
                {
                    next_due = Some(next_due.map_or(due, |next_due| next_due.min(due)));
                }
                let Some(socket) = connection.sender(direction) else { continue };
                let mut flags = PollFlags::empty();
                if connection.pipe(direction).wants_read() {
                    flags |= PollFlags::IN;
                }
                if connection.pipe(direction.reverse()).is_due(now) {
                    flags |= PollFlags::OUT;
                }
                // Skip idle sockets, because poll would report their hang-up in a busy loop.
                if !flags.is_empty() {
                    tokens.push(Token::Socket(*number, direction));
                    sockets.push(PollFd::new(socket, flags));
                }
            }
        }
        let delay = next_due.map(|next_due| {
            Timespec::try_from(next_due - now).expect("the delay fits in a timespec")
        });
        match poll(&mut sockets, delay.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => panic!("poll failed: {error}"),
        }
        // `advance` handles sockets that are only writable.
        let readable = PollFlags::IN | PollFlags::HUP | PollFlags::ERR;
        let ready = |(token, socket): (Token, &PollFd<'_>)| {
            socket.revents().intersects(readable).then_some(token)
        };
        tokens.into_iter().zip(&sockets).filter_map(ready).collect()
    }

    fn run_commands(&mut self) {
        // Drain the wake socket first, so that a command sent in between wakes the loop again.
        while matches!(self.wake.read(&mut [0; 64]), Ok(count) if count > 0) {}
        while let Ok(command) = self.commands.try_recv() {
            // Accept first, so that the command applies to every client whose connect has returned.
            self.accept();
            command(self);
        }
    }

    fn accept(&mut self) {
        while let Some(Ok((client, _))) = self.listener.as_ref().map(TcpListener::accept) {
            self.accepted += 1;
            self.changed = true;
            let server = TcpStream::connect_timeout(&self.target, CONNECT_TIMEOUT);
            let server = server.and_then(|server| {
                server.set_nonblocking(true)?;
                server.set_nodelay(true)?;
                Ok(server)
            });
            let Ok(server) = server else {
                self.unreachable += 1;
                let _ = set_socket_linger(&client, Some(Duration::ZERO));
                continue;
            };
            let configured = client.set_nonblocking(true).and_then(|()| client.set_nodelay(true));
            configured.expect("configure the client socket");
            self.connections.insert(self.accepted, Connection::new(self.accepted, client, server));
        }
    }

    fn advance(&mut self) {
        let now = BootClock.now();
        for connection in self.connections.values_mut() {
            while connection.advance(&mut self.rules, now) {
                self.changed = true;
            }
        }
        for (_, connection) in
            self.connections.extract_if(.., |_, connection| connection.is_finished())
        {
            self.changed = true;
            self.cut += u64::from(connection.cut);
            for direction in Direction::BOTH {
                self.closed_counts[direction.index()] += connection.counts(direction);
            }
        }
    }

    /// Applies changed rules to all connections.
    pub(super) fn reapply_faults(&mut self) {
        let now = BootClock.now();
        for connection in self.connections.values_mut() {
            connection.reapply_faults(&self.rules, now);
        }
        self.changed = true;
    }

    /// Calls `body` for each selected connection.
    pub(super) fn for_each(
        &mut self,
        selector: &Selector,
        mut body: impl FnMut(&mut Connection, &mut Rules),
    ) {
        for connection in
            self.connections.values_mut().filter(|connection| connection.matches(selector))
        {
            body(connection, &mut self.rules);
        }
        self.changed = true;
    }

    pub(super) fn set_target(&mut self, target: SocketAddr) {
        self.target = target;
    }

    pub(super) fn target(&self) -> SocketAddr {
        self.target
    }

    pub(super) fn refuse(&mut self) {
        // A child that another thread is starting has a copy of the socket until its `exec`, and would
        // keep it listening. On Linux, a shutdown ends that for all copies.
        if let Some(listener) = self.listener.take() {
            let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Read);
        }
    }

    pub(super) fn listen(&mut self) -> std::io::Result<()> {
        if self.listener.is_none() {
            self.listener = Some(listen(self.port)?);
        }
        Ok(())
    }

    pub(super) fn stop(&mut self) {
        self.stopped = true;
    }

    pub(super) fn stats(&self) -> Stats {
        let connections = self
            .connections
            .iter()
            .map(|(number, connection)| (*number, connection.stats()))
            .collect();
        let cut = self.cut
            + self.connections.values().map(|connection| u64::from(connection.cut)).sum::<u64>();
        let [mut to_server, mut to_client] = self.closed_counts;
        for connection in self.connections.values() {
            to_server += connection.counts(Direction::ToServer);
            to_client += connection.counts(Direction::ToClient);
        }
        let (accepted, unreachable) = (self.accepted, self.unreachable);
        let fired = self.rules.fired();
        Stats { accepted, unreachable, cut, to_server, to_client, connections, fired }
    }
}

pub(super) fn listen(port: u16) -> std::io::Result<TcpListener> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::server::ports::free_port;

    #[test]
    fn refuses_while_a_copy_of_the_listener_is_open() {
        // Another process can take a free port first.
        let listener = (0..20).find_map(|_| listen(free_port()).ok()).expect("find a free port");
        let address = listener.local_addr().unwrap();
        let _inherited = listener.try_clone().unwrap();
        let (wake, _) = UnixStream::pair().unwrap();
        let (_, commands) = std::sync::mpsc::channel();
        let mut engine =
            Engine::new(listener, address.port(), address, wake, commands, Arc::default());
        engine.refuse();
        TcpStream::connect(address).unwrap_err();
        engine.listen().unwrap();
        TcpStream::connect(address).unwrap();
    }
}
