//! Reads passwords, certificates and other settings without blocking the runtime.
//!
//! A file on a network or FUSE mount can hang. On the watchdog's thread, that would stop every renewal of
//! the process, and the report of each loss. `tokio::fs` needs a runtime on the polling thread, and retries
//! would fill the pool that it shares with DNS lookups.

use std::io;
use std::path::Path;

/// Returns the content of a file. The caller sets the timeout.
pub async fn read_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    access_file(path, |path| std::fs::read(path)).await
}

/// Like [`read_file`], for UTF-8.
pub async fn read_text_file(path: impl AsRef<Path>) -> io::Result<String> {
    access_file(path, |path| std::fs::read_to_string(path)).await
}

/// Calls `access` on a thread of its own.
#[cfg(feature = "native")]
pub async fn access_file<T: Send + 'static>(
    path: impl AsRef<Path>,
    access: fn(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let path = path.as_ref().to_owned();
    let permit = threads::permits_for(&path).acquire_owned().await;
    let (sender, result) = tokio::sync::oneshot::channel();
    crate::sys::thread("leasehold-file", move || {
        let _ = sender.send(access(&path));
        drop(permit);
    })?;
    result.await.map_err(io::Error::other)?
}

/// Calls `access` at once, because the host has no threads.
#[cfg(not(feature = "native"))]
pub async fn access_file<T>(
    path: impl AsRef<Path>,
    access: fn(&Path) -> io::Result<T>,
) -> io::Result<T> {
    access(path.as_ref())
}

#[cfg(feature = "native")]
mod threads {
    use std::collections::HashMap;
    use std::convert::Infallible;
    use std::path::{Path, PathBuf};
    use std::sync::{Arc, Mutex};

    use tokio::sync::Semaphore;

    use crate::sys::{ForkSafeOnce, lock};

    /// A read cannot be cancelled, so each retry would otherwise leave another thread behind.
    const MAX_PER_FILE: usize = 4;

    pub(super) fn permits_for(path: &Path) -> Arc<Semaphore> {
        static FILES: ForkSafeOnce<Mutex<HashMap<PathBuf, Arc<Semaphore>>>> = ForkSafeOnce::new();
        let Ok(files) = FILES.get_or_try_init(|| Ok::<_, Infallible>(Mutex::default()));
        let mut files = lock(&files);
        files.retain(|_, permits| Arc::strong_count(permits) > 1);
        let new = || Arc::new(Semaphore::new(MAX_PER_FILE));
        Arc::clone(files.entry(path.to_owned()).or_insert_with(new))
    }
}
