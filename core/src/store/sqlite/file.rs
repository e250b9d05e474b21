//! Where the database may live, and the side file whose `flock` orders its writers.

use std::fs;
use std::io::ErrorKind as Io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, FlockOperation, OFlags, Stat, flock, fstat};
use rustix::io::Errno;

use crate::sys::fork::CloseOnForkFd;
use crate::{Error, ErrorKind, Result};

/// File systems without the locks and shared memory that SQLite's log needs, by the magic number
/// of statfs(2): there two hosts could both hold a lock. FUSE is among them, for one can't tell
/// what is behind it. The numbers are those of linux/magic.h and of stat.c in GNU coreutils, and that which Docker
/// Desktop has for folders of a Mac: a container's locks there are its own.
#[cfg(target_os = "linux")]
const NETWORK: [(u32, &str); 24] = [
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

/// The file system's name, if `magic` is one that is refused.
#[cfg(target_os = "linux")]
#[must_use]
pub(super) fn network(magic: u32) -> Option<&'static str> {
    NETWORK.iter().find(|(number, _)| *number == magic).map(|(_, name)| *name)
}

/// An unusable database, naming its path.
pub(super) fn unusable(path: &Path, what: &str) -> Error {
    Error::new(ErrorKind::StoreFailed, format!("the database {} {what}", path.display()))
}

/// `path` with `suffix` added to the file's name.
pub(super) fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// The file that SQLite opens for `path`, beside which it has its own files: it follows a link. Ours
/// must lie there, too, or who comes by another path would not find them.
pub(super) fn real(path: &Path) -> PathBuf {
    let Ok(target) = fs::read_link(path) else { return path.to_owned() };
    match fs::canonicalize(path) {
        // It leads to what is yet to be made. Links in a circle are another error.
        Err(cause) if cause.kind() == Io::NotFound => real(&path.with_file_name(target)),
        found => found.unwrap_or_else(|_| path.to_owned()),
    }
}

/// Device and inode of a file.
pub(super) type FileId = (u64, u64);

pub(super) fn identity(found: &fs::Metadata) -> FileId {
    (found.dev(), found.ino())
}

/// The identity of the file at `path`, if there is one.
pub(super) fn identity_at(path: &Path) -> Option<FileId> {
    fs::metadata(path).ok().as_ref().map(identity)
}

/// Makes the folder of `path` if it is missing, readable by its owner only, and refuses what can't
/// hold the database.
pub(super) fn prepare(path: &Path) -> Result<()> {
    let real = real(path);
    let folder = real.parent().unwrap_or_else(|| Path::new("/"));
    let failed = |cause: std::io::Error| {
        let what = format!("can't be opened: its folder {} is unusable", folder.display());
        unusable(path, &what).with_source(cause)
    };
    match fs::DirBuilder::new().recursive(true).mode(0o700).create(folder) {
        Err(cause) if cause.kind() == Io::AlreadyExists && folder.is_dir() => {}
        result => result.map_err(failed)?,
    }
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => return Err(unusable(path, "is a directory")),
        Ok(found) if !found.is_file() => return Err(unusable(path, "is not a regular file")),
        Err(cause) if cause.kind() != Io::NotFound => {
            return Err(unusable(path, "can't be looked at").with_source(cause));
        }
        _ => {}
    }
    refuse_mount(path, &real)?;
    refuse_network(path, folder)
}

/// A file that is mounted by itself, as into a container, has its log and the side file somewhere else for each who
/// has it: all would hold the same lock.
#[cfg(target_os = "linux")]
fn refuse_mount(path: &Path, real: &Path) -> Result<()> {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    // Kernels before 5.8 don't say, and those before 4.11 can't be asked.
    let found = statx(CWD, real, AtFlags::empty(), StatxFlags::empty());
    if found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
        return Err(unusable(path, "is mounted by itself: mount the folder that it is in"));
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "as where a file can be mounted")]
fn refuse_mount(_: &Path, _: &Path) -> Result<()> {
    Ok(())
}

#[cfg(target_os = "linux")]
fn refuse_network(path: &Path, folder: &Path) -> Result<()> {
    let found = rustix::fs::statfs(folder)
        .map_err(|cause| unusable(path, "is on an unknown file system").with_source(cause))?;
    // The field's width and sign differ between architectures; all magic numbers fit in 32 bits.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "see above")]
    match network(found.f_type as u32) {
        Some(name) => Err(unusable(
            path,
            &format!(
                "is on a network file system ({name}), where two hosts could both hold a lock: \
                 name a local path, or redis://host"
            ),
        )),
        None => Ok(()),
    }
}

#[cfg(not(target_os = "linux"))]
fn refuse_network(path: &Path, folder: &Path) -> Result<()> {
    let found = rustix::fs::statfs(folder)
        .map_err(|cause| unusable(path, "is on an unknown file system").with_source(cause))?;
    // MNT_LOCAL of sys/mount.h.
    if found.f_flags & 0x1000 == 0 {
        return Err(unusable(
            path,
            "is on a network file system, where two hosts could both hold a lock: \
                 name a local path, or redis://host",
        ));
    }
    Ok(())
}

/// Opens, and makes if need be, a file of ours beside the database at `path`. Under a pass: a child that was
/// forked between the opening and the mark would keep its copy.
pub(super) fn side_file(path: &Path, suffix: &str) -> Result<CloseOnForkFd> {
    let side = beside(&real(path), suffix);
    let file = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        // Nobody is to have root make, or give away, what lies elsewhere.
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
        .open(&side)
        .map_err(|cause| {
            let what = format!("can't be opened: its side file {} is unusable", side.display());
            unusable(path, &what).with_source(cause)
        })?;
    let file = CloseOnForkFd::new(OwnedFd::from(file));
    give_to_owner(path, file.file());
    Ok(file)
}

/// Gives a file or folder of ours to the owner of the database at `path`. Root may be the first who needs it, and must
/// not lock the owner out. Nobody else can give anything away.
pub(super) fn give_to_owner(path: &Path, ours: impl AsFd) {
    // Of another name of a file one can't tell where it lies.
    let own = |found: Stat| FileType::from_raw_mode(found.st_mode).is_dir() || found.st_nlink == 1;
    if let Ok(database) = fs::metadata(path)
        && fstat(&ours).is_ok_and(own)
    {
        let _ = fchown(ours, Some(database.uid()), Some(database.gid()));
    }
}

/// The side file.
pub(super) struct WriterLock(CloseOnForkFd);

impl WriterLock {
    /// Opens, and makes if need be, the side file of the database at `path`. The caller must block forks.
    pub(super) fn open(path: &Path) -> Result<Self> {
        side_file(path, "-flock").map(Self)
    }

    /// Takes the turn; false where another process has it and `wait` is false.
    pub(super) fn enter(&self, wait: bool) -> Result<bool> {
        let how = if wait {
            FlockOperation::LockExclusive
        } else {
            FlockOperation::NonBlockingLockExclusive
        };
        loop {
            match flock(self.0.file(), how) {
                Ok(()) => return Ok(true),
                Err(Errno::INTR) => {}
                Err(Errno::WOULDBLOCK) => return Ok(false),
                Err(cause) => {
                    return Err(Error::new(ErrorKind::StoreFailed, "flock failed")
                        .with_source(std::io::Error::from(cause)));
                }
            }
        }
    }

    /// Whether the side file was deleted: others queue at a new one.
    pub(super) fn is_deleted(&self) -> bool {
        fstat(self.0.file()).is_ok_and(|found| found.st_nlink == 0)
    }

    /// Gives the turn back.
    pub(super) fn leave(&self) {
        // Fails only for a bad descriptor; closing it would do the same.
        let _ = flock(self.0.file(), FlockOperation::Unlock);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn network_file_systems_are_refused_and_local_ones_not() {
        assert_eq!(network(0x6969), Some("NFS"));
        assert_eq!(network(0xFE53_4D42), Some("SMB2"));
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
            assert!(network(shared).is_some(), "{shared:#x}");
        }
        for local in [0xEF53, 0x0102_1994, 0x9123_683E, 0x5846_5342, 0x794C_7630] {
            assert_eq!(network(local), None, "{local:#x} is ext4, tmpfs, btrfs, xfs or overlay");
        }
    }
}
