//! The scripts that run on each node, and their replies.

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::issued_token;
use leasehold_engine::{HolderInfo, LockMode, LostReason};
use redis::Value;

use crate::codec::{decode_client, duration, int, list, status, text};
use crate::error::FOREIGN_NOTE;
use crate::scripts::{Script, lua};

/// All scripts are idempotent, so they are sent again if a connection fails.
pub(super) struct Scripts {
    pub(super) vote: Arc<Script>,
    pub(super) confirm: Arc<Script>,
    pub(super) abort: Arc<Script>,
    pub(super) renew: Arc<Script>,
    pub(super) repair: Arc<Script>,
    pub(super) release: Arc<Script>,
    pub(super) transfer: Arc<Script>,
    pub(super) inspect: Arc<Script>,
    pub(super) force_release: Arc<Script>,
    pub(super) list: Arc<Script>,
}

impl Scripts {
    pub(super) fn new() -> Self {
        let keys = concat!(include_str!("../lua/prelude.lua"), lua!("keys"));
        let record = concat!(include_str!("../lua/common.lua"), lua!("record"));
        let node = &*[record, include_str!("../lua/clock.lua"), lua!("node")].concat();
        let script = |name, parts: &[&str]| Arc::new(Script::idempotent(name, parts));
        Self {
            vote: script("vote", &[keys, lua!("shortcuts/vote"), node, lua!("vote")]),
            confirm: script("confirm", &[keys, node, lua!("confirm")]),
            abort: script("abort", &[keys, node, lua!("abort")]),
            renew: script("renew", &[keys, lua!("shortcuts/renew"), node, lua!("renew")]),
            repair: script("repair", &[keys, node, lua!("repair")]),
            release: script("release", &[keys, lua!("shortcuts/release"), record, lua!("release")]),
            transfer: script("transfer", &[keys, node, lua!("transfer")]),
            inspect: script("inspect", &[keys, node, lua!("inspect")]),
            force_release: script("force_release", &[keys, node, lua!("force_release")]),
            list: script("list", &[lua!("list")]),
        }
    }
}

/// One node's reply to a script.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Reply {
    /// The node votes for the attempt. `confirmed` means that an earlier round stored this token.
    Vote { token: u64, confirmed: bool },
    /// The attempt holds a lease on the node.
    Held(NodeLease),
    /// The key belongs to the owner with this id.
    Busy { id: String, holder: HolderInfo },
    /// The attempt has no lease on the node.
    Lost(LostReason),
    /// The attempt has ended.
    Cancelled,
    /// The attempt had the key until this request.
    Released,
    /// The attempt did not have the key.
    NotHeld,
    /// The key is free.
    Free,
    /// The node has restarted, and votes again after this time.
    Quarantined(Duration),
}

/// What another node needs to store a copy of a lease.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct NodeLease {
    pub(super) token: u64,
    pub(super) client: String,
}

/// A node's identity and time.
pub(super) struct Report<'a> {
    /// Empty if the script has not read it.
    pub(super) run_id: &'a str,
    /// 0 if the script has not read it.
    pub(super) clock_us: u64,
}

impl Reply {
    /// Returns the reply, and what the node has reported about itself.
    pub(super) fn parse(value: &Value) -> Option<(Report<'_>, Self)> {
        let [run_id, clock_us, reply] = list(value)? else { return None };
        let report = Report { run_id: text(run_id)?, clock_us: int(clock_us)? };
        let reply = match status(reply)? {
            ("vote", [token, confirmed]) => {
                Self::Vote { token: int(token)?, confirmed: *confirmed == Value::Int(1) }
            }
            ("held", [token, client]) => {
                Self::Held(NodeLease { token: int(token)?, client: text(client)?.to_owned() })
            }
            ("busy", [id, fields @ ..]) => {
                Self::Busy { id: text(id)?.to_owned(), holder: parse_holder(fields)? }
            }
            ("lost", [reason]) => Self::Lost(
                LostReason::ALL.iter().copied().find(|it| Some(it.code()) == text(reason))?,
            ),
            ("cancelled", []) => Self::Cancelled,
            ("released", []) => Self::Released,
            ("not_held", []) => Self::NotHeld,
            ("free", []) => Self::Free,
            ("quarantined", [remaining]) => Self::Quarantined(duration(remaining)?),
            _ => return None,
        };
        Some((report, reply))
    }

    /// Returns whether the node has reserved its key for the attempt, or has granted it a lease.
    pub(super) fn is_vote(&self) -> bool {
        matches!(self, Self::Vote { .. } | Self::Held(_))
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self, Self::Busy { .. })
    }

    /// Returns whether the node's key is not a string, and so is no library's lock.
    pub(super) fn is_data(&self) -> bool {
        matches!(self, Self::Busy { id, .. } if id == "wrong type")
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Self::Lost(_))
    }
}

fn parse_holder(fields: &[Value]) -> Option<HolderInfo> {
    match fields {
        [ttl] => Some(HolderInfo::foreign(duration(ttl), FOREIGN_NOTE)),
        [ttl, token, lock_delay, client] => {
            let (client_info, owner) = decode_client(client);
            let store_ttl = duration(ttl).unwrap_or(Duration::MAX);
            let fencing_token = issued_token(int(token)?);
            let mut holder = HolderInfo::default();
            holder.mode = LockMode::Exclusive;
            holder.fencing_token = fencing_token;
            holder.remaining_ttl = store_ttl.saturating_sub(duration(lock_delay)?);
            holder.store_ttl = store_ttl;
            holder.provisional = fencing_token.is_none();
            holder.owner = owner;
            holder.client_info = client_info;
            Some(holder)
        }
        _ => None,
    }
}
