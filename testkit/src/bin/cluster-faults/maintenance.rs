//! What operators do to a running cluster.

use std::thread::sleep;
use std::time::Duration;

use leasehold_testkit::SeededRandom;
use leasehold_testkit::server::SqlConnection;

use crate::deployment::{Deployment, Kind};
use crate::network::{Host, MAX_SERVERS};
use crate::probe::{redis, redis_list};
use crate::wait_for;

/// The clocks of a Redis Cluster's shards differ by multiples of this many seconds.
const SHARD_SKEW: i64 = 20;

impl Deployment {
    /// Restarts all servers, one at a time.
    pub(crate) fn restart_in_turn(&mut self, random: &SeededRandom) {
        let mut servers = self.servers.clone();
        random.shuffle(&mut servers);
        for host in servers {
            self.stop(host);
            self.start(host);
            self.wait_until_healthy();
            sleep(Duration::from_secs(2));
        }
    }

    /// Promotes MySQL's replica without losing a commit.
    pub(crate) fn switch_over(&mut self) {
        let old = self.primary;
        self.primary = Host(1 - old.0);
        let committed = self.demote(old);
        let mut new = self.connect(self.primary);
        let timed_out = new.run(&format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{committed}', 60)"));
        assert_eq!(
            timed_out,
            ["0"],
            "the replica has stopped, perhaps because a client wrote to it"
        );
        new.run("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF");
        self.follow_primary(old);
    }

    /// Makes a MySQL server read-only, and returns its GTID set. An administrator's statements that
    /// are already running still commit, and would break replication if they were left behind.
    fn demote(&self, host: Host) -> String {
        let mut admin = self.connect(host);
        let at_once = admin.run("SET GLOBAL read_only = ON; SELECT @@gtid_executed").remove(0);
        sleep(Duration::from_secs(1));
        let committed = admin.run("SELECT @@gtid_executed").remove(0);
        let late = admin.run(&format!("SELECT GTID_SUBTRACT('{committed}', '{at_once}')"));
        println!("  committed after the demotion: {late:?}");
        committed
    }

    /// Makes a MySQL server a replica.
    pub(crate) fn follow_primary(&self, replica: Host) {
        self.connect(replica).run(&format!(
            "CHANGE REPLICATION SOURCE TO source_host = '{}', source_user = 'locks', \
             source_auto_position = 1, source_connect_retry = 1, source_retry_count = 1000; START REPLICA",
            self.primary.address()
        ));
    }

    fn connect(&self, host: Host) -> SqlConnection {
        SqlConnection::open(&self.url_of(&[host]))
    }

    /// Adds a replica that the Sentinels will promote next, unless there is no host left for one.
    pub(crate) fn add_preferred_replica(&mut self, primary: Host) {
        let host = Host(self.servers.len() as u8);
        if host.0 < MAX_SERVERS {
            self.primary = primary;
            self.servers.push(host);
            self.start(host);
            self.wait_until_healthy();
        }
    }

    /// Gives each shard another clock. A replica has its primary's, because a failover would be a step.
    pub(crate) fn skew_shards(&self) {
        for (index, primary) in (0..).zip(self.primaries()) {
            let follows = format!("master_host:{}\r", primary.address());
            let is_member =
                |it: &&Host| **it == primary || redis(**it, 6379, "INFO").contains(&follows);
            let members: Vec<_> = self.servers.iter().filter(is_member).collect();
            members.into_iter().for_each(|host| self.clock(*host).set(index * SHARD_SKEW));
        }
    }

    /// Moves the slot of `key` to a random other primary.
    pub(crate) fn reshard(&self, key: &str, random: &SeededRandom) {
        let from = self.owner(key);
        let others: Vec<_> = self.primaries().into_iter().filter(|host| *host != from).collect();
        let to = random.choose(&others);
        let slot = slot_of(from, key);
        set_slot(to, &slot, "IMPORTING", from);
        set_slot(from, &slot, "MIGRATING", to);
        wait_for("the migration", || {
            let keys = redis_list(from, &format!("CLUSTER GETKEYSINSLOT {slot} 1000")).join(" ");
            // The empty argument stands for the key, of which there are several.
            redis(from, 6379, &format!("MIGRATE {} 6379  0 5000 KEYS {keys}", to.address()));
            redis_list(from, &format!("CLUSTER GETKEYSINSLOT {slot} 1")).is_empty()
        });
        [to, from].into_iter().for_each(|host| set_slot(host, &slot, "NODE", to));
    }

    /// Makes the slot or the row of `lock` unavailable.
    pub(crate) fn block(&mut self, lock: &str) {
        if self.kind == Kind::Cluster {
            let from = self.owner(lock);
            let to = self.primaries().into_iter().find(|host| *host != from).expect("a primary");
            set_slot(to, &slot_of(from, lock), "IMPORTING", from);
            set_slot(from, &slot_of(from, lock), "MIGRATING", to);
            return;
        }
        let mut session = self.connect(self.primary);
        session
            .run(&format!("BEGIN; SELECT 1 FROM leasehold_locks WHERE name = '{lock}' FOR UPDATE"));
        self.blocking_session = Some(session);
    }

    pub(crate) fn unblock(&mut self, lock: &str) {
        if self.blocking_session.take().is_none() {
            for host in self.primaries() {
                redis(host, 6379, &format!("CLUSTER SETSLOT {} STABLE", slot_of(host, lock)));
            }
        }
    }

    fn primaries(&self) -> Vec<Host> {
        let is_primary =
            |host: &Host| redis(*host, 6379, "INFO replication").contains("role:master");
        self.servers.iter().copied().filter(is_primary).collect()
    }

    /// The other nodes reply with a redirection, which is an error.
    fn owner(&self, key: &str) -> Host {
        let serves = |host: &Host| !redis(*host, 6379, &format!("TYPE {key}")).is_empty();
        self.primaries().into_iter().find(serves).expect("the cluster is healthy")
    }
}

fn slot_of(host: Host, key: &str) -> String {
    redis(host, 6379, &format!("CLUSTER KEYSLOT {key}"))
}

fn set_slot(host: Host, slot: &str, state: &str, node: Host) {
    let id = redis(node, 6379, "CLUSTER MYID");
    wait_for(state, || redis(host, 6379, &format!("CLUSTER SETSLOT {slot} {state} {id}")) == "OK");
}
