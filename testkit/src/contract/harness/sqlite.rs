//! The SQLite store on a temporary database file, in virtual or real time.
//!
//! Two stores on one file are as independent as two processes: each has its own connection, file
//! lock and socket.

use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold::internal::SqliteStore;
use leasehold::raw::queue::{BackendListener, QueueBackend};

use leasehold::raw::Env;
use rusqlite::{Connection, OpenFlags};
use tempfile::TempDir;

use crate::VirtualRuntime;
use crate::contract::{ClientId, RecordingListener, StoreHarness};
use crate::suite::Need;

/// Two clients of one database file.
pub struct SqliteHarness {
    dir: TempDir,
    time: Time,
    clients: [Client; 2],
}

enum Time {
    Virtual(VirtualRuntime),
    Real(Env),
}

struct Client {
    store: Option<SqliteStore>,
    listener: Arc<RecordingListener>,
}

impl SqliteHarness {
    /// Creates an empty database in virtual time.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn new(seed: u64) -> Result<Self, String> {
        Self::with(Time::Virtual(VirtualRuntime::new(seed)))
    }

    /// Creates an empty database in real time, for cases that do not advance the clock.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn real() -> Result<Self, String> {
        let env = leasehold::raw::default_env().map_err(|error| format!("{error:?}"))?;
        Self::with(Time::Real(env))
    }

    fn with(time: Time) -> Result<Self, String> {
        let dir = match time {
            Time::Virtual(_) => crate::tempdir_in_memory("contract"),
            Time::Real(_) => crate::tempdir("contract"),
        };
        let dir = dir.map_err(|error| error.to_string())?;
        let clients = open(&dir.path().join("locks.db"), &time)?;
        Ok(Self { dir, time, clients })
    }

    fn client(&self, id: ClientId) -> &Client {
        &self.clients[id as usize]
    }
}

impl Time {
    fn env(&self) -> Env {
        match self {
            Self::Virtual(runtime) => runtime.env(),
            Self::Real(env) => env.clone(),
        }
    }
}

fn open(path: &Path, time: &Time) -> Result<[Client; 2], String> {
    let client = || {
        let store = SqliteStore::open(path, &time.env()).map_err(|error| format!("{error:?}"))?;
        // Creates the file. Without one the store polls instead of notifying.
        leasehold::block_on(store.ping()).map_err(|error| format!("{error:?}"))?;
        let listener = Arc::<RecordingListener>::default();
        let subscriber: Arc<dyn BackendListener> = Arc::clone(&listener) as _;
        store.subscribe(Arc::downgrade(&subscriber));
        Ok::<_, String>(Client { store: Some(store), listener })
    };
    Ok([client()?, client()?])
}

impl StoreHarness for SqliteHarness {
    fn store(&self, id: ClientId) -> &dyn QueueBackend {
        self.client(id).store.as_ref().expect("the client has not crashed")
    }

    fn listener(&self, id: ClientId) -> &RecordingListener {
        &self.client(id).listener
    }

    fn drive(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        match &self.time {
            Time::Virtual(runtime) => runtime.block_on(future),
            Time::Real(_) => leasehold::block_on(future),
        }
    }

    fn advance(&self, duration: Duration) {
        match &self.time {
            Time::Virtual(runtime) => runtime.advance(duration),
            Time::Real(_) => panic!("advancing the clock requires virtual time"),
        }
    }

    fn offers(&self) -> &[Need] {
        match &self.time {
            Time::Virtual(_) => &[Need::Clock, Need::WallClock, Need::StoredWatches],
            Time::Real(_) => &[Need::StoredWatches],
        }
    }

    fn step_wall(&self, seconds: i64) {
        if let Time::Virtual(runtime) = &self.time {
            runtime.step_wall(seconds);
        }
    }

    fn set_wall_us(&self, wall_us: u64) {
        if let Time::Virtual(runtime) = &self.time {
            runtime.set_wall_us(wall_us);
        }
    }

    fn crash(&mut self, id: ClientId) {
        self.clients[id as usize].store = None;
    }

    fn reopen(&mut self) -> bool {
        for client in &mut self.clients {
            client.store = None;
        }
        self.clients =
            open(&self.dir.path().join("locks.db"), &self.time).expect("the database reopens");
        true
    }

    fn record_count(&self) -> Option<usize> {
        let path = self.dir.path().join("locks.db");
        let read_only = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let file = Connection::open_with_flags(path, read_only).expect("the database opens");
        // Rows with an empty name hold the database's highest token and version, and are not
        // counted.
        let count =
            "SELECT (SELECT count(*) FROM lease WHERE name > x'') + (SELECT count(*) FROM waiter)
                          + (SELECT count(*) FROM tombstone) + (SELECT count(*) FROM watch)
                          + (SELECT count(*) FROM kv WHERE name > x'')";
        let rows: i64 = file.query_row(count, [], |row| row.get(0)).expect("the rows are counted");
        usize::try_from(rows).ok()
    }
}
