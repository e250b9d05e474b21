//! A Redis primary and replica that three Sentinels monitor.

use super::daemon::poll_until;
use super::{RedisServer, RedisSetup, ServerKind};

/// The servers of a Sentinel deployment. A failover starts only when a test requests one.
#[derive(Debug)]
pub struct RedisSentinels {
    /// The Sentinels, which require [`Self::PASSWORD`].
    pub sentinels: Vec<RedisServer>,
    /// The initial primary.
    pub primary: RedisServer,
    /// The initial replica.
    pub replica: RedisServer,
}

impl RedisSentinels {
    /// The name under which the primary is monitored.
    pub const SERVICE: &str = "main";
    /// The Sentinels' password. The other servers have none.
    pub const PASSWORD: &str = "watchful";

    /// Starts all servers.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn start(kind: ServerKind) -> Result<Self, String> {
        let (setup, service) = (RedisSetup::new(kind), Self::SERVICE);
        let primary = RedisServer::start(&setup)?;
        let replica = primary.start_replica(&setup)?;
        let setup = setup
            .sentinel()
            .password(Self::PASSWORD)
            .line(&format!("sentinel monitor {service} 127.0.0.1 {} 2", primary.port()))
            .line(&format!("sentinel down-after-milliseconds {service} 600000"));
        let sentinels = (0..3).map(|_| RedisServer::start(&setup)).collect::<Result<_, _>>()?;
        Ok(Self { sentinels, primary, replica })
    }

    /// Returns the URL with the Sentinels at `hosts`, a comma-separated list.
    #[must_use]
    pub fn url_with(&self, hosts: &str) -> String {
        format!("redis+sentinel://{hosts}/{}?sentinel_password={}", Self::SERVICE, Self::PASSWORD)
    }

    /// Returns the deployment's URL, which has a query string.
    #[must_use]
    pub fn url(&self) -> String {
        let hosts: Vec<_> = self.sentinels.iter().map(|it| it.address().to_string()).collect();
        self.url_with(&hosts.join(","))
    }

    /// Waits until each Sentinel knows the replica and the other Sentinels, which it learns from the
    /// primary.
    pub fn await_discovery(&self) {
        let knows = |sentinel: &RedisServer| {
            let count = |kind| sentinel.admin(&["SENTINEL", kind, Self::SERVICE]).list().len();
            count("REPLICAS") == 1 && count("SENTINELS") == 2
        };
        poll_until("the Sentinels know all servers", || self.sentinels.iter().all(knows));
    }

    /// Makes the last Sentinel promote the replica, and waits until it reports the new primary.
    pub fn fail_over(&self) {
        let sentinel = &self.sentinels[2];
        let request = |subcommand| sentinel.admin(&["SENTINEL", subcommand, Self::SERVICE]);
        poll_until("the failover starts", || !request("FAILOVER").is_error());
        let port = self.replica.port().to_string();
        poll_until("the replica is promoted", || {
            request("GET-MASTER-ADDR-BY-NAME").list()[1].text() == port
        });
    }
}
