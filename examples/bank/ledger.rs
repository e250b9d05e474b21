//! Fenced access to the ledger. `ledger.py` is the same in Python.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use leasehold::fencing::sql::{FencingTable, Vendor};
use rusqlite::{Connection, OptionalExtension, Transaction, TransactionBehavior};

use crate::Result;
use crate::audit::{Record, chain_hash};
use crate::protocol::Transfer;

pub(crate) const ACCOUNTS: u32 = 50;
pub(crate) const OPENING_BALANCE: i64 = 1000;
/// SQLite has one writer at a time, and that writer may be paused.
const BUSY_TIMEOUT: Duration = Duration::from_secs(60);

/// The error for a fencing token that is lower than one that the ledger has seen.
#[derive(Debug)]
pub(crate) struct StaleToken;

impl fmt::Display for StaleToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the fencing token is stale")
    }
}

impl std::error::Error for StaleToken {}

pub(crate) struct Ledger {
    connection: Connection,
    tokens: FencingTable,
}

impl Ledger {
    /// Creates the tables and opens the accounts.
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let ledger = Self::open(path)?;
        ledger.connection.execute_batch(include_str!("schema.sql"))?;
        ledger.connection.execute_batch(&ledger.tokens.create())?;
        for id in 0..ACCOUNTS {
            ledger
                .connection
                .execute("INSERT INTO account VALUES (?, ?)", (id, OPENING_BALANCE))?;
        }
        Ok(ledger)
    }

    pub(crate) fn open(path: &Path) -> Result<Self> {
        let connection = Connection::open(path)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        connection.pragma_update(None, "synchronous", "NORMAL")?;
        Ok(Self { connection, tokens: FencingTable::new(Vendor::Sqlite, "fencing_tokens")? })
    }

    /// Returns the balances of the source and the target, or [`StaleToken`].
    ///
    /// The read is fenced too. Otherwise a former holder could still write between this read and
    /// the caller's write, which would then overwrite that transfer.
    pub(crate) fn read(&mut self, transfer: Transfer, tokens: [u64; 2]) -> Result<[i64; 2]> {
        let transaction = self.begin_fenced(transfer, tokens)?;
        let query = "SELECT balance FROM account WHERE id = ?";
        let balance = |account: u32| transaction.query_row(query, [account], |row| row.get(0));
        let balances = [balance(transfer.source)?, balance(transfer.target)?];
        transaction.commit()?;
        Ok(balances)
    }

    /// Appends the record and sets the balances, unless the transfer is already recorded. After
    /// [`StaleToken`], nothing was written.
    pub(crate) fn write(&mut self, record: &Record, [source, target]: [i64; 2]) -> Result<()> {
        let transaction = self.begin_fenced(record.transfer, record.tokens)?;
        let last = "SELECT hash FROM audit ORDER BY sequence DESC LIMIT 1";
        let last: Option<String> = transaction.query_row(last, [], |row| row.get(0)).optional()?;
        let text = serde_json::to_string(record)?;
        let hash = chain_hash(&last.unwrap_or_default(), &text);
        let append = "INSERT INTO audit (record, hash) VALUES (?, ?) ON CONFLICT DO NOTHING";
        if transaction.execute(append, (text, hash))? == 1 {
            let update = "UPDATE account SET balance = ? WHERE id = ?";
            transaction.execute(update, (source, record.transfer.source))?;
            transaction.execute(update, (target, record.transfer.target))?;
        }
        Ok(transaction.commit()?)
    }

    /// Begins a transaction, and validates and stores the token of each account.
    fn begin_fenced(&mut self, transfer: Transfer, tokens: [u64; 2]) -> Result<Transaction<'_>> {
        let transaction =
            self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        for (account, token) in [transfer.source, transfer.target].into_iter().zip(tokens) {
            let parameters = (format!("account:{account}"), i64::try_from(token)?);
            let mut changed = 0;
            for statement in self.tokens.validate() {
                changed = transaction.execute(&statement, parameters.clone())?;
            }
            if changed == 0 {
                return Err(StaleToken.into());
            }
        }
        Ok(transaction)
    }
}
