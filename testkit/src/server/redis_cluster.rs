//! A Redis Cluster of three primaries.

use super::daemon::poll_until;
use super::{RedisServer, RedisSetup, Reply};

const SLOT_RANGES: [(u16, u16); 3] = [(0, 5460), (5461, 10_922), (10_923, 16_383)];

/// The nodes of a cluster. A failover starts only when a test requests one.
#[derive(Debug)]
pub struct RedisCluster {
    setup: RedisSetup,
    /// The initial primaries, in the order of their slots.
    pub nodes: Vec<RedisServer>,
}

impl RedisCluster {
    /// Starts the nodes, and waits until they serve all slots.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn start(setup: &RedisSetup) -> Result<Self, String> {
        Self::start_with(SLOT_RANGES.map(|_| setup.clone()))
    }

    /// Like [`start`](Self::start), with a set-up for each node. Replicas have that of the first.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn start_with(setups: [RedisSetup; 3]) -> Result<Self, String> {
        let setups = setups.map(|setup| setup.cluster().line("cluster-node-timeout 600000"));
        let nodes = setups.each_ref().map(RedisServer::start);
        let [setup, ..] = setups;
        let nodes: Vec<_> = nodes.into_iter().collect::<Result<_, _>>()?;
        for (epoch, (node, (first, last))) in (1..).zip(nodes.iter().zip(SLOT_RANGES)) {
            let slots: Vec<_> = (first..=last).map(|slot| slot.to_string()).collect();
            let slots = slots.iter().map(String::as_str);
            run(node, &["ADDSLOTS"].into_iter().chain(slots).collect::<Vec<_>>());
            run(node, &["SET-CONFIG-EPOCH", &format!("{epoch}")]);
        }
        nodes.iter().enumerate().for_each(|(index, node)| meet(node, &nodes[..index]));
        let cluster = Self { setup, nodes };
        cluster.await_agreement();
        Ok(cluster)
    }

    /// Returns the cluster's URL, with only the first node as a seed.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis+cluster://{}", self.nodes[0].address())
    }

    /// Waits until all nodes serve requests and know the latest configuration.
    pub fn await_agreement(&self) {
        poll_until("the cluster's nodes agree", || {
            let infos = self.nodes.iter().map(|node| run(node, &["INFO"]).text());
            let infos: Vec<_> = infos.collect();
            let epoch = infos[0].lines().find(|line| line.starts_with("cluster_current_epoch"));
            let agrees = |info: &String| info.lines().any(|line| Some(line) == epoch);
            infos.iter().all(|info| info.contains("cluster_state:ok") && agrees(info))
        });
    }

    /// Returns the slot of `key`, and the index of the node that initially serves it.
    ///
    /// # Panics
    /// If the first node does not respond.
    #[must_use]
    pub fn locate(&self, key: &str) -> (String, usize) {
        let slot = run(&self.nodes[0], &["KEYSLOT", key]).integer();
        let node = SLOT_RANGES.iter().position(|(_, last)| slot <= i64::from(*last));
        (slot.to_string(), node.expect("a valid slot"))
    }

    /// Starts a replica of node `primary`, and waits until all nodes know it and it is in sync.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn add_replica(&self, primary: usize) -> Result<RedisServer, String> {
        let (replica, primary) = (RedisServer::start(&self.setup)?, &self.nodes[primary]);
        meet(&replica, &self.nodes);
        primary.admin(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
        poll_until("the replica knows the cluster", || {
            run(&replica, &["INFO"]).text().contains("cluster_state:ok")
        });
        run(&replica, &["REPLICATE", &id(primary)]);
        primary.await_replica();
        let known = |node| run(node, &["NODES"]).text().contains(&id(&replica));
        poll_until("the cluster knows the replica", || self.nodes.iter().all(known));
        Ok(replica)
    }

    /// Marks `slot` as migrating between two nodes, without moving its keys.
    pub fn begin_migration(&self, slot: &str, from: usize, to: usize) {
        let (from, to) = (&self.nodes[from], &self.nodes[to]);
        run(to, &["SETSLOT", slot, "IMPORTING", &id(from)]);
        run(from, &["SETSLOT", slot, "MIGRATING", &id(to)]);
    }

    /// Moves the keys of a migrating slot one at a time, and assigns the slot to its new node.
    ///
    /// # Panics
    /// If a node rejects a step.
    pub fn finish_migration(&self, slot: &str, from: usize, to: usize) {
        let (from, to) = (&self.nodes[from], &self.nodes[to]);
        while let [key] = run(from, &["GETKEYSINSLOT", slot, "1"]).list() {
            let port = to.port().to_string();
            let reply = from.admin(&["MIGRATE", "127.0.0.1", &port, &key.text(), "0", "30000"]);
            assert!(!reply.is_error(), "{reply:?}");
        }
        for node in [to, from].into_iter().chain(&self.nodes) {
            run(node, &["SETSLOT", slot, "NODE", &id(to)]);
        }
        self.await_agreement();
    }
}

fn meet(node: &RedisServer, others: &[RedisServer]) {
    for other in others {
        run(node, &["MEET", "127.0.0.1", &other.port().to_string()]);
        run(other, &["MEET", "127.0.0.1", &node.port().to_string()]);
    }
}

fn id(node: &RedisServer) -> String {
    run(node, &["MYID"]).text()
}

/// Runs a subcommand of `CLUSTER`, which must succeed.
fn run(node: &RedisServer, arguments: &[&str]) -> Reply {
    let reply = node.admin(&[&["CLUSTER"], arguments].concat());
    assert!(!reply.is_error(), "CLUSTER {}: {reply:?}", arguments[0]);
    reply
}
