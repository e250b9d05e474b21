//! Streams events from a Redis server, so that tests can wait for a command or an expiry instead of
//! sleeping.

use std::time::Duration;

use super::{Library, WakeStrategy};
use crate::server::{RedisConnection, RedisServer, Reply};

const EVENT_TIMEOUT: Duration = Duration::from_secs(120);

/// A stream of a server's commands or key expiries.
#[derive(Debug)]
pub struct Monitor(RedisConnection);

impl Monitor {
    /// Starts to stream the commands of all clients.
    ///
    /// # Panics
    /// If the server does not respond.
    #[must_use]
    pub fn commands(server: &RedisServer) -> Self {
        Self::open(server, &["MONITOR"])
    }

    /// Starts to stream key expiries. This turns on keyspace notifications in the server.
    ///
    /// # Panics
    /// If the server does not respond.
    #[must_use]
    pub fn expiries(server: &RedisServer) -> Self {
        let reply = server.admin(&["CONFIG", "SET", "notify-keyspace-events", "Ex"]);
        assert_eq!(reply.text(), "OK");
        Self::open(server, &["SUBSCRIBE", "__keyevent@0__:expired"])
    }

    fn open(server: &RedisServer, command: &[&str]) -> Self {
        let mut connection = server.connect(EVENT_TIMEOUT).expect("connect to the server");
        let reply = connection.query(command).expect("start the event stream");
        assert!(!reply.is_error(), "{reply:?}");
        Self(connection)
    }

    /// Waits for the next MONITOR line that matches `predicate`, and returns it.
    ///
    /// # Panics
    /// On timeout.
    pub fn wait_for_command(&mut self, predicate: impl Fn(&str) -> bool) -> String {
        loop {
            let line = self.next().text();
            if predicate(&line) {
                return line;
            }
        }
    }

    /// Waits until a client of `library` has found the lock `name` busy and is waiting for it.
    ///
    /// # Panics
    /// On timeout.
    pub fn wait_for_waiter(&mut self, library: &Library, name: &str) {
        let key = library.key(name);
        let is_command = |command: &'static str| {
            let key = key.clone();
            move |line: &str| line.to_ascii_uppercase().contains(command) && line.contains(&key)
        };
        match library.wake_strategy {
            WakeStrategy::Poll(_) => {
                self.wait_for_command(|line| line.contains(&key));
            }
            WakeStrategy::List(_) => {
                self.wait_for_command(|line| line.to_uppercase().contains("\"BLPOP\""));
            }
            WakeStrategy::Channel(_) => {
                // The client retries after subscribing, in case it missed a release. It is waiting
                // only after that second `EVAL`.
                self.wait_for_command(is_command("SUBSCRIBE\""));
                self.wait_for_command(is_command("\"EVAL"));
            }
        }
    }

    /// Waits until `key` expires.
    ///
    /// # Panics
    /// On timeout.
    pub fn wait_for_expiry(&mut self, key: &str) {
        while self.next().list().last().map(Reply::text).as_deref() != Some(key) {}
    }

    fn next(&mut self) -> Reply {
        self.0.read().expect("read the next server event")
    }
}
