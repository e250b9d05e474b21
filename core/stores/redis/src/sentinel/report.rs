//! Asks one Sentinel or replica what it knows about the primary.

use leasehold_engine::{Error, ErrorKind, Result};
use redis::{Value, cmd};

use crate::codec::{decode, list, text};
use crate::transport::query;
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

/// Fails if a replica has been promoted. Unlike `ROLE` and `INFO`, `HELLO` needs no permission.
pub(super) async fn ensure_replica(replica: &dyn Transport) -> Result<()> {
    let hello = query(replica, cmd("HELLO")).await?;
    if field(&hello, "role") == Some("replica") {
        return Ok(());
    }
    Err(Error::new(ErrorKind::StoreUnavailable, "it acts as a primary"))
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
