//! Asks one Sentinel or server what it knows about the primary.

use leasehold_engine::{Error, ErrorKind, Result};
use redis::{Value, cmd};

use crate::codec::{decode, list, text};
use crate::diagnose::read_info;
use crate::{Address, ConnectionRole, Transport};

/// A Sentinel pings each server once a second, so it has missed a reply after this time.
const MAX_SILENCE_MS: u64 = 2000;

/// A primary, and the configuration epoch in which it became one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Primary {
    pub(super) epoch: u64,
    pub(super) address: Address,
}

/// One Sentinel's view of the service. The id and the lists are empty if its ACL denies them.
#[derive(Clone, Debug)]
pub(super) struct View {
    /// Identifies the Sentinel, which can have several addresses.
    pub(super) id: Option<String>,
    pub(super) primary: Primary,
    /// The number of Sentinels that it knows, including itself. It is at least the quorum, because a
    /// Sentinel that has just started knows no others.
    pub(super) sentinel_count: usize,
    pub(super) other_sentinels: Vec<Address>,
    pub(super) replicas: Vec<Address>,
    /// Whether it knows more replicas than it lists, as with `replica-announced no`.
    pub(super) hides_replicas: bool,
    /// Whether it has lost contact with the primary, but reaches a replica that it could promote.
    pub(super) expects_failover: bool,
}

/// What the primary or a replica says about replication.
#[derive(Clone, Debug)]
pub(super) struct Replication {
    /// Identifies the primary's history, which its replicas share. A promotion starts a new one.
    pub(super) id: String,
    /// The replicas that are connected to this server.
    pub(super) replicas: Vec<Address>,
}

/// The response of a witness.
#[derive(Clone, Debug)]
pub(super) enum Report {
    Sentinel(View),
    Server(Replication),
}

/// Reads a Sentinel's view of `service`, in one round trip.
pub(super) async fn read_view(sentinel: &dyn Transport, service: &str) -> Result<View> {
    let commands = ["MASTER", "GET-MASTER-ADDR-BY-NAME", "SENTINELS", "REPLICAS"]
        .map(|subcommand| cmd("SENTINEL").arg(subcommand).arg(service).take());
    let commands = commands.into_iter().chain([cmd("SENTINEL").arg("MYID").take()]);
    let mut replies =
        sentinel.send(ConnectionRole::Requests, commands.collect()).await?.into_iter();
    let mut next = || replies.next().unwrap_or_default();
    let (numbers, monitored, is_silent) = decode("SENTINEL MASTER", next(), |details| {
        let names = ["config-epoch", "num-other-sentinels", "quorum", "num-slaves"];
        let [epoch, others, quorum, replicas] = names.map(|name| number(details, name));
        Some(([epoch?, others?, quorum?, replicas?], address_of(details), !responds(details)))
    })?;
    let [epoch, other_count, quorum, replica_count] = numbers;
    let sentinel_count = other_count.saturating_add(1).max(quorum);
    // During a failover, the first reply still has the old address.
    let address = decode("SENTINEL GET-MASTER-ADDR-BY-NAME", next(), |address| {
        let [host, port] = list(address)? else { return None };
        Some((text(host)?.to_owned(), text(port)?.parse().ok()?))
    })?;
    let other_sentinels = addresses(&next());
    let replicas = next();
    let has_candidate = list(&replicas).unwrap_or_default().iter().any(can_be_promoted);
    let expects_failover = is_silent && has_candidate && monitored.as_ref() == Some(&address);
    let replicas = addresses(&replicas);
    Ok(View {
        id: text(&next()).map(str::to_owned),
        primary: Primary { epoch, address },
        sentinel_count: usize::try_from(sentinel_count).unwrap_or(usize::MAX),
        other_sentinels,
        hides_replicas: (replicas.len() as u64) < replica_count,
        replicas,
        expects_failover,
    })
}

/// Reads a server's place in replication. It fails unless the server is a primary if `as_primary`, and
/// otherwise a replica that is connected to its primary.
pub(super) async fn read_replication(
    server: &dyn Transport,
    as_primary: bool,
) -> Result<Replication> {
    let info = read_info(server, Some("replication")).await?;
    let field = |name| info.get(name).map_or("", String::as_str);
    let problem = match (field("role"), field("master_replid")) {
        (_, "") => "it reports no replication id",
        ("master", _) if !as_primary => "it acts as a primary",
        ("slave", _) if as_primary => "it acts as a replica",
        ("slave", _) if field("master_link_status") != "up" => "it is not connected to a primary",
        (_, id) => {
            let lines = (0..).map_while(|index| info.get(&format!("slave{index}")));
            let replicas = lines.filter_map(|line| replica_address(line)).collect();
            return Ok(Replication { id: id.to_owned(), replicas });
        }
    };
    Err(Error::new(ErrorKind::StoreUnavailable, problem))
}

/// Parses `ip=10.0.0.2,port=6379,state=online,…`. A client that only fetches a snapshot has port 0.
fn replica_address(line: &str) -> Option<Address> {
    let field = |prefix| line.split(',').find_map(|field| field.strip_prefix(prefix));
    let port = field("port=")?.parse().ok().filter(|port| *port > 0)?;
    Some((field("ip=")?.to_owned(), port))
}

/// Returns an entry of a map.
fn field<'a>(map: &'a Value, name: &str) -> Option<&'a str> {
    let (_, value) = map.as_map_iter()?.find(|(key, _)| text(key) == Some(name))?;
    text(value)
}

fn number(map: &Value, name: &str) -> Option<u64> {
    field(map, name)?.parse().ok()
}

fn responds(server: &Value) -> bool {
    number(server, "last-ok-ping-reply").is_none_or(|silence| silence <= MAX_SILENCE_MS)
}

fn can_be_promoted(replica: &Value) -> bool {
    responds(replica) && number(replica, "slave-priority") != Some(0)
}

fn address_of(server: &Value) -> Option<Address> {
    Some((field(server, "ip")?.to_owned(), field(server, "port")?.parse().ok()?))
}

fn addresses(servers: &Value) -> Vec<Address> {
    list(servers).unwrap_or_default().iter().filter_map(address_of).collect()
}
