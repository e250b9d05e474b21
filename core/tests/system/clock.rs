//! The clock that deadlines use must include time spent in system suspend.
//!
//! A test cannot suspend the machine. Instead, a child process runs in a time namespace whose boot
//! clock is a day ahead while its monotonic clock is unchanged, as after a day of suspend.

use std::process::Command;
use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold_testkit::suite::{Outcome, Test};
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;

const CHILD_ENV: &str = "LEASEHOLD_TEST_CLOCK";
const SUSPEND_DURATION: Duration = Duration::from_secs(86_400);

/// Prints the boot time and returns true if this process is the test's child.
pub(crate) fn run_as_child() -> bool {
    let is_child = std::env::var_os(CHILD_ENV).is_some();
    if is_child {
        println!("{}", BootClock.now().as_nanos());
    }
    is_child
}

pub(crate) fn tests() -> Vec<Test> {
    vec![Test::new(
        Tier::Basic,
        "clock::deadline_clock_includes_suspend",
        deadline_clock_includes_suspend,
    )]
}

fn deadline_clock_includes_suspend() -> Outcome {
    let before = BootClock.now();
    let seconds = SUSPEND_DURATION.as_secs().to_string();
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--time", "--boottime", &seconds])
        .arg(std::env::current_exe()?)
        .env(CHILD_ENV, "1")
        .output();
    let output = match output {
        Ok(output) if output.status.success() => output,
        failure => {
            let reason = format!("cannot create a time namespace: {failure:?}");
            return Ok(Completion::ignored_with(reason));
        }
    };
    let now = String::from_utf8(output.stdout)?;
    let ahead = BootTime::from_nanos(now.trim().parse()?).since(before);
    if ahead < SUSPEND_DURATION {
        return Err(format!("the child's clock is only {ahead:?} ahead").into());
    }
    Ok(Completion::Completed)
}
