//! Checks an ensemble's servers and settings, and the user's permissions. No check changes a node.
//!
//! By default a server answers only the four-letter command `srvr`. Its other settings are therefore
//! derived from the session timeouts that it grants, unless it also answers `conf`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold_engine::raw::limits::{DEFAULT_TTL, REQUEST_TIMEOUT, lock_delay};
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::session::spawn_shared;
use leasehold_engine::raw::{Env, Store, parse_version};
use leasehold_engine::{Finding, Result, Severity};
use zookeeper_client as zk;

use super::ZooKeeperUrl;
use super::connection::Connection;
use super::probe::command;
use super::session::timeout_seconds;
use super::store::ZooKeeperStore;

/// The longest `tickTime` for which the [heartbeats](super::heartbeat) prove a refresh.
const MAX_TICK: Duration = Duration::from_secs(2);
/// The first release with container nodes.
const MIN_VERSION: [u32; 3] = [3, 5, 3];

/// What one server reveals.
#[derive(Clone)]
struct Server {
    /// The replies to the commands of these names. They are empty if there was none.
    srvr: String,
    conf: String,
    /// The timeouts that it grants for two ticks of [`MAX_TICK`], and for the default ttl.
    short_session: Duration,
    default_session: Duration,
    /// The ensemble's voting members. A standalone server has none.
    voters: Vec<String>,
}

impl ZooKeeperStore {
    pub(super) async fn run_checks(&self, findings: &mut Vec<Finding>) -> Result<()> {
        self.ping().await?;
        self.check_servers(findings).await;
        findings.extend(check_permissions(&self.connection().await?, &self.env).await?);
        Ok(())
    }

    async fn check_servers(&self, findings: &mut Vec<Finding>) {
        let endpoints = &self.url.endpoints;
        // In tasks, because the sockets need leasehold's runtime.
        let start = |endpoint: &String| {
            let url = ZooKeeperUrl { endpoints: vec![endpoint.clone()], ..(*self.url).clone() };
            spawn_shared(Server::read(Arc::new(url), self.env.clone()), |it| self.env.spawn(it))
        };
        let servers = join_all(Vec::from_iter(endpoints.iter().map(start))).await;
        let mut ensembles = BTreeSet::new();
        for (endpoint, server) in endpoints.iter().zip(servers) {
            match server {
                Ok(server) => {
                    findings.extend(server.findings(endpoint));
                    let standalone = server.voters.is_empty().then_some(endpoint);
                    ensembles.insert((server.voters, standalone));
                }
                Err(error) => {
                    let fix = "restore the server, or remove it from the ensemble and the URL";
                    let code = "MEMBER_UNAVAILABLE";
                    findings.push(Finding::new(Severity::Warning, code, error.message(), fix));
                }
            }
        }
        let sizes: Vec<_> = ensembles.iter().map(|(voters, _)| voters.len().max(1)).collect();
        findings.extend(check_ensembles(&sizes));
    }
}

impl Server {
    async fn read(url: Arc<ZooKeeperUrl>, env: Env) -> Result<Self> {
        let open = |timeout| Connection::open(Arc::clone(&url), env.clone(), timeout);
        let (short, default) = join(open(2 * MAX_TICK), open(default_timeout())).await;
        let short = short?;
        let default = default?;
        let config = default.if_exists(default.client.get_config()).await?;
        let config = config.map(|(data, _)| data).unwrap_or_default();
        let config = String::from_utf8_lossy(&config);
        let voters = config.lines().filter(|line| line.starts_with("server."));
        let mut voters: Vec<_> =
            voters.filter(|line| !line.contains(":observer")).map(str::to_owned).collect();
        voters.sort();
        let ask = |name| {
            timeout_at(&env, env.now() + REQUEST_TIMEOUT, command(&url, &url.endpoints[0], name))
        };
        let replies = <[_; 2]>::from(join(ask("srvr"), ask("conf")).await);
        let [srvr, conf] = replies.map(|reply| reply.and_then(Result::ok).unwrap_or_default());
        let [short_session, default_session] =
            [short, default].map(|it| it.client.session_timeout());
        Ok(Self { srvr, conf, short_session, default_session, voters })
    }

    fn findings(&self, endpoint: &str) -> impl Iterator<Item = Finding> {
        let found = [self.version(), self.tick(), self.max_session()].into_iter().flatten();
        found.map(move |mut finding| {
            finding.message = format!("{endpoint}: {}", finding.message);
            finding
        })
    }

    fn version(&self) -> Option<Finding> {
        let Some(version) = field(&self.srvr, "Zookeeper version: ").and_then(parse_version) else {
            let fix = "add srvr to 4lw.commands.whitelist";
            return Some(Finding::skipped("the version", "the server did not answer srvr", fix));
        };
        (version < MIN_VERSION).then(|| {
            let message = "ZooKeeper is older than 3.5.3, and has no container nodes";
            Finding::new(Severity::Error, "SERVER_VERSION", message, "upgrade to 3.8 or later")
        })
    }

    fn tick(&self) -> Option<Finding> {
        let stated = field(&self.conf, "tickTime=").and_then(|millis| millis.parse().ok());
        // `minSessionTimeout` is two ticks by default.
        let tick = stated.map_or(self.short_session / 2, Duration::from_millis);
        (tick > MAX_TICK).then(|| {
            let source = if stated.is_some() { "" } else { ", judging by minSessionTimeout" };
            let message = format!(
                "tickTime is {tick:?}{source}, so a holder that is cut off just after a pause can \
                 overlap with its successor"
            );
            Finding::new(Severity::Warning, "TICK_TIME", message, "set tickTime to 2000 or less")
        })
    }

    fn max_session(&self) -> Option<Finding> {
        (self.default_session < default_timeout()).then(|| {
            let message = format!(
                "maxSessionTimeout is {:?}, so leases with the default ttl are shortened, or rejected \
                 if they are not renewed",
                self.default_session
            );
            let fix = "set maxSessionTimeout to 40000 or more, or use shorter ttls";
            Finding::new(Severity::Warning, "SESSION_TIMEOUT", message, fix)
        })
    }
}

fn default_timeout() -> Duration {
    Duration::from_secs(timeout_seconds(DEFAULT_TTL + lock_delay(DEFAULT_TTL)))
}

/// Returns the rest of the line that starts with `prefix`.
fn field<'a>(reply: &'a str, prefix: &str) -> Option<&'a str> {
    reply.lines().find_map(|line| line.strip_prefix(prefix))
}

/// `sizes` has the number of voting members of each ensemble that was found.
fn check_ensembles(sizes: &[usize]) -> Option<Finding> {
    match sizes {
        [] => None,
        [size] if *size >= 3 => None,
        [size] => {
            let message = format!(
                "the ensemble has fewer than three voting members ({size}), so all leases are lost \
                 if one stays down"
            );
            let fix = "run three or five servers";
            Some(Finding::new(Severity::Warning, "TOO_FEW_MEMBERS", message, fix))
        }
        _ => {
            let message = format!(
                "the URL's servers belong to {} ensembles, each of which grants the same lock",
                sizes.len()
            );
            let fix = "list only servers of one ensemble";
            Some(Finding::new(Severity::Error, "MIXED_CLUSTERS", message, fix))
        }
    }
}

/// Checks that the user may create a node under the URL's path, or else under its nearest ancestor that
/// exists. The transaction creates that node twice, and so always fails.
async fn check_permissions(connection: &Connection, env: &Env) -> Result<Option<Finding>> {
    let mut parent = connection.root().trim_end_matches('/');
    loop {
        let path = format!("{parent}/doctor-{}", env.attempt_id().to_hex());
        let options = connection.options(zk::CreateMode::Ephemeral);
        let create_twice = async {
            let mut writer = connection.client.new_multi_writer();
            writer.add_create(&path, &[], &options)?;
            writer.add_create(&path, &[], &options)?;
            Ok::<_, zk::Error>(writer.commit().await?)
        };
        match connection.response(create_twice).await? {
            Ok(_) | Err(zk::Error::NodeExists) => return Ok(None),
            Err(zk::Error::NoNode) if let Some((ancestor, _)) = parent.rsplit_once('/') => {
                parent = ancestor;
            }
            Err(zk::Error::NoAuth) => {
                let message = format!("the user may not create nodes under {parent}/");
                let fix = "check the URL's login, and grant it create and read as in docs/stores/zookeeper.md";
                return Ok(Some(Finding::new(Severity::Error, "MISSING_PERMISSION", message, fix)));
            }
            Err(error) => return Err(connection.error(error)),
        }
    }
}
