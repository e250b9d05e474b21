//! Finds the primary through Sentinels, and follows its failovers.
//!
//! This extends the client guidelines in the Redis documentation ("Sentinel client spec"), which
//! trust the first Sentinel that responds. That one may be partitioned together with the old primary,
//! so all are queried, and the highest configuration epoch wins.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use redis::{Value, cmd};
use tokio_util::sync::CancellationToken;

use super::codec::{decode, list, text};
use super::discovery::{Discovery, REFRESH_TIMEOUT, Refresh};
use super::url::format_address;
use super::{
    Address, ByteStream, ConnectionRole, Connector, Protocol, RedisConfig, RedisUrl, Seeds,
    SentinelService, ServerMode, Standalone, Subscriber, TcpConnector, Transport,
};
use crate::runtime::timeout_at;
use crate::sys::{BoxFuture, Env, lock};
use crate::{Error, ErrorKind, Result};

/// How long to wait for a majority of the Sentinels once one has responded.
const MAJORITY_TIMEOUT: Duration = Duration::from_millis(500);

/// Connects to the current primary of a service.
pub(super) struct SentinelConnector(Arc<Service>);

struct Service {
    env: Env,
    url: RedisUrl,
    name: String,
    sentinels: Vec<Standalone>,
    discovery: Arc<Discovery>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    primary: Option<(Primary, Arc<TcpConnector>)>,
    /// Cancelled when that primary is replaced.
    replaced: CancellationToken,
}

/// One Sentinel's view of the service.
struct Primary {
    epoch: u64,
    address: Address,
}

impl SentinelConnector {
    pub(super) fn new(url: &RedisUrl, seeds: &Seeds, service: &SentinelService, env: &Env) -> Self {
        let discovery = Discovery::new(env);
        let sentinel = |address| {
            let url = url.server(address);
            let config = RedisConfig {
                username: service.username.clone(),
                password: service.password.clone(),
                mode: ServerMode::Sentinel,
                protocol: Some(Protocol::Resp3),
                redacted_url: url.to_string(),
                ..RedisConfig::default()
            };
            let sentinel = Standalone::new(Arc::new(TcpConnector::new(url)), env, &config);
            sentinel.subscribe("+switch-master", Arc::clone(&discovery) as _);
            sentinel
        };
        Self(Arc::new(Service {
            env: env.clone(),
            url: url.clone(),
            name: service.name.clone(),
            sentinels: seeds.addresses.iter().map(sentinel).collect(),
            discovery,
            state: Mutex::default(),
        }))
    }
}

impl Connector for SentinelConnector {
    fn connect(&self, role: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            loop {
                let primary = lock(&self.0.state).primary.as_ref().map(|(_, it)| Arc::clone(it));
                match primary {
                    Some(connector) => {
                        // The previous connection may have been lost in a failover.
                        self.0.discovery.request_refresh();
                        return connector.connect(role).await;
                    }
                    None => self.0.discovery.refresh(&self.0).await?,
                }
            }
        })
    }

    fn replaced(&self) -> CancellationToken {
        lock(&self.0.state).replaced.clone()
    }

    fn close(&self) {
        self.0.discovery.stop();
        self.0.sentinels.iter().for_each(Standalone::close);
    }
}

impl Refresh for Service {
    fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut queries: FuturesUnordered<_> =
                self.sentinels.iter().map(|sentinel| self.query(sentinel)).collect();
            let (mut views, mut error) = (Vec::new(), Error::no_response());
            let mut deadline = self.env.now() + REFRESH_TIMEOUT;
            let majority = self.sentinels.len() / 2 + 1;
            while views.len() < majority
                && let Some(Some(result)) = timeout_at(&self.env, deadline, queries.next()).await
            {
                match result {
                    Ok(view) => {
                        views.push(view);
                        deadline = deadline.min(self.env.now() + MAJORITY_TIMEOUT);
                    }
                    // A configuration error says more than an unreachable Sentinel.
                    Err(cause) if error.kind() == ErrorKind::StoreUnavailable => error = cause,
                    Err(_) => {}
                }
            }
            let has_majority = views.len() == majority;
            let newest = views.into_iter().max_by_key(|view| view.epoch).ok_or_else(|| {
                let message = format!("no Sentinel named the primary of {:?}: {error}", self.name);
                Error::new(error.kind(), message).with_source(error)
            })?;
            self.adopt(newest, has_majority);
            Ok(())
        })
    }
}

impl Service {
    async fn query(&self, sentinel: &Standalone) -> Result<Primary> {
        // During a failover, the first reply still has the old address.
        let commands = ["MASTER", "GET-MASTER-ADDR-BY-NAME"]
            .map(|subcommand| cmd("SENTINEL").arg(subcommand).arg(&self.name).take());
        let mut replies = sentinel.send(ConnectionRole::Requests, commands.into()).await?;
        let (address, details) = (replies.pop(), replies.pop());
        let epoch = decode("SENTINEL MASTER", details.unwrap_or_default(), |details: &Value| {
            let (_, epoch) =
                details.as_map_iter()?.find(|(name, _)| text(name) == Some("config-epoch"))?;
            text(epoch)?.parse().ok()
        })?;
        decode("SENTINEL GET-MASTER-ADDR-BY-NAME", address.unwrap_or_default(), |address| {
            let [host, port] = list(address)? else { return None };
            Some(Primary { epoch, address: (text(host)?.to_owned(), text(port)?.parse().ok()?) })
        })
    }

    /// Switches to `primary` if it is newer. Only a majority can go back to an earlier epoch, as
    /// happens when the Sentinels are set up again.
    fn adopt(&self, primary: Primary, has_majority: bool) {
        let mut state = lock(&self.state);
        match &mut state.primary {
            Some((current, _)) if primary.epoch <= current.epoch && !has_majority => return,
            Some((current, _)) if primary.address == current.address => return *current = primary,
            Some(_) => {
                std::mem::take(&mut state.replaced).cancel();
                let (service, address) = (self.name.clone(), format_address(&primary.address));
                self.env.log(move || tracing::warn!(service, address, "the primary has changed"));
            }
            None => {}
        }
        let connector = TcpConnector::new(self.url.server(&primary.address));
        state.primary = Some((primary, Arc::new(connector)));
    }
}

/// A Sentinel announces each failover, of any service.
impl Subscriber for Discovery {
    fn on_message(&self, _: &[u8]) {
        self.request_refresh();
    }

    fn on_disconnect(&self) {
        self.request_refresh();
    }
}
