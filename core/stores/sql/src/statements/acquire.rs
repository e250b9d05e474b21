//! The shortcuts that grant a lock for which nobody waits. Each returns the attempt and the fencing
//! token of every grant.

use leasehold_engine::raw::queue::rules::MAX_FENCING_TOKEN;
use leasehold_engine::raw::{AcquireRequest, ClientRecord};
use leasehold_engine::{LockMode, Name};

use super::Statements;
use crate::columns::micros;
use crate::holder_row::{self, permits_and_capacity};
use crate::script::{Script, Statement, Value, Values};

/// The assignments that grant an exclusive lock, and the condition on its row.
struct ExclusiveGrant {
    /// The holder is last, because the condition depends on it and MySQL assigns in order.
    columns: [(&'static str, String); 6],
    condition: String,
}

impl Statements {
    /// Grants the exclusive locks that are unused. Several requests skip locked rows, and need
    /// PostgreSQL.
    pub(crate) fn grant_unused(&self, requests: &[AcquireRequest]) -> Script {
        let locks = &self.locks;
        let names: Vec<_> = requests.iter().map(|request| &request.name).collect();
        let limit = self.awaiting_rows(locks, names.iter().copied());
        if !self.postgres {
            return self.autocommit([limit, Statement::Text(self.upsert_unused(&requests[0]))]);
        }
        let update = self.statement(|values| {
            let ExclusiveGrant { columns, condition } =
                self.exclusive_grant(values, requests, "last_token");
            let assignments = columns.iter().map(|(column, value)| format!("{column} = {value}"));
            let set = format!(
                "last_token = {}, {}",
                columns[0].1,
                Vec::from_iter(assignments).join(", ")
            );
            let condition =
                format!("{} AND {condition}", values.any("name", names.iter().copied()));
            let update = match requests {
                [_] => self.update(locks, &set, &condition),
                _ => self.update_unless_locked((locks, "name"), &set, &condition, "FOR UPDATE"),
            };
            format!("{update} RETURNING holder, holder_token")
        });
        self.transaction([limit, self.insert_missing(locks, &names), update])
    }

    /// On MySQL, one statement also grants a new name, which saves a commit.
    fn upsert_unused(&self, request: &AcquireRequest) -> String {
        let Self { locks, now, .. } = self;
        let values = &self.literals();
        let requests = std::slice::from_ref(request);
        let created = self.exclusive_grant(values, requests, now).columns;
        let ExclusiveGrant { columns, condition } =
            self.exclusive_grant(values, requests, "last_token");
        let set = columns.map(|(it, value)| format!("{it} = IF({condition}, {value}, {it})"));
        let name = values.of(&request.name);
        let token = created[0].1.clone();
        let (inserted, row): (Vec<_>, Vec<_>) = created.into_iter().unzip();
        format!(
            "INSERT INTO {locks} (name, last_token, expires_at, {}) \
             SELECT {name}, {token}, 0, {} FROM DUAL WHERE {token} <= {MAX_FENCING_TOKEN} \
             ON DUPLICATE KEY UPDATE {}, last_token = GREATEST(last_token, COALESCE(holder_token, 0)); \
             SELECT holder, holder_token FROM {locks} WHERE name = {name} AND ROW_COUNT() > 0",
            inserted.join(", "),
            row.join(", "),
            set.join(", ")
        )
    }

    fn exclusive_grant(
        &self,
        values: &Values,
        requests: &[AcquireRequest],
        last_token: &str,
    ) -> ExclusiveGrant {
        let now = self.now;
        let each = |value: fn(&AcquireRequest) -> Value| {
            values.lookup("name", requests.iter().map(|it| (&it.name, value(it))))
        };
        let attempt = each(|it| it.attempt_id.into());
        let token = format!(
            "GREATEST({last_token} + {}, {now})",
            each(|it| Value::number(it.token_count()))
        );
        let store_ttl = each(|it| Value::number(micros(it.ttl + it.lock_delay)));
        let condition = format!(
            "holder IS NULL AND holder_rows = 0 AND waiter_rows = 0 AND {} \
             AND {token} <= {MAX_FENCING_TOKEN}",
            self.has_no_tombstone(&attempt)
        );
        let columns = [
            ("holder_token", token),
            ("held_until", format!("{now} + {store_ttl}")),
            ("deadline", format!("{now} + {}", each(|it| Value::number(micros(it.ttl))))),
            ("provisional", "0".to_owned()),
            ("client", each(|it| ClientRecord::encode(&it.client_info, it.owner).into())),
            ("holder", attempt),
        ];
        ExclusiveGrant { columns, condition }
    }

    /// Returns the condition that a lock's row has no tombstone for `attempt`. A state that has expired
    /// fails it too, so that the state machine removes it.
    pub(super) fn has_no_tombstone(&self, attempt: &str) -> String {
        format!(
            "(state IS NULL OR (expires_at > {} AND POSITION({attempt} IN state) = 0))",
            self.now
        )
    }

    /// Grants the readers and permit holders that fit beside the live holders of their lock.
    pub(crate) fn grant_shared(&self, name: &Name, requests: &[&AcquireRequest]) -> Script {
        let mut statements = vec![
            self.awaiting_rows(&self.locks, [name]),
            self.insert_missing(&self.locks, &[name]),
            self.lock_row(name),
        ];
        for request in requests {
            statements.push(self.statement(|values| self.insert_holder(values, request)));
            statements.push(self.count_holders(name));
        }
        self.transaction(statements)
    }

    fn insert_holder(&self, values: &Values, request: &AcquireRequest) -> String {
        let Self { locks, holders, now, .. } = self;
        let name = values.of(&request.name);
        let attempt = values.of(request.attempt_id);
        let [permits, capacity] = permits_and_capacity(request.mode).map(|it| values.number(it));
        let (token, fits) = if request.mode == LockMode::Shared {
            ("COALESCE(epoch, last_token)".to_owned(), "true".to_owned())
        } else {
            let is_current = format!("COALESCE(resized_to, {capacity}) = {capacity}");
            let fits = format!("used + {permits} <= {capacity} AND {is_current}");
            (format!("GREATEST(last_token + 1, {now})"), fits)
        };
        let insert = format!(
            "INSERT INTO {holders} (name, permits, capacity, {}) \
             SELECT name, {permits}, {capacity}, {attempt}, {token}, {now} + {}, {now} + {}, 0, {} \
             FROM {locks}, {} WHERE name = {name} AND holder IS NULL AND waiter_rows = 0 \
             AND obstacles = 0 AND {fits} AND {token} <= {MAX_FENCING_TOKEN} AND {}",
            holder_row::COLUMNS.join(", "),
            values.number(micros(request.ttl + request.lock_delay)),
            values.number(micros(request.ttl)),
            values.of(ClientRecord::encode(&request.client_info, request.owner)),
            self.holder_totals(&name, &attempt, &capacity),
            self.has_no_tombstone(&attempt)
        );
        let row =
            format!("{holders} WHERE holder = {attempt} AND name = {name} AND ROW_COUNT() > 0");
        self.returning(&insert, "holder, holder_token", &row)
    }

    /// Returns a table of one row about a lock's readers or permit holders: the number of `leases`, the
    /// permits `used`, the readers' `epoch`, and the `obstacles`. Those are the leases that need the state
    /// machine, because they have expired, have another `capacity`, or belong to `attempt`.
    pub(super) fn holder_totals(&self, name: &str, attempt: &str, capacity: &str) -> String {
        format!(
            "(SELECT COUNT(*) AS leases, COALESCE(SUM(permits), 0) AS used, MIN(holder_token) AS epoch, \
             COUNT(CASE WHEN held_until <= {} OR capacity <> {capacity} OR holder = {attempt} THEN 1 END) \
             AS obstacles FROM {} WHERE name = {name}) totals",
            self.now,
            self.by_index(&self.holders, "holders_name")
        )
    }

    /// Updates a lock's row after its readers or permit holders have changed. A waiter that has become
    /// a holder no longer counts. The new `expires_at` stops a concurrent sweep.
    pub(super) fn count_holders(&self, name: &Name) -> Statement {
        let Self { locks, now, .. } = self;
        self.statement(|values| {
            let name = values.of(name);
            let holders = self.by_index(&format!("{} h", self.holders), "holders_name");
            let waiters = self.by_index(&format!("{} w", self.waiters), "PRIMARY");
            let waiter_name = self.unindexed("w.name");
            let set = format!(
                "holder_rows = (SELECT COUNT(*) FROM {holders} WHERE h.name = {name}), \
                 last_token = GREATEST(last_token, \
                 (SELECT COALESCE(MAX(h.holder_token), 0) FROM {holders} WHERE h.name = {name})), \
                 waiter_rows = waiter_rows - (SELECT COUNT(*) FROM {holders} WHERE h.name = {name} \
                 AND (SELECT COUNT(*) FROM {waiters} WHERE w.attempt = h.holder \
                 AND {waiter_name} = h.name) > 0), \
                 expires_at = GREATEST(expires_at, {now})"
            );
            self.update(locks, &set, &format!("name = {name}"))
        })
    }
}
