//! The shortcuts that end a live lease, and hand its lock to one waiter.
//!
//! Each returns a row with the attempt of every lease that it has ended. A hand-off adds a row that
//! starts with the new holder, its token, and whether its lease is provisional.

use leasehold_engine::raw::LeaseRef;
use leasehold_engine::raw::queue::rules::MAX_FENCING_TOKEN;
use leasehold_engine::{LockMode, Name};

use super::Statements;
use super::dialect::IF_CHANGED;
use super::rows::IN_ORDER;
use crate::holder_row;
use crate::script::{Script, Statement, Values};
use crate::waiter_row::FIRST_READER;

/// The values of [`holder_row::COLUMNS`] for the [successor](Statements::successor). All are `NULL` if
/// there is none.
const SUCCESSOR_LEASE: [&str; 6] = [
    "attempt",
    "CASE WHEN attempt IS NOT NULL THEN GREATEST(previous_token + token_count, granted_at) END",
    "granted_at + lease_ttl + lease_delay",
    "granted_at + lease_ttl",
    "1 - is_direct",
    "waiter_client",
];
const SUCCESSOR_TOKEN: &str = SUCCESSOR_LEASE[1];

impl Statements {
    /// Ends the exclusive leases for which nobody waits. Several leases skip locked rows, and need
    /// PostgreSQL.
    pub(crate) fn release_unawaited(&self, leases: &[LeaseRef]) -> Script {
        let Self { locks, now, .. } = self;
        let update = self.statement(|values| {
            let attempt = values.lookup("name", leases.iter().map(|it| (&it.name, it.attempt_id)));
            let set = holder_row::COLUMNS.map(|column| format!("{column} = NULL")).join(", ");
            let condition = format!(
                "{} AND holder = {attempt} AND held_until > {now} AND waiter_rows = 0",
                values.any("name", leases.iter().map(|lease| &lease.name))
            );
            let update = match leases {
                [_] => self.update(locks, &set, &condition),
                _ => self.update_unless_locked((locks, "name"), &set, &condition, "FOR UPDATE"),
            };
            self.returning(&update, &attempt, IF_CHANGED)
        });
        let limit = match leases {
            [lease] => self.awaiting_holder(&lease.name),
            _ => self.no_rows_awaited(),
        };
        self.autocommit([limit, update])
    }

    /// Ends an exclusive lease, if nobody waits, or if the first waiter is live and no reader waits.
    /// `client` is the channel of the client that sends this.
    pub(crate) fn release_exclusive(&self, lease: &LeaseRef, client: u64) -> Script {
        let now = self.now;
        let update = self.statement(|values| {
            let name = values.of(&lease.name);
            let attempt = values.of(lease.attempt_id);
            let guard = format!(
                "holder = {attempt} AND held_until > {now} AND (attempt IS NULL \
                 OR (alive_until > {now} AND last_precedence < {FIRST_READER}))"
            );
            let update = self.grant_to_successor(values, &name, client, &guard);
            self.returning(&update, &attempt, IF_CHANGED)
        });
        self.transaction([
            self.awaiting_holder(&lease.name),
            self.lock_row(&lease.name),
            update,
            self.remove_granted_waiter(&self.locks, &lease.name, client),
        ])
    }

    /// Ends leases of readers or permit holders of one lock, each if that lets at most one waiter in.
    pub(crate) fn release_shared(&self, leases: &[LeaseRef], client: u64) -> Script {
        let name = &leases[0].name;
        let mut statements = vec![self.awaiting_rows(&self.locks, [name]), self.lock_row(name)];
        for lease in leases {
            statements.push(self.statement(|values| self.delete_holder(values, lease)));
            if lease.mode == LockMode::Shared {
                let to_writer = self.statement(|values| {
                    let guard = format!(
                        "holder IS NULL AND holder_rows = 0 AND capacity = 0 AND precedence < {FIRST_READER}"
                    );
                    self.grant_to_successor(values, &values.of(name), client, &guard)
                });
                statements.extend([self.count_holders(name), to_writer]);
                statements.push(self.remove_granted_waiter(&self.locks, name, client));
            } else {
                statements.extend([self.grant_permits(name, client), self.count_holders(name)]);
                statements.push(self.remove_granted_waiter(&self.holders, name, client));
            }
        }
        self.transaction(statements)
    }

    /// Deletes a holder's row if no lease has expired, and if the first waiter is live and is the only one
    /// that could be granted. That holds for a writer, and after the release of one permit: the first
    /// waiter did not fit before, and so leaves no permit over.
    fn delete_holder(&self, values: &Values, lease: &LeaseRef) -> String {
        let Self { holders, now, .. } = self;
        let name = values.of(&lease.name);
        let attempt = values.of(lease.attempt_id);
        let permits = values.number(holder_row::permits_and_capacity(lease.mode)[0]);
        let first_expiry = format!(
            "SELECT first_end FROM (SELECT MIN(held_until) AS first_end FROM {} WHERE name = {name}) totals",
            self.by_index(holders, "holders_name")
        );
        let head_is_simple = format!(
            "SELECT alive_until > {now} AND precedence < {FIRST_READER} AND {permits} <= 1 \
             FROM {} WHERE w.name = {name} {IN_ORDER} LIMIT 1",
            self.by_index(&format!("{} w", self.waiters), "queue_order")
        );
        let delete = format!(
            "DELETE FROM {holders} WHERE holder = {attempt} AND name = {name} AND permits = {permits} \
             AND ({first_expiry}) > {now} AND COALESCE(({head_is_simple}), true)"
        );
        self.returning(&delete, &attempt, IF_CHANGED)
    }

    /// Returns a table of one row, with the first waiter of a lock if it has one. A waiter of `client`
    /// that allows it is granted directly, because that client is evidently alive.
    fn successor(&self, values: &Values, name: &str, client: u64) -> String {
        let Self { locks, clock, .. } = self;
        let waiters = self.by_index(&self.waiters, "queue_order");
        let is_direct =
            format!("direct_ttl IS NOT NULL AND (channel | 1) = {}", values.number(client));
        let head = format!(
            "SELECT attempt, precedence, alive_until, permits, capacity, token_count, \
             client AS waiter_client, CASE WHEN {is_direct} THEN 1 ELSE 0 END AS is_direct, \
             CASE WHEN {is_direct} THEN direct_ttl ELSE handoff_ttl END AS lease_ttl, \
             CASE WHEN {is_direct} THEN lock_delay ELSE 0 END AS lease_delay \
             FROM {waiters} WHERE name = {name} {IN_ORDER} LIMIT 1"
        );
        let last = format!(
            "SELECT precedence FROM {waiters} WHERE name = {name} ORDER BY precedence DESC LIMIT 1"
        );
        // The limit makes MySQL evaluate this before it updates the lock's row.
        format!(
            "(SELECT head.*, ({last}) AS last_precedence, k.last_token AS previous_token, \
             {clock} AS granted_at FROM {locks} k LEFT JOIN ({head}) head ON true \
             WHERE k.name = {name} LIMIT 1) successor"
        )
    }

    /// Makes the [successor](Self::successor) the exclusive holder, or frees the lock if there is none.
    fn grant_to_successor(&self, values: &Values, name: &str, client: u64, guard: &str) -> String {
        let lease = holder_row::COLUMNS.iter().zip(SUCCESSOR_LEASE);
        let lease: Vec<_> = lease.map(|(column, value)| format!("{column} = {value}")).collect();
        let last_token = format!("COALESCE({SUCCESSOR_TOKEN}, previous_token)");
        let set = format!(
            "{}, last_token = {last_token}, \
             waiter_rows = CASE WHEN attempt IS NULL THEN 0 ELSE waiter_rows - 1 END",
            lease.join(", ")
        );
        let condition =
            format!("name = {name} AND {guard} AND {last_token} <= {MAX_FENCING_TOKEN}");
        self.update_from(&self.locks, &self.successor(values, name, client), &set, &condition)
    }

    /// Makes the [successor](Self::successor) a permit holder, if it fits.
    fn grant_permits(&self, name: &Name, client: u64) -> Statement {
        self.statement(|values| {
            let name = values.of(name);
            let holders = self.by_index(&format!("{} h", self.holders), "holders_name");
            let used =
                format!("SELECT COALESCE(SUM(h.permits), 0) FROM {holders} WHERE h.name = {name}");
            format!(
                "INSERT INTO {} (name, permits, capacity, {}) SELECT {name}, permits, capacity, {} \
                 FROM {} WHERE capacity > 0 AND ({used}) + permits <= capacity \
                 AND {SUCCESSOR_TOKEN} <= {MAX_FENCING_TOKEN}",
                self.holders,
                holder_row::COLUMNS.join(", "),
                SUCCESSOR_LEASE.join(", "),
                self.successor(values, &name, client)
            )
        })
    }

    /// Removes the waiter that has become a holder in `table`, returns the hand-off, and notifies the
    /// waiter's client unless that polls or is `client`.
    fn remove_granted_waiter(&self, table: &str, name: &Name, client: u64) -> Statement {
        let waiters = &self.waiters;
        let is_granted = format!("w.attempt = h.holder AND {} = h.name", self.unindexed("w.name"));
        let hand_off = "h.holder, h.holder_token, h.provisional";
        self.statement(|values| {
            let name = values.of(name);
            if self.postgres {
                let message = "'grant ' || h.holder || ' ' || h.holder_token";
                return format!(
                    "DELETE FROM {waiters} w USING {table} h \
                     WHERE h.name = {name} AND {is_granted} \
                     RETURNING {hand_off}, CASE WHEN channel & 1 = 1 AND channel <> {} \
                     THEN pg_notify('leasehold_' || to_hex(channel), {message})::text END",
                    values.number(client)
                );
            }
            let granted = format!(
                "FROM {table} h STRAIGHT_JOIN {waiters} w FORCE INDEX (PRIMARY) \
                 ON {is_granted} WHERE h.name = {name}"
            );
            format!("SELECT {hand_off} {granted}; DELETE w {granted}")
        })
    }
}
