//! A real ZooKeeper ensemble.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tempfile::TempDir;

use super::daemon::Daemon;
use super::ports::free_port;
use super::{certificates, locate};

/// Another process can take a port between the check and the server's start.
const MAX_START_TRIES: u32 = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLLS: u32 = 1200;
/// A short tick makes sessions expire on time. The limits in ticks allow for a loaded machine.
const CONFIG: &str = "tickTime=250\ninitLimit=120\nsyncLimit=60\nmaxSessionTimeout=70000\n\
    forceSync=no\npreAllocSize=64\nmaxClientCnxns=0\nadmin.enableServer=false\n\
    clientPortAddress=127.0.0.1\n";
const TLS_CONFIG: &str = "secureClientPortAddress=127.0.0.1\n\
    serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
    ssl.keyStore.location=server.pem\nssl.trustStore.location=ca.crt\nssl.trustStore.type=PEM\n";

/// How a [`ZooKeeperEnsemble`] is configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZooKeeperSetup {
    /// One server, without TTL nodes.
    Single,
    /// Three servers, with TTL nodes.
    Replicated,
    /// One server, with a second port that requires TLS and a client certificate.
    MutualTls,
    /// One server, with a `tickTime` that is too long and a `maxSessionTimeout` that is too short.
    SlowTicks,
}

/// ZooKeeper servers on loopback ports. They do not sync to disk, and are killed when dropped.
#[derive(Debug)]
pub struct ZooKeeperEnsemble {
    servers: Vec<Server>,
    tls_port: u16,
    bin_dir: PathBuf,
    dir: TempDir,
}

#[derive(Debug)]
struct Server {
    port: u16,
    process: Mutex<Option<Daemon>>,
}

impl ZooKeeperEnsemble {
    /// Starts an ensemble, and waits until it has a leader.
    ///
    /// # Errors
    /// If ZooKeeper is not available on this machine.
    ///
    /// # Panics
    /// If it does not start.
    pub fn start(setup: ZooKeeperSetup) -> Result<Self, String> {
        let mut failure = String::new();
        for _ in 0..MAX_START_TRIES {
            let count = if setup == ZooKeeperSetup::Replicated { 3 } else { 1 };
            let server = |_| Server { port: free_port(), process: Mutex::default() };
            let ensemble = Self {
                servers: (0..count).map(server).collect(),
                tls_port: free_port(),
                bin_dir: locate::bin_dir("zookeeper")?,
                dir: crate::tempdir_in_memory("zookeeper").map_err(|error| error.to_string())?,
            };
            ensemble.configure(setup).expect("write the configuration");
            match ensemble.start_stopped_servers() {
                Ok(()) => return Ok(ensemble),
                Err(log) => failure = log,
            }
        }
        panic!("ZooKeeper does not start:\n{failure}");
    }

    fn configure(&self, setup: ZooKeeperSetup) -> std::io::Result<()> {
        let (dir, mut config) = (self.dir.path(), CONFIG.to_owned());
        if setup == ZooKeeperSetup::Replicated {
            config += "extendedTypesEnabled=true\n";
            for id in 1..=self.servers.len() {
                config += &format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port());
            }
        }
        if setup == ZooKeeperSetup::SlowTicks {
            config += "tickTime=3000\nmaxSessionTimeout=20000\n";
        }
        if setup == ZooKeeperSetup::MutualTls {
            certificates::write(dir, &["127.0.0.1".to_owned()]);
            let parts =
                [std::fs::read(dir.join("server.key"))?, std::fs::read(dir.join("server.crt"))?];
            std::fs::write(dir.join("server.pem"), parts.concat())?;
            config += &format!("secureClientPort={}\n{TLS_CONFIG}", self.tls_port);
        }
        for (index, server) in self.servers.iter().enumerate() {
            let data = dir.join(index.to_string());
            std::fs::create_dir(&data)?;
            std::fs::write(data.join("myid"), (index + 1).to_string())?;
            let own = format!("dataDir={}\nclientPort={}\n", data.display(), server.port);
            std::fs::write(dir.join(format!("{index}.cfg")), own + &config)?;
        }
        Ok(())
    }

    #[allow(clippy::disallowed_methods, reason = "no log line says that a server accepts sessions")]
    fn start_stopped_servers(&self) -> Result<(), String> {
        let indexes = 0..self.servers.len();
        for index in indexes.clone() {
            let mut command = Command::new(self.bin_dir.join("zookeeper"));
            command.current_dir(self.dir.path()).arg(format!("./{index}.cfg"));
            // Empty containers are deleted often, so that clients race with that.
            command.env("JAVA_TOOL_OPTIONS", "-Dznode.container.checkIntervalMs=500");
            self.process(index)
                .get_or_insert_with(|| Daemon::start(command).expect("start ZooKeeper"));
        }
        let logs = || -> String {
            indexes
                .clone()
                .filter_map(|index| self.process(index).as_ref().map(Daemon::log))
                .collect()
        };
        for _ in 0..MAX_POLLS {
            if logs().contains("Address already in use") {
                break;
            }
            if indexes.clone().all(|index| self.status(index).contains("Mode: ")) {
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(logs())
    }

    /// Returns the response to the `srvr` command, or nothing if the server is not running.
    fn status(&self, index: usize) -> String {
        let mut status = String::new();
        let _ = TcpStream::connect(self.addresses()[index]).and_then(|mut stream| {
            stream.set_read_timeout(Some(Duration::from_secs(5)))?;
            stream.write_all(b"srvr")?;
            stream.read_to_string(&mut status)
        });
        status
    }

    fn process(&self, index: usize) -> MutexGuard<'_, Option<Daemon>> {
        self.servers[index].process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the servers' addresses without TLS.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(|server| (Ipv4Addr::LOCALHOST, server.port).into()).collect()
    }

    /// Returns the address that requires TLS.
    #[must_use]
    pub fn tls_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.tls_port).into()
    }

    /// Returns the path of `ca.crt`, `client.crt` or `client.key`.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Returns the index of the leader, if there is one.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        (0..self.servers.len()).find(|index| self.status(*index).contains("Mode: leader"))
    }

    /// Kills a server (SIGKILL).
    pub fn kill(&self, index: usize) {
        self.process(index).take();
    }

    /// Stops all servers (SIGSTOP) while `body` runs.
    pub fn while_paused<T>(&self, body: impl FnOnce() -> T) -> T {
        let for_each_server = |signal: fn(&Daemon)| {
            (0..self.servers.len()).for_each(|index| self.process(index).iter().for_each(signal));
        };
        for_each_server(Daemon::pause);
        let result = body();
        for_each_server(Daemon::resume);
        result
    }

    /// Restarts the killed servers with their data.
    ///
    /// # Panics
    /// If one does not start.
    pub fn restart_killed(&self) {
        self.start_stopped_servers()
            .unwrap_or_else(|log| panic!("ZooKeeper does not restart:\n{log}"));
    }
}
