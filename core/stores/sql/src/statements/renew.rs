//! The shortcut that extends live leases. It also confirms a hand-off.

use leasehold_engine::LockMode;
use leasehold_engine::raw::LeaseRef;

use super::Statements;
use crate::columns::micros;
use crate::holder_row::permits_and_capacity;
use crate::script::{Script, Statement, Value, Values};

impl Statements {
    /// Extends `leases`, which are either all exclusive or all not. With `mode`, only leases in exactly
    /// that mode are extended. A batch skips locked rows.
    ///
    /// PostgreSQL returns the attempt and token of each lease that was extended. MySQL returns the time
    /// before the update, and then the attempt, token and expiry of each live lease.
    pub(crate) fn extend(&self, leases: &[&LeaseRef], mode: Option<LockMode>) -> Script {
        let now = self.now;
        let is_exclusive = leases[0].mode == LockMode::Exclusive;
        let (table, key) =
            if is_exclusive { (&self.locks, "name") } else { (&self.holders, "holder") };
        let source = self.by_index(table, "PRIMARY");
        let own = |values: &Values| {
            let attempts = values.any("holder", leases.iter().map(|lease| lease.attempt_id));
            let name = if is_exclusive { "name".to_owned() } else { self.unindexed("name") };
            format!("{} AND {attempts}", values.any(&name, leases.iter().map(|it| &it.name)))
        };
        let update = self.statement(|values| {
            let mut condition = format!("{} AND held_until > {now}", own(values));
            if let Some(mode) = mode.filter(|_| !is_exclusive) {
                let [permits, capacity] = permits_and_capacity(mode).map(|it| values.number(it));
                condition += &format!(" AND permits = {permits} AND capacity = {capacity}");
            }
            let set = self.extension(values, leases);
            let update = match leases {
                [_] => self.update(table, &set, &condition),
                _ => self.update_unless_locked((table, key), &set, &condition, self.for_update()),
            };
            if self.postgres {
                return format!("{update} RETURNING holder, holder_token");
            }
            format!(
                "SELECT {now}; {update}; SELECT holder, holder_token, held_until FROM {source} \
                 WHERE {condition} AND provisional = 0"
            )
        });
        let limit: Statement =
            if leases.len() == 1 { self.awaiting(&source, own) } else { self.no_rows_awaited() };
        self.autocommit([limit, update])
    }

    fn extension(&self, values: &Values, leases: &[&LeaseRef]) -> String {
        let now = self.now;
        let each = |duration: fn(&LeaseRef) -> _| {
            let pair = |it: &&LeaseRef| (it.attempt_id, Value::number(micros(duration(it))));
            values.lookup("holder", leases.iter().map(pair))
        };
        format!(
            "held_until = GREATEST(held_until, {now} + {}), deadline = GREATEST(deadline, {now} + {}), \
             provisional = 0",
            each(|lease| lease.ttl + lease.lock_delay),
            each(|lease| lease.ttl)
        )
    }
}
