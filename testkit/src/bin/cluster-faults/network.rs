//! Hosts in network namespaces, joined by a bridge that has no route to the outside.

use std::ffi::OsStr;
use std::fmt;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

/// Set once the program runs in its own namespaces.
const ENTERED: &str = "LEASEHOLD_IN_NAMESPACES";
pub(crate) const MAX_SERVERS: u8 = 6;
pub(crate) const CLIENTS: [Host; 3] =
    [Host(MAX_SERVERS), Host(MAX_SERVERS + 1), Host(MAX_SERVERS + 2)];

/// A server or a client machine.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Host(pub(crate) u8);

impl Host {
    pub(crate) fn all() -> Vec<Self> {
        (0..MAX_SERVERS).map(Self).chain(CLIENTS).collect()
    }

    pub(crate) fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 99, 0, 10 + self.0)
    }

    /// Returns a command that runs `program` on this host.
    pub(crate) fn command(self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{self}")).arg(program).current_dir("/");
        command
    }

    /// Signals every process of this host.
    pub(crate) fn signal(self, signal: Signal) {
        let pids = run(Command::new("ip").args(["netns", "pids", &self.to_string()]));
        for pid in pids.lines().filter_map(|line| Pid::from_raw(line.parse().ok()?)) {
            // It may have exited.
            let _ = kill_process(pid, signal);
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.checked_sub(MAX_SERVERS) {
            Some(index) => write!(f, "c{index}"),
            None => write!(f, "s{}", self.0),
        }
    }
}

/// Restarts this program in private namespaces, and creates the hosts there. No process, mount or
/// interface outlives it.
pub(crate) fn enter() {
    if std::env::var_os(ENTERED).is_none() {
        let error = Command::new("unshare")
            .args(["--net", "--ipc", "--pid", "--mount-proc", "--kill-child"])
            // The shell is process 1, which must reap the orphans of killed servers.
            .args(["sh", "-c", r#""$@"; exit $?"#, "sh"])
            .arg(std::env::current_exe().expect("the program has a path"))
            .args(std::env::args_os().skip(1))
            .env(ENTERED, "1")
            .exec();
        panic!("cannot run unshare: {error}");
    }
    let mut script = "mount -t tmpfs hosts /run
        ip link set lo up
        ip link add bridge0 up type bridge
        ip address add 10.99.0.1/24 dev bridge0
        echo 127.0.0.1 localhost $(uname -n) >/run/hosts"
        .to_owned();
    for host in Host::all() {
        let address = host.address();
        script += &format!(
            "
            ip netns add {host}
            ip link add to-{host} up master bridge0 type veth peer name eth0 netns {host}
            ip -n {host} address add {address}/24 dev eth0
            ip -n {host} link set eth0 up
            ip -n {host} link set lo up
            echo {address} {host} >>/run/hosts"
        );
    }
    // ZooKeeper looks up its peers' names, and no name server is in reach.
    script += "\nmount --bind /run/hosts /etc/hosts";
    run(Command::new("sh").args(["-ec", &script]));
    // This fails now, instead of at the first fault, if nftables is missing.
    heal();
}

/// Silently drops all packets between `minority` and the other hosts of `among`.
pub(crate) fn partition(minority: &[Host], among: &[Host]) {
    let majority: Vec<_> = among.iter().copied().filter(|host| !minority.contains(host)).collect();
    for (receivers, senders) in [(minority, &majority[..]), (&majority[..], minority)] {
        let senders: Vec<_> = senders.iter().map(|host| host.address().to_string()).collect();
        let chain = format!(
            "type filter hook input priority 0; ip saddr {{ {} }} drop;",
            senders.join(",")
        );
        for host in receivers {
            run(host.command("nft").arg(format!("table ip cut {{ chain input {{ {chain} }}; }}")));
        }
    }
}

/// Silently drops the packets from `host` to `port` of any other.
pub(crate) fn block_port(host: Host, port: u16) {
    let chain = format!("type filter hook output priority 0; tcp dport {port} drop;");
    run(host.command("nft").arg(format!("table ip blind {{ chain output {{ {chain} }}; }}")));
}

/// Ends all partitions.
pub(crate) fn heal() {
    for host in Host::all() {
        run(host.command("nft").arg("flush ruleset"));
    }
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
