//! Deletes the records that have not been used for a long time.
//!
//! Only new records make a store grow, so creating one is what starts a sweep. A client that uses the
//! same locks again and again never lists the store.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env, log_failed_sweep};
use leasehold_engine::{Error, ErrorKind, Name, Result};

use crate::clock::from_micros;
use crate::cursor::Cursor;
use crate::{Key, Kind, ListQuery, RecordBackend, Stored, SweepSettings};

pub(crate) struct Sweeper {
    env: Env,
    backend: Arc<dyn RecordBackend>,
    settings: Option<SweepSettings>,
    /// The earliest start of the next sweep. It is `NEVER` during one, and if the store refuses them.
    next: Mutex<BootTime>,
}

impl Sweeper {
    pub(crate) fn new(
        env: &Env,
        backend: &Arc<dyn RecordBackend>,
        settings: Option<SweepSettings>,
    ) -> Arc<Self> {
        let backend = Arc::clone(backend);
        Arc::new(Self { env: env.clone(), backend, settings, next: Mutex::default() })
    }

    /// Starts a sweep in the background, if one is due.
    pub(crate) fn on_new_record(self: &Arc<Self>) {
        const UNIT: Duration = Duration::from_secs(1);
        let Some(settings) = self.settings else { return };
        let mut next = lock(&self.next);
        if self.env.now() < *next || self.env.random_up_to(UNIT * settings.one_in) > UNIT {
            return;
        }
        *next = BootTime::NEVER;
        drop(next);
        self.env.spawn(Box::pin(Arc::clone(self).run(settings)));
    }

    async fn run(self: Arc<Self>, settings: SweepSettings) {
        let sweep = async {
            if !self.backend.can_sweep().await? {
                return Ok(false);
            }
            self.sweep(Kind::Lock, settings.retention).await?;
            self.sweep(Kind::Entry, settings.retention).await?;
            Ok::<_, Error>(true)
        };
        match sweep.await {
            // `doctor` reports it.
            Ok(false) => {}
            // Most likely a missing permission, for which one warning is enough.
            Err(error) if error.kind() != ErrorKind::StoreUnavailable => {
                log_failed_sweep(&self.env, Err(error));
            }
            _ => *lock(&self.next) = self.env.now() + settings.interval,
        }
    }

    async fn sweep(&self, kind: Kind, retention: Duration) -> Result<()> {
        let query = ListQuery { kind, prefix: "", min_age: retention };
        let mut cursor = Cursor::default();
        loop {
            let page = self.backend.list(&query, cursor.position()).await?;
            let now = BootTime::default() + Duration::from_secs(page.date);
            for Stored { record, version } in &page.value.records {
                if record.deletable_at(retention).is_some_and(|time| from_micros(time) <= now) {
                    let key = Key { kind, name: Name::new(record.name())? };
                    self.backend.delete(&key, version).await?;
                }
            }
            // An error would stop all later sweeps, which a store with too many records needs most.
            if page.value.next.is_none_or(|next| cursor.advance(next).is_err()) {
                return Ok(());
            }
        }
    }
}
