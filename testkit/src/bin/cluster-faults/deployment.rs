//! The clusters. Each has its server's default timeouts, except that Redis fails over after 3 s.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use leasehold_testkit::server::{ShiftedClock, SqlConnection, accessible_bin_dir, bin_dir};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::network::{Host, MAX_SERVERS, run};
use crate::probe::{exchange, http, mysql_responds, redis, sql};
use crate::{holds_within, kubernetes, wait_for};

/// The URL of the control, in which each client has a store of its own.
const NO_LOCK: &str = "memory://";
/// The hosts that also run a Sentinel.
const SENTINELS: u8 = 3;
/// A Redlock node's quarantine at the default ttl, with a margin for the rounding of its uptime.
const QUARANTINE_SECONDS: u64 = 35;
const AS_NOBODY: [&str; 3] = ["--reuid=65534", "--regid=65534", "--clear-groups"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    NoLock,
    Etcd,
    ZooKeeper,
    Sentinel,
    Cluster,
    /// Its nodes lose their data when they restart.
    Redlock,
    /// A primary and a synchronous standby, which an operator promotes.
    Postgres,
    /// A primary and a replica, which an operator switches. The clients' user is an administrator.
    Mysql,
    /// Three API servers behind one host name, each with its own member of etcd.
    Kubernetes,
}

impl Kind {
    pub(crate) const ALL: [Self; 9] = {
        use Kind::*;
        [NoLock, Etcd, ZooKeeper, Sentinel, Cluster, Redlock, Postgres, Mysql, Kubernetes]
    };

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NoLock => "no-lock",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zookeeper",
            Self::Sentinel => "sentinel",
            Self::Cluster => "cluster",
            Self::Redlock => "redlock",
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
            Self::Kubernetes => "kubernetes",
        }
    }

    /// Whether a failover can lose grants, because replication is asynchronous.
    pub(crate) fn is_lossy(self) -> bool {
        matches!(self, Self::Sentinel | Self::Cluster)
    }
}

pub(crate) struct Deployment {
    pub(crate) kind: Kind,
    pub(crate) servers: Vec<Host>,
    /// The SQL server that accepts writes, or the server that a new Redis replica follows.
    pub(crate) primary: Host,
    /// The transaction that has locked a row.
    pub(crate) blocking_session: Option<SqlConnection>,
    clocks: Vec<ShiftedClock>,
    processes: HashMap<Host, Vec<Child>>,
    bin: (PathBuf, Option<TempDir>),
    dir: TempDir,
}

impl Deployment {
    pub(crate) fn new(kind: Kind) -> Self {
        let (package, size) = match kind {
            Kind::NoLock => ("redis", 0),
            Kind::Etcd | Kind::Kubernetes => ("etcd", 3),
            Kind::ZooKeeper => ("zookeeper", 3),
            Kind::Sentinel | Kind::Redlock => ("redis", 3),
            Kind::Cluster => ("redis", 6),
            Kind::Postgres => ("postgresql", 2),
            Kind::Mysql => ("mysql", 2),
        };
        let dir = tempfile::tempdir_in("/run").expect("/run is writable");
        fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o777)).expect("we own it");
        let mut deployment = Self {
            kind,
            servers: (0..size).map(Host).collect(),
            primary: Host(0),
            blocking_session: None,
            clocks: (0..MAX_SERVERS).map(|_| ShiftedClock::new().expect("a clock")).collect(),
            processes: HashMap::new(),
            bin: bin_dir(package).and_then(accessible_bin_dir).expect("the server is installed"),
            dir,
        };
        deployment.create();
        deployment
    }

    fn create(&mut self) {
        if self.kind == Kind::Kubernetes {
            kubernetes::prepare(self.dir.path(), &self.servers);
        }
        if self.kind == Kind::Postgres {
            let data = self.data(self.primary);
            run(self
                .unprivileged(self.primary, "initdb")
                .args(["-Atrust", "-Upostgres"])
                .arg(&data));
            let access = "host all all all trust\nhost replication all all trust\n";
            fs::write(data.join("pg_hba.conf"), access).expect("the directory exists");
        }
        for host in self.servers.clone() {
            self.start(host);
        }
        if self.kind == Kind::Cluster {
            wait_for("the nodes", || self.all(|host| redis(host, 6379, "PING") == "PONG"));
            run(Command::new(self.bin.0.join("redis-cli"))
                .args(["--cluster-yes", "--cluster-replicas", "1", "--cluster", "create"])
                .args(self.servers.iter().map(|host| format!("{}:6379", host.address()))));
        }
        self.wait_until_healthy();
        if self.kind == Kind::Mysql {
            self.follow_primary(Host(1));
        }
        if self.kind == Kind::Cluster {
            self.skew_shards();
            // The nodes take the step for a timeout of their peers.
            std::thread::sleep(Duration::from_secs(10));
            self.wait_until_healthy();
        }
    }

    pub(crate) fn clock(&self, host: Host) -> &ShiftedClock {
        &self.clocks[usize::from(host.0)]
    }

    pub(crate) fn url(&self) -> String {
        self.url_of(&self.servers)
    }

    pub(crate) fn url_of(&self, hosts: &[Host]) -> String {
        let hosts = Vec::from_iter(hosts.iter().map(|host| host.address().to_string())).join(",");
        match self.kind {
            Kind::NoLock => NO_LOCK.to_owned(),
            Kind::Etcd => format!("etcd://{hosts}"),
            Kind::ZooKeeper => format!("zookeeper://{hosts}/locks"),
            Kind::Sentinel => format!("redis+sentinel://{hosts}/locks"),
            Kind::Cluster => format!("redis+cluster://{hosts}"),
            Kind::Redlock => format!("redlock://{hosts}?max_ttl=30s"),
            Kind::Kubernetes => kubernetes::url(self.dir.path()),
            Kind::Mysql => format!("mysql://locks@{hosts}/locks"),
            Kind::Postgres => format!("postgres://postgres@{hosts}/postgres"),
        }
    }

    /// Returns the server that decides about the contended lock.
    pub(crate) fn leader(&self) -> Host {
        let leads = |host: &Host| match self.kind {
            Kind::Etcd | Kind::Kubernetes => {
                http(*host, "metrics").contains("\netcd_server_is_leader 1")
            }
            Kind::ZooKeeper => exchange(*host, 2181, "srvr").contains("Mode: leader"),
            Kind::Sentinel => redis(*host, 6379, "INFO replication").contains("role:master"),
            // The other nodes reply with a redirection, which is an error.
            Kind::Cluster => !redis(*host, 6379, "TYPE mutex").is_empty(),
            Kind::NoLock | Kind::Redlock | Kind::Postgres | Kind::Mysql => *host == self.primary,
        };
        let mut leader = None;
        wait_for("a leader", || {
            leader = self.servers.iter().copied().find(leads);
            leader.is_some() || self.servers.is_empty()
        });
        leader.unwrap_or(self.primary)
    }

    pub(crate) fn wait_until_healthy(&self) {
        let is_replica = |host: &&Host| redis(**host, 6379, "INFO").contains("link_status:up");
        let replicas = || self.servers.iter().filter(is_replica).count();
        let is_ready = |host: Host| match self.kind {
            Kind::Etcd => http(host, "health").contains("true"),
            Kind::ZooKeeper => exchange(host, 2181, "srvr").contains("Mode: "),
            Kind::Sentinel if host.0 >= SENTINELS => true,
            Kind::Sentinel => {
                let view = redis(host, 26379, "INFO sentinel");
                let expected = self.servers.len() - 1;
                view.contains(&format!("slaves={expected},sentinels={SENTINELS}"))
                    && view.contains("tilt:0")
                    && replicas() == expected
            }
            Kind::Cluster => {
                redis(host, 6379, "CLUSTER INFO").contains("cluster_state:ok")
                    && !redis(host, 6379, "CLUSTER NODES").contains("fail")
                    && replicas() == 3
            }
            Kind::NoLock | Kind::Redlock => {
                let info = redis(host, 6379, "INFO server");
                let uptime = info.lines().find_map(|line| line.strip_prefix("uptime_in_seconds:"));
                uptime.and_then(|seconds| seconds.parse().ok()) >= Some(QUARANTINE_SECONDS)
            }
            Kind::Kubernetes => kubernetes::is_ready(self.dir.path(), host),
            Kind::Mysql => mysql_responds(host),
            Kind::Postgres => {
                sql(self.primary, "SELECT FROM pg_stat_replication WHERE sync_state = 'sync'")
            }
        };
        wait_for("the servers", || self.all(is_ready));
        if self.kind.is_lossy() {
            self.servers.iter().for_each(|host| wait_for_replicas(*host));
        }
    }

    /// Starts the servers of `host`, unless they are running.
    pub(crate) fn start(&mut self, host: Host) {
        if self.processes.contains_key(&host) {
            return;
        }
        match self.kind {
            Kind::Etcd => self.start_etcd(host),
            Kind::Kubernetes => {
                // An operator stops the API server first.
                self.spawn(host, &mut kubernetes::api_server(self.dir.path(), host));
                self.start_etcd(host);
            }
            Kind::ZooKeeper => self.start_zookeeper(host),
            Kind::Sentinel => {
                let primary = format!("{} 6379", self.primary.address());
                let role = if host.0 == 0 { String::new() } else { format!("replicaof {primary}") };
                // The newest replica is promoted first.
                let priority = 100 - host.0.saturating_sub(SENTINELS - 1);
                self.start_redis(host, "redis", &format!("{role}\nreplica-priority {priority}"));
                if host.0 >= SENTINELS {
                    return;
                }
                let config = format!(
                    "sentinel monitor locks {primary} 2
                    sentinel down-after-milliseconds locks 3000
                    sentinel failover-timeout locks 5000"
                );
                self.start_redis(host, "sentinel", &config);
            }
            Kind::Cluster => {
                let config =
                    "cluster-enabled yes\ncluster-node-timeout 3000\nrepl-ping-replica-period 1";
                self.start_redis(host, "redis", config);
            }
            Kind::NoLock | Kind::Redlock => self.start_redis(host, "redis", ""),
            Kind::Postgres => self.start_postgres(host),
            Kind::Mysql => self.start_mysql(host),
        }
    }

    /// Stops the servers of `host` as an operator would.
    pub(crate) fn stop(&mut self, host: Host) {
        let signal = if self.kind == Kind::Postgres { Signal::INT } else { Signal::TERM };
        for child in self.processes.get_mut(&host).into_iter().flatten() {
            kill_process(Pid::from_child(child), signal).expect("it has not been reaped");
            holds_within(Duration::from_secs(20), || !matches!(child.try_wait(), Ok(None)));
        }
        self.kill(host);
    }

    pub(crate) fn kill(&mut self, host: Host) {
        host.signal(Signal::KILL);
        for mut child in self.processes.remove(&host).into_iter().flatten() {
            child.wait().expect("it is our child");
        }
    }

    /// Promotes PostgreSQL's standby, after the 3 s that Redis takes to notice a failure.
    pub(crate) fn promote_standby(&mut self) {
        std::thread::sleep(Duration::from_secs(3));
        self.primary = Host(1 - self.primary.0);
        wait_for("the promotion", || sql(self.primary, "SELECT WHERE pg_promote()"));
    }

    fn start_etcd(&mut self, host: Host) {
        let peer = |host: Host| format!("http://{}:2380", host.address());
        let client = format!("http://{}:2379", host.address());
        let members = self.list(|host| format!("{host}={}", peer(host)), ",");
        let mut command = host.command(self.bin.0.join("etcd"));
        command.args(["--name", &host.to_string(), "--initial-cluster", &members]);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer(host)]);
        command.args(["--initial-advertise-peer-urls", &peer(host)]);
        self.spawn(host, command.arg("--data-dir").arg(self.data(host)));
    }

    fn start_zookeeper(&mut self, host: Host) {
        let data = self.data(host);
        let member = |host: Host| format!("server.{}={}:2888:3888", host.0 + 1, host.address());
        let config = format!(
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\nclientPort=2181\nadmin.enableServer=false\n\
             dataDir={}\n{}\n",
            data.display(),
            self.list(member, "\n")
        );
        fs::create_dir_all(&data).expect("/run is writable");
        fs::write(data.join("myid"), (host.0 + 1).to_string()).expect("/run is writable");
        fs::write(data.join("zoo.cfg"), config).expect("/run is writable");
        self.spawn(host, host.command(self.bin.0.join("zookeeper")).arg(data.join("zoo.cfg")));
    }

    fn start_redis(&mut self, host: Host, role: &str, config: &str) {
        let data = self.data(host);
        let path = data.join(role).with_extension("conf");
        // Redis records a failover in this file.
        if !path.exists() {
            let common = "protected-mode no\nsave ''\nrepl-diskless-sync-delay 0";
            let is_durable = role == "redis" && self.kind != Kind::Redlock;
            let durable = if is_durable { "appendonly yes\nappendfsync always" } else { "" };
            let config = format!("dir {}\n{common}\n{durable}\n{config}\n", data.display());
            fs::create_dir_all(&data).expect("/run is writable");
            fs::write(&path, config).expect("/run is writable");
        }
        let mut command = host.command(self.bin.0.join("redis-server"));
        self.spawn(host, command.arg(path).args((role == "sentinel").then_some("--sentinel")));
    }

    fn start_postgres(&mut self, host: Host) {
        let data = self.data(host);
        let becomes_standby = host != self.primary && !data.join("standby.signal").exists();
        if becomes_standby {
            // The copy must not inherit this setting, or it could not commit once it is promoted.
            wait_for("the primary", || self.set_synchronous_standby(""));
            let _ = fs::remove_dir_all(&data);
            run(self
                .unprivileged(host, "pg_basebackup")
                .args(["-R", "-cfast", "-Upostgres", &format!("-h{}", self.primary.address())])
                .arg("-D")
                .arg(&data));
        }
        let mut command = self.unprivileged(host, "postgres");
        command.args(["-h*", "-k", "", "--wal_keep_size=64", "--wal_retrieve_retry_interval=500"]);
        self.spawn(host, command.arg("--dynamic_shared_memory_type=mmap").arg("-D").arg(data));
        if becomes_standby {
            wait_for("the standby", || sql(self.primary, "SELECT FROM pg_stat_replication"));
            wait_for("the primary", || self.set_synchronous_standby("*"));
        }
    }

    fn start_mysql(&mut self, host: Host) {
        let data = self.data(host);
        let command = || {
            let mut command = self.unprivileged(host, "mysqld");
            command.args([
                "--no-defaults",
                "--innodb-use-native-aio=0",
                "--performance-schema=OFF",
            ]);
            command.args(["--mysqlx=OFF", "--secure-file-priv=NULL", "--skip-name-resolve"]);
            command.arg(format!("--datadir={}", data.display()));
            command.arg(format!("--socket={}", data.with_extension("socket").display()));
            command
        };
        let init = data.with_extension("sql");
        if !data.exists() {
            run(command().arg("--initialize-insecure"));
            let sql = "SET sql_log_bin = 0;\nCREATE DATABASE IF NOT EXISTS locks;\nCREATE USER IF NOT EXISTS locks;\n\
                       GRANT ALL ON *.* TO locks;\n";
            fs::write(&init, sql).expect("/run is writable");
        }
        let mut command = command();
        command.args(["--gtid-mode=ON", "--enforce-gtid-consistency=ON"]);
        command.arg(format!("--server-id={}", host.0 + 1));
        command.args((host != self.primary).then_some("--read-only"));
        self.spawn(host, command.arg(format!("--init-file={}", init.display())));
    }

    fn set_synchronous_standby(&self, names: &str) -> bool {
        let setting = format!("synchronous_standby_names = '{names}'\n");
        let path = self.data(self.primary).join("postgresql.auto.conf");
        fs::write(path, setting).is_ok() && sql(self.primary, "SELECT pg_reload_conf()")
    }

    /// The SQL servers refuse to run as root.
    fn unprivileged(&self, host: Host, program: &str) -> Command {
        let mut command = host.command("setpriv");
        command.args(AS_NOBODY).arg(self.bin.0.join(program));
        command
    }

    fn spawn(&mut self, host: Host, command: &mut Command) {
        let path = self.data(host).with_extension("log");
        let log = || fs::File::options().create(true).append(true).open(&path).expect("a log");
        if matches!(self.kind, Kind::ZooKeeper | Kind::Cluster | Kind::Redlock) {
            command.envs(self.clock(host).env());
        }
        let child = command.stdout(log()).stderr(log()).spawn().expect("the server starts");
        self.processes.entry(host).or_default().push(child);
    }

    fn data(&self, host: Host) -> PathBuf {
        self.dir.path().join(host.to_string())
    }

    fn all(&self, condition: impl Fn(Host) -> bool) -> bool {
        self.servers.iter().copied().all(condition)
    }

    fn list(&self, item: impl Fn(Host) -> String, separator: &str) -> String {
        self.servers.iter().copied().map(item).collect::<Vec<_>>().join(separator)
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        for host in self.servers.clone() {
            self.kill(host);
            if std::thread::panicking() {
                let log = fs::read_to_string(self.data(host).with_extension("log"));
                let log = log.unwrap_or_default();
                eprintln!(
                    "{host}: {}",
                    &log[log.floor_char_boundary(log.len().max(2000) - 2000)..]
                );
            }
        }
    }
}

/// Waits until the Redis replicas of `host` have what it has written so far. After a partition, their
/// link counts as up while TCP is still backing off, and a failover would then lose every lease.
fn wait_for_replicas(host: Host) {
    let offsets = |field: &str| {
        let info = redis(host, 6379, "INFO replication");
        let values = info.split([',', '\r', '\n']).filter_map(|item| item.strip_prefix(field));
        values.filter_map(|value| value.parse::<u64>().ok()).min()
    };
    let written = offsets("master_repl_offset:");
    wait_for("the replicas", || offsets("offset=").is_none_or(|least| Some(least) >= written));
}
