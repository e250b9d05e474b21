//! The JSON that a server stores about the client of a holder or waiter.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::AcquireRequest;
use crate::{ClientInfo, Owner};

/// The stored form of a [`ClientInfo`] and an [`Owner`].
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ClientRecord<Info = ClientInfo> {
    #[serde(flatten)]
    info: Info,
    /// Hexadecimal, because many JSON parsers cannot read a 128-bit number. It must be the last
    /// field, where `transfer.lua` looks for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
}

impl ClientRecord {
    /// Creates a record with a copy of `info`.
    pub fn new(info: &ClientInfo, owner: Option<Owner>) -> Self {
        Self { info: info.clone(), owner: owner.map(to_hex) }
    }

    /// Returns the record's JSON, without copying `info`.
    pub fn encode(info: &ClientInfo, owner: Option<Owner>) -> String {
        serde_json::to_string(&ClientRecord { info, owner: owner.map(to_hex) }).unwrap_or_default()
    }

    /// Creates the record of the client that makes `request`.
    pub fn of(request: &AcquireRequest) -> Self {
        Self::new(&request.client_info, request.owner)
    }

    /// Returns the client, and the owner if there is a valid one.
    pub fn into_parts(self) -> (Arc<ClientInfo>, Option<Owner>) {
        let owner = self.owner.and_then(|owner| u128::from_str_radix(&owner, 16).ok());
        (Arc::new(self.info), owner.map(Owner::from_id))
    }
}

fn to_hex(owner: Owner) -> String {
    format!("{:032x}", owner.id())
}
