//! Finds out what kind of file system a path is on.

use std::io;
use std::path::Path;

/// File systems that lack the locks and shared memory that SQLite's WAL needs, by their statfs(2)
/// magic number. On these, two hosts could hold the same lock. FUSE is included because its backing
/// store is unknown.
///
/// The numbers come from linux/magic.h and from stat.c in GNU coreutils. The Docker Desktop entry
/// is for directories shared from macOS, where a container's file locks are invisible to the host.
#[cfg(any(target_os = "linux", target_os = "android"))]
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

/// Returns the name of the file system that `dir` is on, if other hosts may share it.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn shared_file_system(dir: &Path) -> io::Result<Option<&'static str>> {
    // The field's width and sign differ between architectures; all magic numbers fit in 32 bits.
    Ok(network_file_system(rustix::fs::statfs(dir)?.f_type as u32))
}

#[cfg(any(target_os = "linux", target_os = "android"))]
fn network_file_system(magic: u32) -> Option<&'static str> {
    NETWORK_FILE_SYSTEMS.iter().find(|(number, _)| *number == magic).map(|(_, name)| *name)
}

#[cfg(target_vendor = "apple")]
pub(crate) fn shared_file_system(dir: &Path) -> io::Result<Option<&'static str>> {
    let is_local = rustix::fs::statfs(dir)?.f_flags & libc::MNT_LOCAL.cast_unsigned() != 0;
    Ok((!is_local).then_some("a remote volume"))
}

/// Returns whether a file is bind-mounted without its directory, as into a container.
#[cfg(target_os = "linux")]
pub(crate) fn is_mounted_file(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    // Kernels before 5.8 do not report this attribute, and those before 4.11 have no statx.
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
    found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// These systems have no such mounts, and before version 11 Android kills an app that calls statx.
#[cfg(any(target_os = "android", target_vendor = "apple"))]
pub(crate) fn is_mounted_file(_: &Path) -> bool {
    false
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
