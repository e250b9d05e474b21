//! Deadlock detection between owners in different threads and processes.

mod cycle;
mod ordered_locking;

use leasehold_testkit::cases;

pub(crate) const CASES: &[crate::Case] = cases![
    [DeadlockDetection, Processes]:
        cycle::cycles_of_two_to_eight_processes_are_detected;
    [DeadlockDetection]:
        ordered_locking::ordered_locking_causes_no_false_deadlock;
];
