//! The hash-chained audit and compliance record, and its verifier.

use std::path::Path;

use rusqlite::{Connection, OpenFlags};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::Result;
use crate::ledger::{ACCOUNTS, OPENING_BALANCE};
use crate::protocol::Transfer;
use crate::risk::{self, Decision};

/// One row of the audit table.
#[derive(Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(flatten)]
    pub(crate) transfer: Transfer,
    pub(crate) worker: String,
    /// The fencing tokens of the source and the target.
    pub(crate) tokens: [u64; 2],
    pub(crate) decision: Decision,
    pub(crate) reportable: bool,
    pub(crate) unix_ms: u64,
}

/// Hashes the stored text, so that workers need not agree on a canonical form of JSON.
pub(crate) fn chain_hash(previous: &str, record: &str) -> String {
    hex::encode(Sha256::new().chain_update(previous).chain_update(record).finalize())
}

/// What the verifier found in a valid ledger.
#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) records: u32,
    pub(crate) approved: u32,
    pub(crate) reportable: u32,
    pub(crate) total: i64,
    /// The last hash of the chain.
    pub(crate) head: String,
}

#[derive(Clone)]
struct Account {
    balance: i64,
    token: u64,
}

/// Checks the hash chain, replays it from the opening balances, and compares the result with the
/// accounts. The error describes the first violation.
pub(crate) fn verify(ledger: &Path) -> Result<Summary> {
    let mut connection = Connection::open_with_flags(ledger, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let snapshot = connection.transaction()?;
    let mut accounts = vec![Account { balance: OPENING_BALANCE, token: 0 }; ACCOUNTS as usize];
    let mut summary = Summary::default();

    let mut query = snapshot.prepare("SELECT sequence, record, hash FROM audit ORDER BY 1")?;
    for row in query.query_map([], |row| row.try_into())? {
        let (sequence, text, hash): (i64, String, String) = row?;
        if hash != chain_hash(&summary.head, &text) {
            return Err(format!("the hash chain is broken at record {sequence}").into());
        }
        let record: Record = serde_json::from_str(&text)?;
        replay(&record, &mut accounts).map_err(|error| format!("record {sequence} {error}"))?;
        summary.head = hash;
        summary.records += 1;
        summary.approved += u32::from(record.decision == Decision::Approved);
        summary.reportable += u32::from(record.reportable);
    }

    let mut query = snapshot.prepare("SELECT id, balance FROM account ORDER BY id")?;
    let stored: Vec<(u32, i64)> =
        query.query_map([], |row| row.try_into())?.collect::<rusqlite::Result<_>>()?;
    summary.total = stored.iter().map(|(_, balance)| balance).sum();
    let opening_total = i64::from(ACCOUNTS) * OPENING_BALANCE;
    if summary.total != opening_total {
        return Err(format!("the total is {}, expected {opening_total}", summary.total).into());
    }
    for (id, Account { balance, .. }) in (0..).zip(accounts) {
        if !stored.contains(&(id, balance)) {
            return Err(format!("account {id} should have {balance} by the audit chain").into());
        }
    }
    Ok(summary)
}

fn replay(record: &Record, accounts: &mut [Account]) -> Result<()> {
    let Transfer { source, target, amount, .. } = record.transfer;
    let [source, target] = accounts
        .get_disjoint_mut([source as usize, target as usize])
        .map_err(|_| "does not name two different accounts")?;
    if record.tokens[0] <= source.token || record.tokens[1] <= target.token {
        return Err("was written with a stale fencing token".into());
    }
    [source.token, target.token] = record.tokens;
    if record.decision != risk::assess(amount, source.balance)
        || record.reportable != risk::is_reportable(amount)
    {
        return Err("violates the risk or compliance rules".into());
    }
    if record.decision == Decision::Approved {
        source.balance -= amount;
        target.balance += amount;
    }
    Ok(())
}
