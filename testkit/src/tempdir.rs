//! Temporary directories for tests. They are on a local file system, because the SQLite store
//! rejects network file systems.

use tempfile::TempDir;

/// The free space required to use `/dev/shm`. In a container, its default size is 64 MB, which two
/// test databases can fill.
const MIN_FREE_BYTES: u64 = 1 << 30;

/// Creates a temporary directory with `test` in its name.
///
/// # Errors
/// If the directory cannot be created.
pub fn tempdir(test: &str) -> std::io::Result<TempDir> {
    tempfile::Builder::new().prefix(&format!("leasehold-{test}-")).tempdir()
}

/// Creates a temporary directory in `/dev/shm` to avoid disk latency, or falls back to [`tempdir`].
/// Its files survive a killed process, so it suits every test but those of the disk itself.
///
/// # Errors
/// If the directory cannot be created.
pub fn tempdir_in_memory(test: &str) -> std::io::Result<TempDir> {
    let shm = "/dev/shm";
    if !rustix::fs::statvfs(shm).is_ok_and(|stat| stat.f_bavail * stat.f_frsize >= MIN_FREE_BYTES) {
        return tempdir(test);
    }
    let dir = tempfile::Builder::new().prefix(&format!("leasehold-{test}-")).tempdir_in(shm);
    dir.or_else(|_| tempdir(test))
}
