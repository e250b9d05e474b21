//! The risk and compliance rules. `worker.py` has the same ones.

use serde::{Deserialize, Serialize};

const TRANSFER_LIMIT: i64 = 450;
const REPORTING_THRESHOLD: i64 = 400;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Decision {
    Approved,
    OverLimit,
    InsufficientFunds,
}

/// Decides on a transfer from an account that has `balance`.
pub(crate) fn assess(amount: i64, balance: i64) -> Decision {
    if amount > TRANSFER_LIMIT {
        Decision::OverLimit
    } else if amount > balance {
        Decision::InsufficientFunds
    } else {
        Decision::Approved
    }
}

/// Returns whether a transfer must be reported to the regulator, even if it is declined.
pub(crate) fn is_reportable(amount: i64) -> bool {
    amount >= REPORTING_THRESHOLD
}
