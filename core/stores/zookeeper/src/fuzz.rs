//! The fuzz target for the names and data of ZooKeeper's nodes.

use leasehold_engine::Name;

use super::keys::{Contenders, Record, escape, unescape};
use super::kv;
use super::url::is_forbidden;

/// Names, records and entries round-trip, and a lock with contenders has a holder.
///
/// The input is tried as each of these. The children of a lock are separated by line feeds.
pub fn nodes(input: &str) -> bool {
    if let Ok(name) = Name::new(input) {
        let node = escape(&name);
        assert!(!node.contains(|it| it == '/' || is_forbidden(it)), "{node:?}");
        assert_eq!(unescape(&node), Some(name));
    }
    let record = Record::decode(input.as_bytes()).map(|record| record.encode()).inspect(|data| {
        assert_eq!(Record::decode(data).map(|again| again.encode()).as_ref(), Some(data));
    });
    let entry = kv::decode(input.as_bytes()).inspect(|&(guard, ttl, value)| {
        assert_eq!(kv::decode(&kv::encode(guard, ttl, value)), Some((guard, ttl, value)));
    });
    let children: Vec<_> = input.split('\n').map(str::to_owned).collect();
    let contenders = Contenders::parse("/lock", &children);
    let (holders, _) = contenders.split();
    assert_eq!(holders.is_empty(), contenders.0.is_empty());
    assert!(holders.iter().all(|holder| holder.mode.is_compatible(holders[0].mode)));
    record.is_some() || entry.is_some() || !holders.is_empty()
}
