//! The API with which tests control the proxy.

use std::fmt;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::engine::{ChangeSignal, Command, Engine, listen};
use super::rules::MAX_PATTERN_LEN;
use super::{Action, Direction, Fault, Selector, Stats};
use crate::server::ports::free_port;

/// A wait that takes this long is considered hung.
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_BIND_TRIES: u32 = 20;

/// A fault-injecting TCP proxy. Dropping it closes all its connections.
pub struct Proxy {
    port: u16,
    wake: UnixStream,
    commands: Sender<Command>,
    changes: Arc<ChangeSignal>,
    // The mutex makes `Proxy` `Sync`.
    stopped: Mutex<Receiver<()>>,
}

impl Proxy {
    /// Starts a proxy for `target`.
    ///
    /// # Panics
    /// If no port is free.
    #[must_use]
    pub fn start(target: SocketAddr) -> Self {
        let (listener, port) = (0..MAX_BIND_TRIES)
            .find_map(|_| {
                let port = free_port();
                listen(port).ok().map(|listener| (listener, port))
            })
            .expect("find a free port");
        let (wake, woken) = UnixStream::pair().expect("create the wake socket pair");
        for end in [&wake, &woken] {
            end.set_nonblocking(true).expect("make the wake socket non-blocking");
        }
        let (commands, received) = channel();
        let (alive, stopped) = channel();
        let changes = Arc::<ChangeSignal>::default();
        let engine = Engine::new(listener, port, target, woken, received, Arc::clone(&changes));
        leasehold::raw::sys::thread("proxy", move || {
            let _alive: Sender<()> = alive;
            engine.run();
        })
        .expect("start the proxy thread");
        Self { port, wake, commands, changes, stopped: Mutex::new(stopped) }
    }

    /// Returns the proxy's port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the proxy's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Returns `url` with the server's port replaced by the proxy's.
    ///
    /// # Panics
    /// If the URL has no port.
    #[must_use]
    pub fn url(&self, url: &str) -> String {
        let (prefix, _) = url.rsplit_once(':').expect("the URL ends in a port");
        format!("{prefix}:{}", self.port)
    }

    /// Sets a fault for current and future connections. If multiple faults match a connection, the
    /// latest applies. [`Selector::All`] replaces all earlier faults in that direction. Held bytes
    /// are forwarded once no fault holds them.
    pub fn set(&self, selector: Selector, direction: Direction, fault: Fault) {
        self.execute(move |engine| {
            engine.rules.set(selector, direction, fault);
            engine.reapply_faults();
        });
    }

    /// Sets a fault for all connections, in both directions.
    pub fn set_all(&self, fault: Fault) {
        for direction in Direction::BOTH {
            self.set(Selector::All, direction, fault);
        }
    }

    /// Removes all faults and triggers, and accepts new connections. Held bytes are forwarded, and
    /// connections that lost bytes are reset.
    ///
    /// # Panics
    /// If another process has taken the proxy's port.
    pub fn heal(&self) {
        self.execute(|engine| engine.rules.clear_triggers());
        self.accept_connections();
        self.set_all(Fault::Pass);
    }

    /// Performs `action` the next `times` times that `pattern` is sent in `direction`. Returns the
    /// trigger's ID for [`Stats::fired`].
    ///
    /// # Panics
    /// If the pattern is empty or longer than 256 bytes, `times` is 0, or the action is invalid for
    /// the direction.
    #[must_use]
    pub fn add_trigger(
        &self,
        direction: Direction,
        pattern: impl AsRef<[u8]>,
        action: Action,
        times: u64,
    ) -> u64 {
        let pattern = pattern.as_ref().to_owned();
        assert!(
            !pattern.is_empty() && pattern.len() <= MAX_PATTERN_LEN && times > 0,
            "invalid pattern length or count"
        );
        let valid = action != Action::DropReply || direction == Direction::ToServer;
        assert!(valid, "DropReply requires Direction::ToServer");
        self.execute(move |engine| engine.rules.add_trigger(direction, pattern, action, times))
    }

    /// Resets both sides of the selected connections. Held requests are kept for [`Self::replay`].
    pub fn reset(&self, selector: Selector) {
        self.execute(move |engine| engine.for_each(&selector, |connection, _| connection.reset()));
    }

    /// Resets only the client's side of the selected connections. The server is not notified until
    /// [`Self::heal`].
    pub fn half_open(&self, selector: Selector) {
        self.execute(move |engine| {
            engine.for_each(&selector, |connection, rules| connection.half_open(rules))
        });
    }

    /// Closes the listener, so that new connections are refused.
    pub fn refuse_connections(&self) {
        self.execute(Engine::refuse);
    }

    /// Reopens the listener.
    ///
    /// # Panics
    /// If another process has taken the proxy's port.
    pub fn accept_connections(&self) {
        self.execute(Engine::listen).expect("listen on the proxy's port again");
    }

    /// Sends new connections to another server.
    pub fn set_target(&self, target: SocketAddr) {
        self.execute(move |engine| engine.set_target(target));
    }

    /// Sends the held requests of each selected connection to the server over a new connection,
    /// even if the original has closed. Returns the server's replies for each.
    ///
    /// # Panics
    /// If the server is unreachable or does not close the connection.
    #[must_use]
    pub fn replay(&self, selector: Selector) -> Vec<Vec<u8>> {
        let (target, all) = self.execute(move |engine| {
            let mut all = Vec::new();
            engine.for_each(&selector, |connection, _| all.push(connection.take_held()));
            (engine.target(), all)
        });
        let send = |held: &Vec<u8>| -> std::io::Result<Vec<u8>> {
            let mut server = TcpStream::connect_timeout(&target, TIMEOUT)?;
            server.set_read_timeout(Some(TIMEOUT))?;
            server.write_all(held)?;
            // The server replies to every request, then sees EOF and closes the connection.
            server.shutdown(Shutdown::Write)?;
            let mut replies = Vec::new();
            server.read_to_end(&mut replies)?;
            Ok(replies)
        };
        let held = all.iter().filter(|held| !held.is_empty());
        held.map(|held| send(held).expect("replay the held requests")).collect()
    }

    /// Returns the current statistics.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.execute(|engine| engine.stats())
    }

    /// Waits until the statistics satisfy `predicate`, and returns them.
    ///
    /// # Panics
    /// On timeout.
    pub fn wait_for(&self, predicate: impl Fn(&Stats) -> bool) -> Stats {
        let generation = || self.changes.generation.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            // Read the generation before the statistics, so that no later change is missed.
            let before = *generation();
            let stats = self.stats();
            if predicate(&stats) {
                return stats;
            }
            let waited = self
                .changes
                .condition
                .wait_timeout_while(generation(), TIMEOUT, |now| *now == before);
            let waited = waited.unwrap_or_else(PoisonError::into_inner).1;
            assert!(!waited.timed_out(), "timed out waiting for the condition: {stats:#?}");
        }
    }

    /// Runs `body` on the proxy's thread, and waits for its result.
    fn execute<T: Send + 'static>(
        &self,
        body: impl FnOnce(&mut Engine) -> T + Send + 'static,
    ) -> T {
        let (sender, result) = channel();
        let command: Command = Box::new(move |engine| {
            let _ = sender.send(body(engine));
        });
        self.commands.send(command).expect("the proxy thread is running");
        // If the socket is full, a wake-up is already pending.
        let _ = (&self.wake).write(&[0]);
        result.recv().expect("the proxy thread is running")
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proxy({})", self.port)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let command: Command = Box::new(Engine::stop);
        if self.commands.send(command).is_ok() {
            let _ = (&self.wake).write(&[0]);
            // Wait until the port and all connections are closed.
            let _ = self.stopped.get_mut().unwrap_or_else(PoisonError::into_inner).recv();
        }
    }
}
