//! The key-value API on Redis.
//!
//! A write is never sent twice, because the second copy would mistake the first for another client's
//! write. After a lost reply, the caller reads the entry and recognises its own value.

use std::time::Duration;

use leasehold_engine::raw::{KvEntry, KvStore, WatchResponse};
use leasehold_engine::{BoxFuture, Name, Result};
use redis::Value;

use super::ConnectionRole;
use super::codec::{decode, duration, int, list, millis};
use super::scripts::{Invocation, Script};
use super::store::RedisStore;

/// How many entries one pipeline of a listing reads.
const LIST_PAGE: usize = 100;

/// Decodes the reply of a script of `kv.lua` into its flag and the entry.
fn decode_entry(reply: Value) -> Result<(bool, Option<KvEntry>)> {
    decode("a key-value operation", reply, |reply| {
        let [flag, version, ttl, Value::BulkString(value)] = list(reply)? else { return None };
        let entry =
            KvEntry { value: value.clone(), version: int(version)?, remaining_ttl: duration(ttl) };
        Some((*flag == Value::Int(1), (entry.version > 0).then_some(entry)))
    })
}

impl RedisStore {
    async fn call_kv(&self, script: &Script, call: Invocation) -> Result<(bool, Option<KvEntry>)> {
        decode_entry(script.call(&*self.transport, call).await?)
    }

    /// Returns the call of `kv_watch.lua` that only reads.
    fn read_invocation(&self, name: &Name) -> Invocation {
        self.kv_invocation(name).arg(("", "", 0))
    }

    fn kv_invocation(&self, name: &Name) -> Invocation {
        Invocation::new(self.keys.kv_keys(name))
    }
}

impl KvStore for RedisStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        let call = self.read_invocation(name);
        Box::pin(async move { Ok(self.call_kv(&self.scripts.kv_watch, call).await?.1) })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        Box::pin(async move {
            self.negotiate(Some("listing key-value entries")).await?;
            let names = Vec::from_iter(self.scan_names(&self.keys.kv_pattern(prefix)).await?);
            let script = &self.scripts.kv_watch;
            let mut entries = Vec::new();
            for names in names.chunks(LIST_PAGE) {
                let calls: Vec<_> = names.iter().map(|name| self.read_invocation(name)).collect();
                let replies =
                    script.call_each(&*self.transport, ConnectionRole::Requests, &calls).await?;
                for (name, reply) in names.iter().zip(replies.values) {
                    entries.extend(decode_entry(reply)?.1.map(|entry| (name.clone(), entry)));
                }
            }
            Ok(entries)
        })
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
