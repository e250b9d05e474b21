//! Checks, independently of the library, how many semaphore permits were held at the same time.
//!
//! Each process logs the intervals during which it considered its leases valid. It reads the boot
//! clock *before* each validity check, and logs that time only if the check succeeds. The logged
//! interval is therefore never longer than the real one, even if the process is killed. Logging the
//! time of the loss notification instead would overstate it, because notifications can be late.
//!
//! A log is a sequence of records of three little-endian `u64`s: the number of permits, the start
//! and the end. Times are nanoseconds of the boot clock.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use leasehold::Lease;

use crate::oracle::boot_nanos;

const RECORD_BYTES: u64 = 24;

/// The log of one process.
#[derive(Debug)]
pub struct HoldLog {
    file: File,
    records: u64,
}

impl HoldLog {
    /// Creates this process's log in `dir`.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join(format!("{}.holds", std::process::id()));
        let file = OpenOptions::new().create_new(true).write(true).open(path)?;
        Ok(Self { file, records: 0 })
    }

    /// Logs a lease of `permits` permits, and extends its interval while the lease is valid and
    /// `keep_holding` returns true. Calls `pause` between checks.
    ///
    /// # Errors
    /// If a write fails.
    pub fn hold(
        &mut self,
        lease: &Lease,
        permits: u32,
        keep_holding: impl Fn() -> bool,
        pause: impl Fn(),
    ) -> io::Result<()> {
        let start = boot_nanos();
        if !lease.is_held() {
            return Ok(());
        }
        let offset = RECORD_BYTES * self.records;
        self.records += 1;
        let record = [u64::from(permits), start, start].map(u64::to_le_bytes).concat();
        self.file.write_all_at(&record, offset)?;
        while keep_holding() {
            let now = boot_nanos();
            if !lease.is_held() {
                break;
            }
            self.file.write_all_at(&now.to_le_bytes(), offset + 16)?;
            pause();
        }
        Ok(())
    }
}

/// A summary of the logs of all processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PermitUsage {
    /// The number of leases.
    pub leases: usize,
    /// The largest number of permits held at the same time.
    pub peak: u64,
}

/// Summarizes all logs in `dir`.
///
/// # Errors
/// If a log cannot be read.
pub fn permit_usage(dir: &Path) -> io::Result<PermitUsage> {
    let (mut events, mut leases) = (Vec::new(), 0);
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "holds") {
            continue;
        }
        // A process that was killed during a write can leave a partial record.
        for record in fs::read(&path)?.chunks_exact(RECORD_BYTES as usize) {
            let field = |index: usize| {
                let bytes = record[8 * index..][..8].try_into().unwrap_or_default();
                u64::from_le_bytes(bytes)
            };
            let (permits, start, end) = (field(0), field(1), field(2));
            leases += 1;
            if start < end {
                // At equal times, ends sort before starts, so adjacent intervals do not overlap.
                events.extend([(start, true, permits), (end, false, permits)]);
            }
        }
    }
    events.sort_unstable();
    let (mut held, mut peak) = (0, 0);
    for (_, is_start, permits) in events {
        if is_start {
            held += permits;
        } else {
            held -= permits;
        }
        peak = peak.max(held);
    }
    Ok(PermitUsage { leases, peak })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(logs: &[&[[u64; 3]]]) -> PermitUsage {
        let dir = crate::tempdir("permits").unwrap();
        for (index, records) in logs.iter().enumerate() {
            let fields = records.iter().flatten().flat_map(|field| field.to_le_bytes());
            let mut bytes: Vec<u8> = fields.collect();
            bytes.extend([7; 5]); // A partial record.
            fs::write(dir.path().join(format!("{index}.holds")), bytes).unwrap();
        }
        permit_usage(dir.path()).unwrap()
    }

    #[test]
    fn overlapping_leases_are_summed() {
        let logs: [&[[u64; 3]]; 3] = [&[[2, 10, 20], [1, 30, 40]], &[[3, 15, 35]], &[[4, 40, 50]]];
        assert_eq!(usage(&logs), PermitUsage { leases: 4, peak: 5 });
    }

    #[test]
    fn adjacent_leases_are_not_summed() {
        assert_eq!(usage(&[&[[2, 10, 10]]]), PermitUsage { leases: 1, peak: 0 });
        assert_eq!(usage(&[&[[2, 10, 20]], &[[2, 20, 30]]]).peak, 2);
        assert_eq!(usage(&[&[[2, 10, 21]], &[[2, 20, 30]]]).peak, 4);
    }
}
