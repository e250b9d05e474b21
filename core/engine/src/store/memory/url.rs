//! `memory://`, which is private to one client, and `memory://name`, which the process shares.

use std::fmt;
use std::sync::Arc;

use super::{MemoryStore, registry};
use crate::name::quote_truncated;
use crate::store::queue::QueueStore;
use crate::store::url::redacted;
use crate::store::{OpenContext, ParsedUrl, Store};
use crate::{Error, Result};

/// A parsed `memory://` or `memory://name`.
#[derive(PartialEq)]
pub struct MemoryUrl {
    /// The shared store's name. It is empty for a private store.
    name: String,
}

impl MemoryUrl {
    /// Parses the URL of a memory store.
    pub fn parse(text: &str) -> Result<Self> {
        let shown = quote_truncated(&redacted(text));
        let Some(name) = text.strip_prefix("memory://") else {
            return Err(Error::invalid_input(format!(
                "{shown} is not a valid memory URL: write memory:// or memory://name"
            )));
        };
        let is_invalid = |c: char| !(c.is_ascii_alphanumeric() || "-_.".contains(c));
        if name.contains(is_invalid) {
            return Err(Error::invalid_input(format!(
                "the memory store's name in {shown} may contain only letters, digits, '-', '_' and '.'"
            )));
        }
        Ok(Self { name: name.to_owned() })
    }
}

impl ParsedUrl for MemoryUrl {
    fn open(&self, OpenContext { env, .. }: &OpenContext) -> Result<Arc<dyn Store>> {
        let shared =
            if self.name.is_empty() { Arc::default() } else { registry::named(&self.name) };
        Ok(Arc::new(QueueStore::new(Arc::new(MemoryStore::new(shared, env.clock())), env)))
    }
}

impl fmt::Display for MemoryUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "memory://{}", self.name)
    }
}
