//! twemproxy, which shards keys over Redis servers and supports neither `HELLO` nor pub/sub.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use super::daemon::{Daemon, poll_until};
use super::ports::free_port;
use super::{RedisConnection, RedisServer, RedisSetup, ServerKind, locate};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A proxy with two shards. It requires the password [`Self::PASSWORD`].
#[derive(Debug)]
pub struct Twemproxy {
    _daemon: Daemon,
    address: SocketAddr,
    /// The servers behind the proxy.
    pub shards: [RedisServer; 2],
}

impl Twemproxy {
    /// The password of the proxy and its shards.
    pub const PASSWORD: &str = "sharded";

    /// Starts the shards and the proxy, and waits until it responds.
    ///
    /// # Errors
    /// If twemproxy or Redis is not available on this machine.
    ///
    /// # Panics
    /// If the proxy fails to start.
    pub fn start() -> Result<Self, String> {
        let program = locate::bin_dir("twemproxy")?.join("nutcracker");
        let setup = RedisSetup::new(ServerKind::Redis).password(Self::PASSWORD);
        let shards = [RedisServer::start(&setup)?, RedisServer::start(&setup)?];
        let file = shards[0].dir().join("twemproxy.yml");
        loop {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
            let ([a, b], password) = (shards.each_ref().map(RedisServer::address), Self::PASSWORD);
            let config = format!(
                "locks:\n  listen: {address}\n  redis: true\n  redis_auth: {password}\n  \
                 hash: murmur\n  distribution: modula\n  servers:\n    - {a}:1 a\n    - {b}:1 b\n"
            );
            std::fs::write(&file, config).expect("write the configuration file");
            let mut command = Command::new(&program);
            command.arg("-c").arg(&file).args(["-o", "/dev/stderr", "-a", "127.0.0.1", "-s"]);
            command.arg(free_port().to_string());
            let daemon = Daemon::start(command).map_err(|error| format!("twemproxy: {error}"))?;
            // It logs nothing once it listens.
            let port_in_use = || daemon.log().contains("in use");
            poll_until("twemproxy responds", || port_in_use() || accepts_password(address));
            if !port_in_use() {
                return Ok(Self { _daemon: daemon, address, shards });
            }
        }
    }

    /// Returns the proxy's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the proxy's URL, with its password.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://:{}@{}", Self::PASSWORD, self.address)
    }
}

fn accepts_password(address: SocketAddr) -> bool {
    let reply = RedisConnection::connect(address, PROBE_TIMEOUT)
        .and_then(|mut connection| connection.query(&["AUTH", Twemproxy::PASSWORD]));
    reply.is_ok_and(|reply| !reply.is_error())
}
