//! A real pgbouncer in transaction mode.

use rustix::process::Signal;
use tempfile::TempDir;

use super::daemon::Daemon;
use super::sql::start_on_free_port;
use super::{SqlServer, locate, unprivileged};

/// A pooler that multiplexes all clients of the user `leasehold` onto eight server connections.
#[derive(Debug)]
pub struct Pgbouncer {
    port: u16,
    _daemon: Daemon,
    _dirs: (TempDir, Option<TempDir>),
}

impl Pgbouncer {
    /// Starts the pooler in front of `server`.
    ///
    /// # Errors
    /// If pgbouncer is not available on this machine.
    ///
    /// # Panics
    /// If it fails to start.
    pub fn start(server: &SqlServer) -> Result<Self, String> {
        let (bin_dir, copy) = unprivileged::accessible_bin_dir(locate::bin_dir("pgbouncer")?)?;
        let dir = crate::tempdir("pgbouncer").map_err(|error| error.to_string())?;
        unprivileged::chown(dir.path());
        let (daemon, port) = start_on_free_port("pgbouncer", |port| {
            let config = format!(
                "[databases]\nleasehold = host=127.0.0.1 port={} user=leasehold\n\
                 [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
                 auth_type = any\npool_mode = transaction\ndefault_pool_size = 8\nmax_client_conn = 500\n\
                 server_login_retry = 1\n",
                server.port()
            );
            let path = dir.path().join("pgbouncer.ini");
            std::fs::write(&path, config).expect("write the configuration");
            unprivileged::chown(&path);
            let mut command = unprivileged::command(&bin_dir.join("pgbouncer"), Signal::KILL);
            command.arg(path);
            let daemon = Daemon::start(command).map_err(|error| error.to_string())?;
            daemon.wait_for("process up").map(|()| daemon)
        });
        Ok(Self { port, _daemon: daemon, _dirs: (dir, copy) })
    }

    /// Returns the port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }
}
