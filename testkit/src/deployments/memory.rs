//! The memory store.

use super::{Deployment, Kind};
use crate::suite::Need;
use crate::tier::Tier;

pub(super) const MEMORY: Kind = Kind {
    name: "memory",
    server: "memory",
    tier: Tier::Basic,
    schemes: &["memory"],
    start: || Ok(Box::new(Memory)),
    isolate: |url, namespace| format!("{url}{namespace}"),
    remove: |_| Ok(()),
};

struct Memory;

impl Deployment for Memory {
    fn url_with(&self, _: &str) -> String {
        "memory://".to_owned()
    }

    fn offers(&self) -> &[Need] {
        &[]
    }
}
