//! The server's cells, each step one script. The trap is a write that is sent twice where its answer
//! was lost: the second would find its own version and call it another's. So it never is; who writes
//! looks again and knows its own value.

use std::time::Duration;

use super::resp::Value;
use super::script::Call;
use super::store::RedisStore;
use super::words::{millis, odd, span};
use crate::store::{KvEntry, KvStore, WatchResponse};
use crate::sys::BoxFuture;
use crate::{Name, Result};

impl RedisStore {
    fn about_cell(&self, name: &Name) -> Call {
        Call::new(2, |keys| self.places.write_cell(keys, name))
    }

    /// The answer of lua/cell_watch.lua.
    async fn look(&self, call: &Call) -> Result<(bool, Option<KvEntry>)> {
        let value = self.call(&self.requests, &self.scripts.cell_watch, call, &mut true).await?;
        seen(&value).ok_or_else(|| odd("the look at a cell", &value))
    }
}

impl KvStore for RedisStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        let call = self.about_cell(name);
        Box::pin(async move { Ok(self.look(&call).await?.1) })
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        keep: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        Box::pin(async move {
            KvEntry::check(name, value)?;
            let mut call = self.about_cell(name);
            call.number(version);
            match keep {
                Some(keep) => call.number(millis(keep)),
                None => call.text(b""),
            };
            // What is not kept need not travel.
            let value = if keep == Some(Duration::ZERO) { b"" } else { value };
            call.text(value);
            let answer =
                self.call(&self.requests, &self.scripts.cell_set, &call, &mut false).await?;
            let found = match answer.list() {
                Some([Value::Int(1), version]) => (|| {
                    let version = u64::try_from(version.int()?).ok()?;
                    let cell = KvEntry { value: value.to_vec(), version, remaining_ttl: keep };
                    Some((true, (keep != Some(Duration::ZERO)).then_some(cell)))
                })(),
                _ => seen(&answer),
            };
            found.ok_or_else(|| odd("the write of a cell", &answer))
        })
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        waiter_ttl: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        let mut call = self.about_cell(name);
        call.number(version).text(self.whole.as_bytes()).number(millis(waiter_ttl));
        Box::pin(async move {
            let (changed, cell) = self.look(&call).await?;
            if changed {
                return Ok(WatchResponse::Changed(cell));
            }
            self.requests.expect_push(waiter_ttl);
            Ok(WatchResponse::Unchanged { remaining_ttl: cell.and_then(|cell| cell.remaining_ttl) })
        })
    }
}

/// "first, version, left, value".
fn seen(value: &Value) -> Option<(bool, Option<KvEntry>)> {
    let [first, version, left, value] = value.list()? else { return None };
    let first = first.int()? == 1;
    let version = u64::try_from(version.int()?).ok()?;
    if version == 0 {
        return Some((first, None));
    }
    let (value, left) = (value.text()?.to_vec(), span(left.int()?));
    Some((first, Some(KvEntry { value, version, remaining_ttl: left })))
}
