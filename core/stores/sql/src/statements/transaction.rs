//! Starts and ends transactions, and limits how long they wait for rows.
//!
//! A pooler gives our connections to the application, so PostgreSQL's settings are changed only with
//! `SET LOCAL`.

use std::time::Duration;

use super::Statements;
use crate::script::{RowWait, Script, Statement, Values};

/// The server ends a transaction if its client is silent for this long, so that a paused or partitioned
/// client cannot keep a row locked. A distant client gets two response times, up to the maximum.
const MIN_IDLE_TIME: Duration = Duration::from_secs(1);
const MAX_IDLE_TIME: Duration = Duration::from_secs(5);
/// Nor does it get more than this part of the ttl, because the holder's renewals wait for the row.
const IDLE_TIME_DIVISOR: u32 = 6;
const MYSQL_COMMIT: &str = "COMMIT; SET SESSION wait_timeout = DEFAULT";
/// On MySQL, a transaction stays open after a failed statement.
const MYSQL_ROLLBACK: &str = "ROLLBACK; SET SESSION wait_timeout = DEFAULT";

/// PostgreSQL's timeout for each `RowWait`. MySQL's equivalent of the last is a session setting.
const LOCK_TIMEOUTS: [&str; 3] = [
    "SET LOCAL lock_timeout = '1ms'",
    "SET LOCAL lock_timeout = '50ms'",
    "SET LOCAL lock_timeout = '2s'",
];
/// The driver needs to see the warning about a commit that was not replicated.
const SHOW_WARNINGS: &str = "SET LOCAL client_min_messages = warning";

fn text(text: &str) -> Statement {
    Statement::Text(text.to_owned())
}

impl Statements {
    /// Returns the first statement of a request that locks the rows of `source` that meet `condition`.
    /// MySQL has no lock timeout below a second, so it probes the rows instead.
    pub(crate) fn awaiting(
        &self,
        source: &str,
        condition: impl FnOnce(&Values) -> String,
    ) -> Statement {
        if self.postgres {
            return Statement::WaitLimit(LOCK_TIMEOUTS.map(str::to_owned));
        }
        let condition = condition(&self.literals());
        let probe = format!(
            "SELECT COUNT(*) FROM {source} WHERE {condition} HAVING COUNT(*) < 0 FOR UPDATE NOWAIT"
        );
        Statement::WaitLimit([probe.clone(), probe, String::new()])
    }

    /// Returns the first statement of a request that skips locked rows. It can still wait for a table.
    pub(crate) fn no_rows_awaited(&self) -> Statement {
        text(if self.postgres { LOCK_TIMEOUTS[RowWait::Long as usize] } else { "" })
    }

    /// Runs `statements` as a transaction, in one round trip.
    pub(crate) fn transaction(&self, statements: impl IntoIterator<Item = Statement>) -> Script {
        self.one_trip(SHOW_WARNINGS, statements)
    }

    /// Like [`transaction`](Self::transaction), but PostgreSQL does not wait for the flush.
    pub(super) fn unflushed(&self, statements: impl IntoIterator<Item = Statement>) -> Script {
        self.one_trip("SET LOCAL synchronous_commit = off", statements)
    }

    /// Like [`transaction`](Self::transaction), for statements that MySQL may commit one by one.
    pub(super) fn autocommit(&self, statements: impl IntoIterator<Item = Statement>) -> Script {
        if self.postgres {
            return self.transaction(statements);
        }
        Script { statements: Vec::from_iter(statements), rollback: None }
    }

    fn one_trip(&self, setting: &str, statements: impl IntoIterator<Item = Statement>) -> Script {
        if !self.postgres {
            let mut script = self.begin(None, statements);
            script.statements.push(text(MYSQL_COMMIT));
            return script;
        }
        // The statements of one message are a transaction, which an error rolls back.
        let first = ["SET TRANSACTION ISOLATION LEVEL READ COMMITTED", setting];
        Script { statements: with_plan_settings(&first, statements), rollback: None }
    }

    /// Starts a transaction that a second round trip ends. `ttl` is the shortest of the leases that it
    /// concerns, if that is known.
    pub(super) fn begin(
        &self,
        ttl: Option<Duration>,
        statements: impl IntoIterator<Item = Statement>,
    ) -> Script {
        let idle_limit = self.idle_limit(ttl);
        if !self.postgres {
            let statements = [idle_limit, text("START TRANSACTION")].into_iter().chain(statements);
            return Script { statements: statements.collect(), rollback: Some(MYSQL_ROLLBACK) };
        }
        let first = ["BEGIN ISOLATION LEVEL READ COMMITTED", SHOW_WARNINGS];
        let statements = [idle_limit].into_iter().chain(statements);
        Script { statements: with_plan_settings(&first, statements), rollback: Some("ROLLBACK") }
    }

    fn idle_limit(&self, ttl: Option<Duration>) -> Statement {
        let longest = ttl.map_or(MAX_IDLE_TIME, |ttl| ttl / IDLE_TIME_DIVISOR);
        let longest = longest.clamp(MIN_IDLE_TIME, MAX_IDLE_TIME);
        let env = self.env.clone();
        let postgres = self.postgres;
        Statement::Deferred(Box::new(move || {
            let needed = env.time_limit(2 * MIN_IDLE_TIME) / 2;
            let seconds = needed.min(longest).as_millis().div_ceil(1000);
            if !postgres {
                return format!("SET SESSION wait_timeout = {seconds}");
            }
            // The rows may not fit into the socket's buffer. A backend that is blocked on sending them
            // is not idle, and `statement_timeout` does not interrupt it either.
            format!(
                "SET LOCAL idle_in_transaction_session_timeout = '{seconds}s'; \
                 SET LOCAL tcp_user_timeout = '{}s'",
                seconds + 1
            )
        }))
    }

    /// Ends a transaction with `writes`. Without any, a rollback saves the flush to disk.
    pub(crate) fn end(&self, writes: Vec<Statement>) -> Script {
        if writes.is_empty() {
            return Script::from(self.rollback().to_owned());
        }
        self.commit(writes)
    }

    /// Commits `writes`. On PostgreSQL, a transaction that has only locked rows also waits for the
    /// synchronous standby, which then has everything that the transaction has read.
    pub(crate) fn commit(&self, mut writes: Vec<Statement>) -> Script {
        writes.push(text(if self.postgres { "COMMIT" } else { MYSQL_COMMIT }));
        Script { statements: writes, rollback: Some(self.rollback()) }
    }

    fn rollback(&self) -> &'static str {
        if self.postgres { "ROLLBACK" } else { MYSQL_ROLLBACK }
    }

    /// Reads the clock, and then runs `reads`, which lock nothing. They can stall after their snapshot, and
    /// by a later time, a lease would seem expired although it has been renewed.
    pub(super) fn after_clock(&self, reads: &str) -> String {
        format!("SELECT {}; {reads}", self.now)
    }

    /// Reads the clock, and then runs `reads` on one snapshot.
    pub(super) fn on_snapshot(&self, reads: &[String]) -> String {
        let begin = if self.postgres {
            "BEGIN ISOLATION LEVEL REPEATABLE READ"
        } else {
            "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION"
        };
        format!("{begin}; {}; ROLLBACK", self.after_clock(&reads.join("; ")))
    }
}

/// Returns `first`, the settings that make cached plans safe and useful, and `statements`.
fn with_plan_settings(
    first: &[&str],
    statements: impl IntoIterator<Item = Statement>,
) -> Vec<Statement> {
    let statements = Vec::from_iter(statements);
    let mut settings = first.to_vec();
    if statements.iter().any(|it| matches!(it, Statement::Template { .. })) {
        // A plan that was made while a table was empty would scan it for ever.
        settings.push("SET LOCAL enable_seqscan = off");
    }
    if statements.iter().any(|it| matches!(it, Statement::Template { has_array: true, .. })) {
        // A plan for an array of unknown length looks so expensive that it would never be used.
        settings.push("SET LOCAL plan_cache_mode = force_generic_plan");
    }
    settings.into_iter().map(text).chain(statements).collect()
}
