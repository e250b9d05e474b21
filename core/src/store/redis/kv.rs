//! The key-value API on Redis.
//!
//! A write is never sent twice, because the second copy would mistake the first for another client's
//! write. After a lost reply, the caller reads the entry and recognises its own value.

use std::time::Duration;

use redis::Value;

use super::codec::{decode, duration, int, list, millis};
use super::scripts::{Invocation, Script};
use super::store::RedisStore;
use crate::store::{KvEntry, KvStore, WatchResponse};
use crate::sys::BoxFuture;
use crate::{Name, Result};

impl RedisStore {
    /// Calls a script of `kv.lua`, and returns its flag and the entry.
    async fn call_kv(&self, script: &Script, call: Invocation) -> Result<(bool, Option<KvEntry>)> {
        decode("a key-value operation", script.call(&*self.transport, call).await?, |reply| {
            let [flag, version, ttl, Value::BulkString(value)] = list(reply)? else { return None };
            let entry = KvEntry {
                value: value.clone(),
                version: int(version)?,
                remaining_ttl: duration(ttl),
            };
            Some((*flag == Value::Int(1), (entry.version > 0).then_some(entry)))
        })
    }

    fn kv_invocation(&self, name: &Name) -> Invocation {
        Invocation::new(self.keys.kv_keys(name))
    }
}

impl KvStore for RedisStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        let call = self.kv_invocation(name).arg(("", "", 0));
        Box::pin(async move { Ok(self.call_kv(&self.scripts.kv_watch, call).await?.1) })
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        Box::pin(async move {
            KvEntry::validate(name, value)?;
            let deletes = ttl == Some(Duration::ZERO);
            let ttl_arg = ttl.map(|ttl| millis(ttl).to_string()).unwrap_or_default();
            let stored = if deletes { &[] } else { value };
            let call = self.kv_invocation(name).arg((name.as_str(), version, ttl_arg)).arg(stored);
            Ok(match self.call_kv(&self.scripts.kv_cas, call).await? {
                (true, _) if deletes => (true, None),
                (true, entry) => (true, entry.map(|it| KvEntry { value: value.to_vec(), ..it })),
                conflict => conflict,
            })
        })
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        let call = self.kv_invocation(name).arg((version, self.channel(), millis(duration)));
        Box::pin(async move {
            Ok(match self.call_kv(&self.scripts.kv_watch, call).await? {
                (true, entry) => WatchResponse::Changed(entry),
                (false, entry) => WatchResponse::Unchanged {
                    remaining_ttl: entry.and_then(|it| it.remaining_ttl),
                },
            })
        })
    }
}
