//! The Redis store on a real server, with a separate database for each case.
//!
//! The server's clock cannot be changed, so the scripts read the time from a key instead. The
//! harness advances that key and shortens the ttl of every other key by the same amount. Real time
//! still passes while a case runs, so only the simulated server can test exact expiry boundaries.

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use leasehold::internal::redis::Dialect;
use leasehold::raw::queue::{BackendListener, QueueBackend};

use crate::contract::{ClientId, RecordingListener, StoreHarness};
use crate::server::{RedisConnection, RedisServer, RedisSetup, Reply, ServerKind};

const CLOCK_KEY: &str = "leasehold:test:clock";
/// A Lua expression that reads the test clock. Like `TIME`, it returns seconds and microseconds.
const CLOCK_EXPRESSION: &str = "(function() local u = tonumber(redis.call('GET', 'leasehold:test:clock')) \
                     return { tostring(math.floor(u / 1000000)), tostring(u % 1000000) } end)()";
/// Advances the test clock and shortens every ttl. A single script keeps real time from passing
/// between the two. `PEXPIRE` deletes a key whose new ttl is not positive.
const ADVANCE_SCRIPT: &str = "redis.call('INCRBY', KEYS[1], ARGV[1]) \
    for _, key in ipairs(redis.call('KEYS', '*')) do \
      local left = redis.call('PTTL', key) \
      if left >= 0 then redis.call('PEXPIRE', key, left - ARGV[2]) end \
    end";
/// 2026-01-01 in microseconds since the Unix epoch.
const START_WALL_US: i64 = 1_767_225_600_000_000;
const DATABASES: usize = 2000;
const ADMIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The minimal ACL rules that an application needs (see docs/stores/redis.md). The handshake, `HELLO` with
/// `AUTH` and `SETNAME`, needs no permission.
pub const MINIMAL_ACL: &str = "~* resetchannels &*leasehold:* -@all +select +ping +subscribe +publish +pubsub|numsub +scan +evalsha +eval +time +get +mget +set +del +pttl +pexpire \
+exists +hget +hmget +hset +hdel +hincrby +zadd +zrem +zcard +zrange +zrangebyscore +zcount +zscore +zremrangebyscore";

/// The authentication, transport and key layout that the clients use.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RedisVariant {
    /// The default user and key layout.
    Plain,
    /// A user with [`MINIMAL_ACL`].
    MinimalAcl,
    /// TLS with a password.
    Tls,
    /// The key layout of this dialect, with minimal permissions.
    Dialect(Dialect),
    /// Two key layouts, of which the second is this dialect's, with minimal permissions.
    Dual(Dialect),
}

/// Returns the ACL rules that `dialect` needs in addition to [`MINIMAL_ACL`].
#[must_use]
pub fn dialect_acl(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Plain | Dialect::Pottery | Dialect::RedisSemaphore => "",
        Dialect::PythonRedisLock => " +lpush",
        Dialect::Redisson => " &redisson_lock__channel:* +hlen +hkeys",
    }
}

impl RedisVariant {
    /// Returns the query string that selects the key layout.
    fn query(self) -> String {
        match self {
            Self::Plain | Self::MinimalAcl | Self::Tls => String::new(),
            Self::Dialect(dialect) => format!("?dialect={dialect}"),
            Self::Dual(second) => format!("?prefix={DUAL_PREFIX}&dual={second}"),
        }
    }

    /// Returns the index of the layout that `key` belongs to, or `None` for a python-redis-lock
    /// signal key, which expires by itself.
    fn layout_index(self, key: &[u8]) -> Option<usize> {
        match self {
            Self::Dialect(Dialect::PythonRedisLock) | Self::Dual(Dialect::PythonRedisLock)
                if key.starts_with(b"lock-signal:") =>
            {
                None
            }
            Self::Dual(_) => Some(usize::from(!key.starts_with(DUAL_PREFIX.as_bytes()))),
            _ => Some(0),
        }
    }
}

/// The key prefix of the first layout in dual mode.
const DUAL_PREFIX: &str = "new:";

/// Two clients of one database of a server.
pub struct RedisHarness {
    variant: RedisVariant,
    server: &'static RedisServer,
    url: String,
    database: usize,
    clients: [Client; 2],
    admin: Mutex<RedisConnection>,
}

struct Client {
    store: Option<Arc<dyn QueueBackend>>,
    listener: Arc<RecordingListener>,
}

type Servers = Mutex<HashMap<(&'static str, RedisVariant), Result<&'static RedisServer, String>>>;

/// Returns the server for this configuration. All cases share it, and it exits with the test
/// process.
fn server(kind: ServerKind, variant: RedisVariant) -> Result<&'static RedisServer, String> {
    static SERVERS: OnceLock<Servers> = OnceLock::new();
    let servers = SERVERS.get_or_init(Mutex::default);
    let mut servers = servers.lock().unwrap_or_else(PoisonError::into_inner);
    let start = || {
        let setup = RedisSetup::new(kind).line(&format!("databases {DATABASES}"));
        let setup = match variant {
            RedisVariant::Plain => setup,
            RedisVariant::MinimalAcl => setup.user("locks", "canary", MINIMAL_ACL),
            RedisVariant::Tls => setup.tls().password("canary"),
            RedisVariant::Dialect(dialect) | RedisVariant::Dual(dialect) => {
                setup.user("locks", "canary", &format!("{MINIMAL_ACL}{}", dialect_acl(dialect)))
            }
        };
        RedisServer::start(&setup).map(|server| &*Box::leak(Box::new(server)))
    };
    servers.entry((kind.name(), variant)).or_insert_with(start).clone()
}

impl RedisHarness {
    /// Connects two clients to an empty database.
    ///
    /// # Errors
    /// Fails if the server is not installed or cannot be started.
    pub fn new(kind: ServerKind, variant: RedisVariant) -> Result<Self, String> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let server = server(kind, variant)?;
        let database = NEXT.fetch_add(1, Ordering::Relaxed) % DATABASES;
        let url = match variant {
            RedisVariant::Plain => format!("{}/{database}", server.url()),
            RedisVariant::MinimalAcl => format!("{}/{database}", server.user_url("locks")),
            RedisVariant::Dialect(_) | RedisVariant::Dual(_) => {
                format!("{}/{database}{}", server.user_url("locks"), variant.query())
            }
            RedisVariant::Tls => {
                format!("{}/{database}?ca={}", server.tls_url(), server.ca_path().display())
            }
        };
        let mut admin = server.connect(ADMIN_TIMEOUT).map_err(|error| error.to_string())?;
        let mut send = |command: &[&str]| {
            let reply = admin.query(command).map_err(|error| error.to_string())?;
            if reply.is_error() { Err(format!("{command:?}: {reply:?}")) } else { Ok(reply) }
        };
        send(&["SELECT", &database.to_string()])?;
        send(&["FLUSHDB"])?;
        send(&["SET", CLOCK_KEY, &START_WALL_US.to_string()])?;
        let clients = open(&url);
        Ok(Self { variant, server, url, database, clients, admin: Mutex::new(admin) })
    }

    /// Returns the server.
    #[must_use]
    pub fn server(&self) -> &'static RedisServer {
        self.server
    }

    /// Returns the database index.
    #[must_use]
    pub fn database(&self) -> usize {
        self.database
    }

    fn command(&self, command: &[&[u8]]) -> Reply {
        let mut admin = self.admin.lock().unwrap_or_else(PoisonError::into_inner);
        let reply = admin.query(command).expect("the server responds");
        assert!(!reply.is_error(), "{reply:?}");
        reply
    }

    fn keys(&self) -> Vec<Vec<u8>> {
        let bytes = |reply: &Reply| match reply {
            Reply::Bulk(bytes) => bytes.clone(),
            other => panic!("not a key: {other:?}"),
        };
        self.command(&[b"KEYS", b"*"]).list().iter().map(bytes).collect()
    }
}

fn open(url: &str) -> [Client; 2] {
    [(); 2].map(|()| {
        let store = crate::backend::redis_at(url, |config| config.clock = Some(CLOCK_EXPRESSION));
        let listener = Arc::<RecordingListener>::default();
        let subscriber: Arc<dyn BackendListener> = Arc::clone(&listener) as _;
        store.subscribe(Arc::downgrade(&subscriber));
        Client { store: Some(store), listener }
    })
}

impl StoreHarness for RedisHarness {
    fn store(&self, id: ClientId) -> &dyn QueueBackend {
        self.clients[id as usize].store.as_deref().expect("the client has not crashed")
    }

    fn listener(&self, id: ClientId) -> &RecordingListener {
        &self.clients[id as usize].listener
    }

    fn drive(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        leasehold::block_on(future);
    }

    fn advance(&self, duration: Duration) {
        let (micros, millis) = (duration.as_micros().to_string(), duration.as_millis().to_string());
        let args: [&[u8]; 6] = [
            b"EVAL",
            ADVANCE_SCRIPT.as_bytes(),
            b"1",
            CLOCK_KEY.as_bytes(),
            micros.as_bytes(),
            millis.as_bytes(),
        ];
        self.command(&args);
    }

    fn tick(&self) -> Duration {
        // Allows for the real time that a case takes on a loaded machine.
        Duration::from_millis(500)
    }

    #[allow(
        clippy::disallowed_methods,
        reason = "the server does not report disconnects, so this polls"
    )]
    fn crash(&mut self, id: ClientId) {
        let clients = |harness: &Self| {
            let list = harness.command(&[b"CLIENT", b"LIST"]).text();
            let database = format!(" db={} ", harness.database);
            list.lines().filter(|line| line.contains(&database)).count()
        };
        let before = clients(self);
        self.clients[id as usize].store = None;
        while clients(self) >= before {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn reopen(&mut self) -> bool {
        for client in &mut self.clients {
            client.store = None;
        }
        self.clients = open(&self.url);
        true
    }

    fn record_count(&self) -> Option<usize> {
        let mut locks = [0, 0];
        let mut other_records = |key: &Vec<u8>| match key {
            key if let Some(kind) = internal_key_kind(key) => match kind.as_str() {
                "queue" | "tombstones" | "watchers" => self.command(&[b"ZCARD", key]).integer(),
                // Holders are counted by their lock keys. A slot keeps its last token.
                "holders" | "state" | "kv" | "waits" | "token" => 0,
                _ => panic!("unknown key {key:?}"),
            },
            key if key == CLOCK_KEY.as_bytes() => 0,
            key => {
                if let Some(layout) = self.variant.layout_index(key) {
                    locks[layout] += 1;
                }
                0
            }
        };
        let other_records: i64 = self.keys().iter().map(&mut other_records).sum();
        if matches!(self.variant, RedisVariant::Dual(_)) {
            assert_eq!(locks[0], locks[1], "a lock exists in only one of the two layouts");
        }
        Some(locks[0] + usize::try_from(other_records).expect("a count"))
    }
}

/// Returns the kind of one of leasehold's internal keys, such as `queue`.
pub(super) fn internal_key_kind(key: &[u8]) -> Option<String> {
    let key = String::from_utf8_lossy(key);
    let (_, rest) = key.split_once("leasehold:{")?.1.split_once("}:")?;
    rest.split(':').next()?.rsplit('.').next().map(str::to_owned)
}
