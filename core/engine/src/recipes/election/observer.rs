//! Follows an election's record, and checks the lock whenever the leader's lease could have expired.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;

use super::{LeaderRecord, RECORD_TAG};
use crate::client::KvClient;
use crate::recipes::record;
use crate::recipes::refusal::RefusalRetry;
use crate::recipes::watch_stream::{self, StreamState, Watcher};
use crate::sys::BootTime;
use crate::{Client, ClientInfo, Error, LockMode, Name, Result};

/// The leader of an election, as an observer sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Leader {
    /// The fencing token of the leader's lease, greater than that of every earlier leader.
    pub fencing_token: u64,
    /// The value that the leader last proclaimed.
    pub value: Vec<u8>,
    /// The leader's process, and the time at which it started to campaign.
    pub client_info: Arc<ClientInfo>,
}

/// Reports changes of an election's leader. A clone continues from the same position.
///
/// It is also a [`Stream`] of the results of [`recv`](Self::recv), which ends after an error that
/// would only repeat, as when the client is closed.
#[derive(Clone)]
pub struct LeaderObserver {
    client: Client,
    name: Result<Name, String>,
    /// The highest fencing token seen so far.
    highest_token: u64,
    last_reported: Option<Option<Leader>>,
    /// The version of the record that was last read, and the time at which to read again even if it
    /// has not changed.
    watch: Option<(u64, BootTime)>,
    /// The earliest time at which the reported leader's record can expire.
    record_expiry: BootTime,
    stream: StreamState<Self>,
}

impl LeaderObserver {
    pub(super) fn new(client: Client, name: Result<Name, String>) -> Self {
        Self {
            client,
            name,
            highest_token: 0,
            last_reported: None,
            watch: None,
            record_expiry: BootTime::default(),
            stream: StreamState::Idle,
        }
    }

    /// Returns the leader, or `None` if there is no leader. The first call returns the current
    /// state. Later calls wait until the leader or its value changes.
    ///
    /// Of several rapid changes, only the last may be reported. The reported fencing tokens never
    /// decrease. A resignation or a new leader is reported immediately. A crash or a force release
    /// is reported when the lease would have expired, or when the next leader is elected.
    ///
    /// This method is cancel safe: if the future is dropped, the next call misses nothing.
    ///
    /// # Errors
    /// * [`InvalidInput`](crate::ErrorKind::InvalidInput) if the name is invalid or another recipe uses
    ///   it.
    /// * [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support.
    /// * [`StateLost`](crate::ErrorKind::StateLost) if the store lost the current leader's lock and value,
    ///   so that the leader may still be acting.
    /// * [`StoreUnavailable`](crate::ErrorKind::StoreUnavailable) after an outage of 15 s.
    ///
    /// The observer can be used again after either of the last two.
    pub async fn recv(&mut self) -> Result<Option<Leader>> {
        self.stream = StreamState::Idle;
        let name = self.name.clone().map_err(Error::invalid_input)?;
        let kv_client = self.client.kv_client()?;
        let mut refusals =
            RefusalRetry::for_observer(&kv_client, &name, self.last_reported.is_some());
        loop {
            match self.next_change(&kv_client, &name).await {
                Err(error) => refusals.backoff(error).await?,
                change => return change,
            }
        }
    }

    async fn next_change(&mut self, kv_client: &KvClient, name: &Name) -> Result<Option<Leader>> {
        loop {
            if let Some((version, until)) = self.watch {
                kv_client.changed(name, version, until).await?;
            }
            let found = self.read_leader(kv_client, name).await?;
            if self.last_reported.as_ref() != Some(&found) {
                self.last_reported = Some(found.clone());
                return Ok(found);
            }
        }
    }

    async fn read_leader(&mut self, kv_client: &KvClient, name: &Name) -> Result<Option<Leader>> {
        // Read the record first. If the holder is newer than the record, it is not reported yet.
        let read_at = kv_client.runtime.env.now();
        let entry = kv_client.get(name).await?;
        let record = record::read::<LeaderRecord>(RECORD_TAG, name, entry.as_ref())?;
        let sent = kv_client.runtime.env.now();
        let view = kv_client.inspect(name).await?;
        let holder = view.holder.filter(|holder| holder.mode == LockMode::Exclusive);
        let tokens = [
            record.as_ref().map(|(record, _)| record.fencing_token),
            holder.as_ref().and_then(|holder| holder.fencing_token),
        ];
        self.highest_token = tokens.into_iter().flatten().fold(self.highest_token, u64::max);
        let until = holder.as_ref().map_or(BootTime::NEVER, |holder| {
            // Read again just after the lease expires. Counting from the response avoids being
            // early.
            kv_client.runtime.env.now().max(sent) + holder.store_ttl + Duration::from_millis(1)
        });
        self.watch = Some((entry.as_ref().map_or(0, |entry| entry.version), until));
        let expiry = entry.and_then(|entry| entry.remaining_ttl).map(|left| read_at + left);
        let expected_until = std::mem::replace(&mut self.record_expiry, expiry.unwrap_or_default());
        if let (None, Some(Some(leader))) = (&record, &self.last_reported) {
            if holder
                .as_ref()
                .is_some_and(|holder| holder.fencing_token == Some(leader.fencing_token))
            {
                // The lock decides who leads, and the leader restores its record.
                self.record_expiry = expected_until;
                return Ok(Some(leader.clone()));
            }
            if sent < expected_until {
                (self.last_reported, self.watch) = (None, None);
                return Err(record::vanished(RECORD_TAG, name));
            }
        }
        Ok(match (record, holder) {
            (Some((LeaderRecord { fencing_token, over: false }, value)), Some(holder))
                if holder.fencing_token == Some(fencing_token)
                    && fencing_token == self.highest_token =>
            {
                Some(Leader { fencing_token, value, client_info: holder.client_info })
            }
            _ => None,
        })
    }
}

impl Watcher for LeaderObserver {
    type Item = Option<Leader>;

    fn client(&self) -> &Client {
        &self.client
    }

    fn stream_state(&mut self) -> &mut StreamState<Self> {
        &mut self.stream
    }

    fn next_item(&mut self) -> impl Future<Output = Result<Self::Item>> + Send {
        self.recv()
    }
}

impl Stream for LeaderObserver {
    type Item = Result<Option<Leader>>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        watch_stream::poll_next(self.get_mut(), context)
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderObserver").field("name", &self.name).finish_non_exhaustive()
    }
}
