//! Checks the database's location, and manages the side file whose `flock` serialises writers.

use std::fs;
use std::io::ErrorKind as Io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, FlockOperation, OFlags, Stat, flock, fstat};
use rustix::io::Errno;

use crate::sys::fork::CloseOnForkFd;
use crate::{Error, ErrorKind, Result};

/// File systems that lack the locks and shared memory that SQLite's WAL needs, by their statfs(2)
/// magic number. On these, two hosts could hold the same lock. FUSE is included because its backing
/// store is unknown.
///
/// The numbers come from linux/magic.h and from stat.c in GNU coreutils. The Docker Desktop entry
/// is for directories shared from macOS, where a container's file locks are invisible to the host.
#[cfg(target_os = "linux")]
const NETWORK_FILE_SYSTEMS: [(u32, &str); 24] = [
    (0x6969, "NFS"),
    (0x517B, "SMB"),
    (0xFF53_4D42, "CIFS"),
    (0xFE53_4D42, "SMB2"),
    (0x0102_1997, "9P"),
    (0x00C3_6400, "Ceph"),
    (0x5346_414F, "AFS"),
    (0x7375_7245, "Coda"),
    (0x0BD0_0BD0, "Lustre"),
    (0x4750_4653, "GPFS"),
    (0x7461_636F, "OCFS2"),
    (0x6573_5546, "FUSE"),
    (0x1983_0326, "BeeGFS"),
    (0x0116_1970, "GFS2"),
    (0xAAD7_AAEA, "PanFS"),
    (0x6B41_4653, "AFS"),
    (0x786F_4256, "VirtualBox"),
    (0xBACB_ACBC, "VMware"),
    (0xBEEF_DEAD, "StorNext"),
    (0x6163_6673, "ACFS"),
    (0x6A65_6A63, "Docker Desktop"),
    (0x7C7C_6673, "Parallels"),
    (0x0131_11A8, "IBRIX"),
    (0x2003_0528, "OrangeFS"),
];

/// Returns the file system's name if `magic` identifies an unsupported one.
#[cfg(target_os = "linux")]
#[must_use]
pub(super) fn network_file_system(magic: u32) -> Option<&'static str> {
    NETWORK_FILE_SYSTEMS.iter().find(|(number, _)| *number == magic).map(|(_, name)| *name)
}

/// Returns a `StoreFailed` error with the message "the database `path` `problem`".
pub(super) fn db_error(path: &Path, problem: &str) -> Error {
    Error::new(ErrorKind::StoreFailed, format!("the database {} {problem}", path.display()))
}

/// Returns `path` with `suffix` appended to the file name.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Returns the file that SQLite opens for `path`. SQLite follows symlinks and keeps its WAL next to
/// the target. The side files must be there too, so that clients find them through any path.
pub(super) fn resolve_symlink(path: &Path) -> PathBuf {
    let Ok(target) = fs::read_link(path) else { return path.to_owned() };
    match fs::canonicalize(path) {
        // The target does not exist yet. A symlink loop gives a different error, so this
        // terminates.
        Err(cause) if cause.kind() == Io::NotFound => resolve_symlink(&path.with_file_name(target)),
        found => found.unwrap_or_else(|_| path.to_owned()),
    }
}

/// The device and inode numbers of a file.
pub(super) type FileId = (u64, u64);

pub(super) fn file_id(found: &fs::Metadata) -> FileId {
    (found.dev(), found.ino())
}

/// Returns the id of the file at `path`, if it exists.
pub(super) fn file_id_at(path: &Path) -> Option<FileId> {
    fs::metadata(path).ok().as_ref().map(file_id)
}

/// Creates the database's directory with mode 0700 if it is missing, and rejects a path that cannot
/// safely hold the database.
pub(super) fn prepare_path(path: &Path) -> Result<()> {
    let resolved = resolve_symlink(path);
    let dir = resolved.parent().unwrap_or_else(|| Path::new("/"));
    let failed = |cause: std::io::Error| {
        let problem = format!("cannot be opened: its directory {} is unusable", dir.display());
        db_error(path, &problem).with_source(cause)
    };
    match fs::DirBuilder::new().recursive(true).mode(0o700).create(dir) {
        Err(cause) if cause.kind() == Io::AlreadyExists && dir.is_dir() => {}
        result => result.map_err(failed)?,
    }
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => return Err(db_error(path, "is a directory")),
        Ok(found) if !found.is_file() => return Err(db_error(path, "is not a regular file")),
        Err(cause) if cause.kind() != Io::NotFound => {
            return Err(db_error(path, "cannot be accessed").with_source(cause));
        }
        _ => {}
    }
    reject_file_mount(path, &resolved)?;
    reject_network_fs(path, dir)
}

/// Rejects a database file that is bind-mounted without its directory, as into a container. Each
/// container would have its own WAL and side files, so all of them could hold the same lock.
#[cfg(target_os = "linux")]
fn reject_file_mount(path: &Path, resolved: &Path) -> Result<()> {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    // Kernels before 5.8 do not report this attribute, and those before 4.11 have no statx.
    let found = statx(CWD, resolved, AtFlags::empty(), StatxFlags::empty());
    if found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
        return Err(db_error(path, "is mounted as a single file: mount its directory instead"));
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "matches the Linux signature")]
fn reject_file_mount(_: &Path, _: &Path) -> Result<()> {
    Ok(())
}

#[cfg(target_os = "linux")]
pub(super) fn reject_network_fs(path: &Path, dir: &Path) -> Result<()> {
    let found = rustix::fs::statfs(dir)
        .map_err(|cause| db_error(path, "is on an unknown file system").with_source(cause))?;
    // The field's width and sign differ between architectures; all magic numbers fit in 32 bits.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "see above")]
    match network_file_system(found.f_type as u32) {
        Some(name) => Err(db_error(
            path,
            &format!(
                "is on a network file system ({name}), where two hosts could both hold a lock: \
                 use a local path or redis://host"
            ),
        )),
        None => Ok(()),
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn reject_network_fs(path: &Path, dir: &Path) -> Result<()> {
    let found = rustix::fs::statfs(dir)
        .map_err(|cause| db_error(path, "is on an unknown file system").with_source(cause))?;
    // MNT_LOCAL of sys/mount.h.
    if found.f_flags & 0x1000 == 0 {
        return Err(db_error(
            path,
            "is on a network file system, where two hosts could both hold a lock: \
                 use a local path or redis://host",
        ));
    }
    Ok(())
}

/// Opens or creates a side file next to the database at `path`.
///
/// The caller must block forks. A child that was forked before the descriptor is registered for
/// closing would keep its copy.
pub(super) fn open_side_file(path: &Path, suffix: &str) -> Result<CloseOnForkFd> {
    let side_path = with_suffix(&resolve_symlink(path), suffix);
    let file = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        // A planted symlink must not make root create or chown a file elsewhere.
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
        .open(&side_path)
        .map_err(|cause| {
            let problem =
                format!("cannot be opened: its side file {} is unusable", side_path.display());
            db_error(path, &problem).with_source(cause)
        })?;
    let file = CloseOnForkFd::new(OwnedFd::from(file));
    chown_like_database(path, file.file());
    Ok(file)
}

/// Changes the owner of `file` to that of the database, so that a file or directory that root
/// created does not lock the owner out. For other users, this fails harmlessly.
pub(super) fn chown_like_database(path: &Path, file: impl AsFd) {
    // Skip hard links, which could refer to a file anywhere on the file system.
    let is_safe =
        |found: Stat| FileType::from_raw_mode(found.st_mode).is_dir() || found.st_nlink == 1;
    if let Ok(database) = fs::metadata(path)
        && fstat(&file).is_ok_and(is_safe)
    {
        let _ = fchown(file, Some(database.uid()), Some(database.gid()));
    }
}

/// The side file whose exclusive `flock` is held during each transaction.
pub(super) struct WriterLock(CloseOnForkFd);

impl WriterLock {
    /// Opens or creates the lock file of the database at `path`. The caller must block forks.
    pub(super) fn open(path: &Path) -> Result<Self> {
        open_side_file(path, "-flock").map(Self)
    }

    /// Acquires the lock. Returns `false` if another client holds it and `wait` is `false`.
    pub(super) fn lock(&self, wait: bool) -> Result<bool> {
        let operation = if wait {
            FlockOperation::LockExclusive
        } else {
            FlockOperation::NonBlockingLockExclusive
        };
        loop {
            match flock(self.0.file(), operation) {
                Ok(()) => return Ok(true),
                Err(Errno::INTR) => {}
                Err(Errno::WOULDBLOCK) => return Ok(false),
                Err(cause) => {
                    return Err(Error::new(
                        ErrorKind::StoreFailed,
                        "cannot lock the database's side file",
                    )
                    .with_source(std::io::Error::from(cause)));
                }
            }
        }
    }

    /// Returns whether the file was deleted, in which case other clients lock a new one.
    pub(super) fn is_deleted(&self) -> bool {
        fstat(self.0.file()).is_ok_and(|found| found.st_nlink == 0)
    }

    pub(super) fn unlock(&self) {
        // This fails only for an invalid descriptor, which holds no lock.
        let _ = flock(self.0.file(), FlockOperation::Unlock);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn recognises_network_file_systems() {
        assert_eq!(network_file_system(0x6969), Some("NFS"));
        assert_eq!(network_file_system(0xFE53_4D42), Some("SMB2"));
        for shared in [
            0x1983_0326,
            0x0116_1970,
            0xAAD7_AAEA,
            0x6B41_4653,
            0x786F_4256,
            0xBACB_ACBC,
            0xBEEF_DEAD,
            0x6163_6673,
            0x6A65_6A63,
            0x7C7C_6673,
        ] {
            assert!(network_file_system(shared).is_some(), "{shared:#x}");
        }
        for local in [0xEF53, 0x0102_1994, 0x9123_683E, 0x5846_5342, 0x794C_7630] {
            assert_eq!(
                network_file_system(local),
                None,
                "{local:#x} is ext4, tmpfs, btrfs, xfs or overlay"
            );
        }
    }
}
