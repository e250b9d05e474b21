//! The clock that deadlines count on, on a machine that has slept (hazard 10).
//!
//! A test can't put its machine to sleep. In a time namespace whose boot clock is ahead by a day, and
//! whose monotonic clock is not, all looks as after a day with the lid closed.

use std::process::Command;
use std::time::Duration;

use leasehold::sys::{BootClock, BootTime, Clock};
use libtest_mimic::{Completion, Failed, Trial};

const CHILD: &str = "LEASEHOLD_TEST_CLOCK";
const SLEPT: Duration = Duration::from_secs(86_400);

/// Prints the boot time and returns true if this process is the test's child.
pub(crate) fn run_as_child() -> bool {
    let is_child = std::env::var_os(CHILD).is_some();
    if is_child {
        println!("{}", BootClock.now().as_nanos());
    }
    is_child
}

pub(crate) fn trials() -> Vec<Trial> {
    vec![Trial::ignorable_test("deadlines_count_the_time_that_the_machine_slept", counts_sleep)]
}

fn counts_sleep() -> Result<Completion, Failed> {
    let before = BootClock.now();
    let seconds = SLEPT.as_secs().to_string();
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--time", "--boottime", &seconds])
        .arg(std::env::current_exe()?)
        .env(CHILD, "1")
        .output();
    let output = match output {
        Ok(output) if output.status.success() => output,
        refused => {
            let why = format!("no time namespace can be had here: {refused:?}");
            return Ok(Completion::ignored_with(why));
        }
    };
    let now = String::from_utf8(output.stdout)?;
    let ahead = BootTime::from_nanos(now.trim().parse()?).since(before);
    if ahead < SLEPT {
        return Err(format!("its clock is ahead by {ahead:?} only").into());
    }
    Ok(Completion::Completed)
}
