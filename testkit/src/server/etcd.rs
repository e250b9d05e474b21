//! A real etcd cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tempfile::TempDir;

use super::daemon::Daemon;
use super::ports::free_port;
use super::{certificates, locate};
use crate::proxy::{Direction, Fault, Proxy, Selector};
use crate::suite::{Outcome, completion};

/// Another process can take a port between the check and the server's start.
const MAX_START_TRIES: u32 = 5;
const READY: &str = "serving client traffic";

/// How an [`EtcdCluster`] is configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdSetup {
    /// One member.
    Single,
    /// One member that syncs to disk, for benchmarks.
    Durable,
    /// Three members.
    Replicated,
    /// Three members that reach each other through proxies, for [`EtcdCluster::isolate`].
    Partitionable,
    /// One member that requires TLS with a client certificate.
    MutualTls,
    /// One member that raises the NOSPACE alarm once it stores 200 kB.
    SmallQuota,
}

/// An etcd cluster on loopback ports. It does not sync to disk by default, and is killed when dropped.
#[derive(Debug)]
pub struct EtcdCluster {
    members: Vec<Member>,
    setup: EtcdSetup,
    bin_dir: PathBuf,
    dir: TempDir,
}

#[derive(Debug)]
struct Member {
    client_port: u16,
    peer_port: u16,
    peer_proxy: Option<Proxy>,
    process: Mutex<Option<Daemon>>,
}

impl Member {
    fn new(setup: EtcdSetup) -> Self {
        let peer_port = free_port();
        let start_proxy = || Proxy::start((Ipv4Addr::LOCALHOST, peer_port).into());
        let peer_proxy = (setup == EtcdSetup::Partitionable).then(start_proxy);
        Self { client_port: free_port(), peer_port, peer_proxy, process: Mutex::default() }
    }

    /// Returns the URL at which the other members reach this one.
    fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_proxy.as_ref().map_or(self.peer_port, Proxy::port))
    }
}

impl EtcdCluster {
    /// Starts a cluster, and waits until it has a leader.
    ///
    /// # Errors
    /// If etcd is not available on this machine.
    ///
    /// # Panics
    /// If it does not start.
    pub fn start(setup: EtcdSetup) -> Result<Self, String> {
        let mut failure = String::new();
        for _ in 0..MAX_START_TRIES {
            let is_replicated = matches!(setup, EtcdSetup::Replicated | EtcdSetup::Partitionable);
            let count = if is_replicated { 3 } else { 1 };
            let members = (0..count).map(|_| Member::new(setup)).collect();
            let is_durable = setup == EtcdSetup::Durable;
            let tempdir = if is_durable { crate::tempdir } else { crate::tempdir_in_memory };
            let dir = tempdir("etcd").map_err(|error| error.to_string())?;
            let cluster = Self { members, setup, bin_dir: locate::bin_dir("etcd")?, dir };
            if setup == EtcdSetup::MutualTls {
                certificates::write(cluster.dir.path(), &["127.0.0.1".to_owned()]);
            }
            match cluster.start_stopped_members() {
                Ok(()) => return Ok(cluster),
                Err(log) => failure = log,
            }
        }
        panic!("etcd does not start:\n{failure}");
    }

    fn start_stopped_members(&self) -> Result<(), String> {
        for index in 0..self.members.len() {
            self.process(index)
                .get_or_insert_with(|| Daemon::start(self.command(index)).expect("start etcd"));
        }
        (0..self.members.len()).try_for_each(|index| {
            self.process(index).iter().try_for_each(|daemon| daemon.wait_for(READY))
        })
    }

    fn command(&self, index: usize) -> Command {
        let peers = self
            .members
            .iter()
            .enumerate()
            .map(|(index, member)| format!("m{index}={}", member.peer_url()));
        let client = self.client_url(index);
        let member = &self.members[index];
        let mut command = Command::new(self.bin_dir.join("etcd"));
        command.current_dir(self.dir.path()).args([
            format!("--name=m{index}"),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls=http://127.0.0.1:{}", member.peer_port),
            format!("--initial-advertise-peer-urls={}", member.peer_url()),
            format!("--initial-cluster={}", peers.collect::<Vec<_>>().join(",")),
        ]);
        command.arg(format!("--unsafe-no-fsync={}", self.setup != EtcdSetup::Durable));
        command.args(["--bcrypt-cost=4", "--auth-token-ttl=2", "--enable-grpc-gateway=false"]);
        if self.setup == EtcdSetup::MutualTls {
            command.args([
                "--cert-file=server.crt",
                "--key-file=server.key",
                "--trusted-ca-file=ca.crt",
                "--client-cert-auth",
            ]);
        }
        command
            .args((self.setup == EtcdSetup::SmallQuota).then_some("--quota-backend-bytes=200000"));
        command
    }

    fn client_url(&self, index: usize) -> String {
        let scheme = if self.setup == EtcdSetup::MutualTls { "https" } else { "http" };
        format!("{scheme}://{}", self.address(index))
    }

    fn process(&self, index: usize) -> MutexGuard<'_, Option<Daemon>> {
        self.members[index].process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of members.
    #[must_use]
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Returns a member's client address.
    #[must_use]
    pub fn address(&self, index: usize) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.members[index].client_port).into()
    }

    /// Returns the store URL with all members, starting at `first`.
    #[must_use]
    pub fn url_from(&self, first: usize) -> String {
        let count = self.members.len();
        let hosts: Vec<_> =
            (0..count).map(|index| self.address((first + index) % count).to_string()).collect();
        format!("etcd://{}", hosts.join(","))
    }

    /// Returns the store URL with all members.
    #[must_use]
    pub fn url(&self) -> String {
        self.url_from(0)
    }

    /// Returns the path of `ca.crt`, `client.crt` or `client.key`.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Returns an `etcdctl` command for the running members.
    #[must_use]
    pub fn etcdctl_command(&self) -> Command {
        let running = (0..self.members.len()).filter(|index| self.process(*index).is_some());
        self.etcdctl_command_for(running)
    }

    /// Returns an `etcdctl` command for some members.
    #[must_use]
    pub fn etcdctl_command_for(&self, members: impl IntoIterator<Item = usize>) -> Command {
        let endpoints: Vec<_> = members.into_iter().map(|index| self.client_url(index)).collect();
        let mut command = Command::new(self.bin_dir.join("etcdctl"));
        command.arg(format!("--endpoints={}", endpoints.join(",")));
        command
    }

    /// Runs `etcdctl`, and returns its output.
    ///
    /// # Panics
    /// If it fails.
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        let output = self.etcdctl_command().args(arguments).output().expect("run etcdctl");
        assert!(
            output.status.success(),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Returns the index of the leader.
    ///
    /// # Panics
    /// If there is none.
    #[must_use]
    pub fn leader(&self) -> usize {
        let status = self.etcdctl(&["endpoint", "status"]);
        let line = status
            .lines()
            .find(|line| line.split(", ").nth(4) == Some("true"))
            .expect("the cluster has a leader");
        let is_leader = |index: &usize| line.starts_with(&format!("{},", self.client_url(*index)));
        (0..self.members.len()).find(is_leader).expect("the leader is a member")
    }

    /// Kills a member (SIGKILL).
    pub fn kill(&self, index: usize) {
        self.process(index).take();
    }

    /// Restarts the killed members with their data.
    ///
    /// # Panics
    /// If one does not start.
    pub fn restart(&self) {
        self.start_stopped_members().unwrap_or_else(|log| panic!("etcd does not restart:\n{log}"));
    }

    /// Pauses a member (SIGSTOP). Its connections stay open.
    pub fn pause(&self, index: usize) {
        self.process(index).iter().for_each(Daemon::pause);
    }

    /// Resumes a paused member.
    pub fn resume(&self, index: usize) {
        self.process(index).iter().for_each(Daemon::resume);
    }

    /// Cuts a member off from the others. Clients still reach it.
    ///
    /// # Panics
    /// Unless the cluster is [`Partitionable`](EtcdSetup::Partitionable).
    pub fn isolate(&self, index: usize) {
        // A member names its own URL in a header of each request to a peer.
        let outgoing = Selector::containing(self.members[index].peer_url());
        for (other, member) in self.members.iter().enumerate() {
            let proxy = member.peer_proxy.as_ref().expect("a partitionable cluster");
            let selector = if other == index { Selector::All } else { outgoing.clone() };
            for direction in Direction::BOTH {
                proxy.set(selector.clone(), direction, Fault::BlackHole);
            }
        }
    }
}

/// Runs `body` with a cluster of its own, or ignores the test if etcd is not available.
///
/// # Errors
/// If etcd is not available and `REQUIRE` names it.
pub fn on_own_etcd(setup: EtcdSetup, body: impl FnOnce(&EtcdCluster)) -> Outcome {
    completion("etcd", EtcdCluster::start(setup).map(|cluster| body(&cluster)))
}
