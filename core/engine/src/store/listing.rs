//! Lists locks page by page, on stores that can find their names only with a full scan.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use super::LockInfo;
use crate::sys::{BootTime, Env, lock};
use crate::{Name, Result};

/// How long after a page the next one may continue its scan.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The names that a client's last listing has found but not yet returned, so that all its pages
/// together cost one scan.
#[derive(Default)]
pub struct Listing(Mutex<Option<Remainder>>);

struct Remainder {
    prefix: String,
    /// The `after` of the page that left it. Only a later page continues the scan.
    after: Option<Name>,
    names: BTreeSet<Name>,
    expires: BootTime,
}

/// The parameters of [`InspectQuery::Prefix`](super::InspectQuery::Prefix).
#[derive(Clone, Copy)]
pub struct Page<'a> {
    /// The start of the names to list.
    pub prefix: &'a str,
    /// The last name of the previous page.
    pub after: Option<&'a Name>,
    /// The most locks to return.
    pub limit: usize,
}

impl Listing {
    /// Returns a page. `scan` finds the names that may be in use, and `inspect` reads up to `batch`
    /// of them.
    pub async fn page<F: Future<Output = Result<Vec<LockInfo>>>>(
        &self,
        env: &Env,
        Page { prefix, after, limit }: Page<'_>,
        scan: impl Future<Output = Result<BTreeSet<Name>>>,
        (batch, inspect): (usize, impl Fn(Vec<Name>) -> F),
    ) -> Result<Vec<LockInfo>> {
        let continues = |it: &Remainder| {
            it.prefix == prefix && after > it.after.as_ref() && env.now() < it.expires
        };
        let remainder = lock(&self.0).take().filter(continues);
        let mut names = match remainder {
            Some(remainder) => remainder.names,
            None => scan.await?,
        };
        names.retain(|name| Some(name) > after);
        let mut unread = names.iter();
        let mut locks = Vec::new();
        while locks.len() < limit && unread.len() > 0 {
            let next = unread.by_ref().take(batch).cloned().collect();
            locks.extend(inspect(next).await?.into_iter().filter(LockInfo::is_in_use));
        }
        if locks.len() >= limit {
            let prefix = prefix.to_owned();
            let expires = env.now() + MAX_PAUSE;
            *lock(&self.0) = Some(Remainder { prefix, after: after.cloned(), names, expires });
        }
        locks.truncate(limit);
        Ok(locks)
    }
}
