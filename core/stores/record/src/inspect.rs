//! Snapshots of locks, and listings.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_engine::raw::{InspectQuery, Listing, Page};
use leasehold_engine::{LockInfo, Name, Result};

use crate::clock::StoreClock;
use crate::commit::{Draft, Records, Snapshot};
use crate::cursor::Cursor;
use crate::operation::describe_foreign;
use crate::{Key, Kind, ListQuery, Stored, table};

/// The most records that a listing reads at a time.
const READ_BATCH: usize = 16;

impl Records {
    pub(crate) async fn inspect(
        &self,
        listing: &Listing,
        query: &InspectQuery,
    ) -> Result<Vec<LockInfo>> {
        let read = async |name: Name| describe(&name, &self.view(&Key::lock(&name)).await?);
        match query {
            InspectQuery::Name(name) => Ok(vec![read(name.clone()).await?]),
            InspectQuery::Prefix { prefix, after, limit } => {
                let page = Page { prefix, after: after.as_ref(), limit: *limit as usize };
                let in_use = |name: &Name, draft: &Draft| {
                    Ok(describe(name, draft)?.is_in_use().then_some(()))
                };
                let scan = async {
                    Ok(self.scan(Kind::Lock, prefix, in_use).await?.into_keys().collect())
                };
                let read_all = move |names: Vec<Name>| try_join_all(names.into_iter().map(read));
                listing.page(&self.env, page, scan, (READ_BATCH, read_all)).await
            }
        }
    }

    /// Returns what `select` finds in the records whose names start with `prefix`.
    pub(crate) async fn scan<T>(
        &self,
        kind: Kind,
        prefix: &str,
        select: impl Fn(&Name, &Draft) -> Result<Option<T>>,
    ) -> Result<BTreeMap<Name, T>> {
        let query = ListQuery { kind, prefix, min_age: Duration::ZERO };
        let mut found = BTreeMap::new();
        let mut cursor = Cursor::default();
        loop {
            let page = self.backend.list(&query, cursor.position()).await?;
            self.record_progress();
            let clock = StoreClock::of(&page, self.settings.clock_skew);
            for Stored { record, version } in page.value.records {
                if !record.name().starts_with(prefix) {
                    continue;
                }
                let name = Name::new(record.name())?;
                let snapshot = Snapshot { record, version: Some(version), clock };
                let draft = Draft::for_view(snapshot);
                found.extend(select(&name, &draft)?.map(|value| (name, value)));
            }
            let Some(next) = page.value.next else { return Ok(found) };
            cursor.advance(next)?;
        }
    }
}

fn describe(name: &Name, draft: &Draft) -> Result<LockInfo> {
    if let Some(holder) = &draft.record.foreign {
        return Ok(LockInfo::new(name, (vec![describe_foreign(holder)], 1), (Vec::new(), 0)));
    }
    Ok(table::load(&draft.record, name, draft.at.now)?.snapshot(name, draft.at.now))
}
