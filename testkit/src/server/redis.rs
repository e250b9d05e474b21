//! A real Redis or Valkey server.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tempfile::TempDir;

use super::daemon::Daemon;
use super::locate;
use super::ports::free_port;
use super::{RedisConnection, RedisSetup, Reply, ServerKind};
use crate::suite::{Outcome, completion};

/// The reply timeout of [`RedisServer::admin`].
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Another process can take a port between the check and the server's start.
const MAX_START_TRIES: u32 = 20;
/// A cluster node also listens 10,000 above its port, which must stay below the ephemeral range.
const MAX_CLUSTER_PORT: u16 = 22_000;

/// A server owned by one test. It is killed on drop, or by the kernel if the test process dies.
#[derive(Debug)]
pub struct RedisServer {
    setup: RedisSetup,
    bin_dir: PathBuf,
    port: u16,
    tls_port: Option<u16>,
    // Declared before `dir`, so that the process exits before its directory is removed.
    running: Mutex<Option<Running>>,
    dir: TempDir,
}

#[derive(Debug)]
struct Running {
    daemon: Daemon,
    admin: Option<RedisConnection>,
}

impl RedisServer {
    /// Starts a server and waits until it responds.
    ///
    /// # Errors
    /// If the server is not available on this machine. [`super::on_redis`] then ignores the test.
    ///
    /// # Panics
    /// If the server fails to start, usually because the configuration is invalid.
    pub fn start(setup: &RedisSetup) -> Result<Self, String> {
        let bin_dir = locate::bin_dir(setup.kind.name())?;
        let dir = crate::tempdir_in_memory(setup.kind.name()).map_err(|error| error.to_string())?;
        if let Some(names) = &setup.tls {
            super::certificates::write(dir.path(), names);
        }
        let (port, tls_port, running) = (0, None, Mutex::new(None));
        let mut server = Self { setup: setup.clone(), bin_dir, port, tls_port, running, dir };
        for _ in 0..MAX_START_TRIES {
            server.port = free_port();
            while setup.cluster && server.port > MAX_CLUSTER_PORT {
                server.port = free_port();
            }
            server.tls_port = server.setup.tls.as_ref().map(|_| free_port());
            match server.spawn() {
                Ok(running) => {
                    *server.lock() = Some(running);
                    return Ok(server);
                }
                Err(log) if log.contains("in use") => {}
                Err(log) => panic!("{} failed to start:\n{log}", server.setup.kind.name()),
            }
        }
        panic!("no free port after {MAX_START_TRIES} tries");
    }

    /// Returns the server product and version.
    #[must_use]
    pub fn kind(&self) -> ServerKind {
        self.setup.kind
    }

    /// Returns `redis://127.0.0.1:PORT`, with the default user's password if there is one.
    #[must_use]
    pub fn url(&self) -> String {
        self.url_for(
            "redis",
            self.setup.password.as_deref().map(|password| format!(":{password}")),
            self.port,
        )
    }

    /// Returns the URL with the credentials of the user `name`.
    ///
    /// # Panics
    /// If that user is not configured.
    #[must_use]
    pub fn user_url(&self, name: &str) -> String {
        let user = self.setup.users.iter().find(|(user, _)| user == name);
        let (user, password) = user.unwrap_or_else(|| panic!("user {name} is not configured"));
        self.url_for("redis", Some(format!("{user}:{password}")), self.port)
    }

    /// Returns the `rediss://` URL for the default user.
    ///
    /// # Panics
    /// If TLS is not configured.
    #[must_use]
    pub fn tls_url(&self) -> String {
        let port = self.tls_port.expect("TLS is not configured");
        self.url_for(
            "rediss",
            self.setup.password.as_deref().map(|password| format!(":{password}")),
            port,
        )
    }

    fn url_for(&self, scheme: &str, user: Option<String>, port: u16) -> String {
        let user = user.map(|user| user + "@").unwrap_or_default();
        format!("{scheme}://{user}127.0.0.1:{port}")
    }

    /// Returns the path of the CA certificate, in PEM format.
    ///
    /// # Panics
    /// If TLS is not configured.
    #[must_use]
    pub fn ca_path(&self) -> PathBuf {
        assert!(self.setup.tls.is_some(), "TLS is not configured");
        self.dir.path().join("ca.crt")
    }

    /// Returns the path of the Unix socket.
    ///
    /// # Panics
    /// If no socket is configured.
    #[must_use]
    pub fn socket_path(&self) -> PathBuf {
        assert!(self.setup.socket, "no Unix socket is configured");
        self.dir.path().join("socket")
    }

    /// Returns the plaintext port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the plaintext address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Returns the directory with the server's configuration, certificates and data.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the process ID.
    ///
    /// # Panics
    /// If the server was killed.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.lock().as_ref().expect("the server is running").daemon.id()
    }

    /// Returns a `redis-cli` or `valkey-cli` command without arguments.
    #[must_use]
    pub fn cli(&self) -> Command {
        Command::new(self.bin_dir.join(format!("{}-cli", self.setup.kind.binary_prefix())))
    }

    /// Runs a command on a persistent connection of the default user. A rejected command returns
    /// [`Reply::Error`].
    ///
    /// # Panics
    /// If the server does not respond.
    pub fn admin(&self, command: &[&str]) -> Reply {
        self.try_admin(command, ADMIN_TIMEOUT)
            .unwrap_or_else(|error| panic!("{command:?} failed: {error}"))
    }

    /// Like [`Self::admin`], for a server that may be down or paused.
    ///
    /// # Errors
    /// If the connection fails, or there is no reply within `timeout`.
    pub fn try_admin(&self, command: &[&str], timeout: Duration) -> io::Result<Reply> {
        let mut running = self.lock();
        let Some(running) = running.as_mut() else {
            return Err(io::Error::new(io::ErrorKind::NotConnected, "the server was killed"));
        };
        // The connection is put back only on success, because a late reply may still arrive.
        let mut admin = match running.admin.take() {
            Some(admin) if timeout == ADMIN_TIMEOUT => admin,
            _ => self.connect(timeout)?,
        };
        let reply = admin.query(command)?;
        if timeout == ADMIN_TIMEOUT {
            running.admin = Some(admin);
        }
        Ok(reply)
    }

    /// Opens a new connection as the default user.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn connect(&self, timeout: Duration) -> io::Result<RedisConnection> {
        let mut connection = RedisConnection::connect(self.address(), timeout)?;
        if let Some(password) = &self.setup.password {
            let reply = connection.query(&["AUTH", password])?;
            assert!(!reply.is_error(), "the configured password was rejected: {reply:?}");
        }
        Ok(connection)
    }

    /// Pauses the server (SIGSTOP). Its connections stay open.
    ///
    /// # Panics
    /// If the server was killed.
    pub fn pause(&self) {
        self.lock().as_ref().expect("the server is running").daemon.pause();
    }

    /// Resumes the server (SIGCONT).
    ///
    /// # Panics
    /// If the server was killed.
    pub fn resume(&self) {
        self.lock().as_ref().expect("the server is running").daemon.resume();
    }

    /// Kills the server (SIGKILL) if it is running, and waits for it to exit.
    pub fn kill(&self) {
        *self.lock() = None;
    }

    /// Kills the server if it is running, and starts it on the same port with any persisted data.
    ///
    /// # Panics
    /// If the server fails to start.
    pub fn restart(&self) {
        let mut running = self.lock();
        // The old process must release the port first.
        *running = None;
        *running = Some(self.spawn().unwrap_or_else(|log| panic!("failed to restart:\n{log}")));
    }

    /// Returns the call count and total microseconds of each command since the start or
    /// [`Self::reset_stats`]. This includes the harness's own `info` and `config|resetstat`.
    ///
    /// # Panics
    /// If the server does not respond.
    #[must_use]
    pub fn commandstats(&self) -> BTreeMap<String, (u64, u64)> {
        let info = self.admin(&["INFO", "commandstats"]).text();
        let parse = |line: &str| {
            let (name, fields) = line.strip_prefix("cmdstat_")?.split_once(':')?;
            let field = |key: &str| {
                fields.split(',').find_map(|pair| pair.strip_prefix(key)?.parse::<u64>().ok())
            };
            Some((name.to_owned(), (field("calls=")?, field("usec=")?)))
        };
        info.lines().filter_map(parse).collect()
    }

    /// Resets the command statistics.
    ///
    /// # Panics
    /// If the server does not respond.
    pub fn reset_stats(&self) {
        assert_eq!(self.admin(&["CONFIG", "RESETSTAT"]).text(), "OK");
    }

    fn lock(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the process and waits until it responds. Returns its log on failure.
    fn spawn(&self) -> Result<Running, String> {
        let name = self.setup.kind.name();
        let file = self.dir.path().join("server.conf");
        let content = self.setup.config_file(self.dir.path(), self.port, self.tls_port);
        std::fs::write(&file, content).expect("write the configuration file");
        let mut command =
            Command::new(self.bin_dir.join(format!("{}-server", self.setup.kind.binary_prefix())));
        command.arg(&file).current_dir(self.dir.path()).envs(self.setup.env.clone());
        let ready = if self.setup.sentinel {
            command.arg("--sentinel");
            "Sentinel ID is"
        } else {
            "Ready to accept connections"
        };
        let daemon = Daemon::start(command).map_err(|error| format!("{name}: {error}"))?;
        daemon.wait_for(ready)?;
        let with_log = |error: io::Error| format!("{error}; server log:\n{}", daemon.log());
        let mut admin = self.connect(ADMIN_TIMEOUT).map_err(with_log)?;
        // Check that the reply comes from this process, and not from another server on the same
        // port.
        let info = admin.query(&["INFO", "server"]).map_err(with_log)?.text();
        let expected = format!("process_id:{}", daemon.id());
        if !info.lines().any(|line| line == expected) {
            return Err(format!("the port is in use by another server: {info}"));
        }
        Ok(Running { daemon, admin: Some(admin) })
    }
}

/// Runs `body` with a new server, or ignores the test if the server is not available.
///
/// # Errors
/// If the server is not available and `REQUIRE` names it.
pub fn on_redis(setup: &RedisSetup, body: impl FnOnce(&RedisServer)) -> Outcome {
    completion(setup.kind.name(), RedisServer::start(setup).map(|server| body(&server)))
}
