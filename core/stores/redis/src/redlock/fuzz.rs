//! The fuzz target for the replies of a Redlock node.

use super::scripts::Reply;
use crate::fuzz::parse_replies;

/// Only a reply that says so is a vote, and a holder's lease ends before its key expires.
pub fn reply(input: &str) -> bool {
    let Some(value) = parse_replies(input).pop() else { return false };
    let Some((_, reply)) = Reply::parse(&value) else { return false };
    match reply {
        Reply::Vote { .. } => assert!(format!("{value:?}").contains("vote")),
        Reply::Busy { holder, .. } => assert!(holder.remaining_ttl <= holder.store_ttl),
        _ => {}
    }
    true
}
