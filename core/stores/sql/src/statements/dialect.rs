//! The clauses that differ between the vendors.

use leasehold_engine::Name;

use super::Statements;
use crate::script::Statement;

/// The source of a [`Statements::returning`] that needs no table.
pub(super) const IF_CHANGED: &str = "DUAL WHERE ROW_COUNT() > 0";

impl Statements {
    pub(super) fn hex_name(&self) -> &'static str {
        if self.postgres { "encode(name, 'hex')" } else { "HEX(name)" }
    }

    /// Makes MySQL read `table` by `index`. It would scan a small table, and wait for others' rows.
    pub(super) fn by_index(&self, table: &str, index: &str) -> String {
        match index {
            _ if self.postgres => table.to_owned(),
            "PRIMARY" => format!("{table} FORCE INDEX (PRIMARY)"),
            _ => format!("{table} FORCE INDEX ({}{index})", self.url.table_prefix),
        }
    }

    /// Returns a column of names as an expression that no index has, for a row that is found by its attempt.
    /// PostgreSQL may have made its plan while the table was empty, and then picks any index that fits.
    pub(super) fn unindexed(&self, column: &str) -> String {
        if self.postgres { format!("{column} || ''") } else { format!("CONCAT({column})") }
    }

    /// The clause that locks rows. Unlike PostgreSQL's `FOR UPDATE`, it does not wait for a holder's
    /// check (docs/stores/sql.md). On MySQL, that check locks only the index `holder`.
    pub(super) fn for_update(&self) -> &'static str {
        if self.postgres { "FOR NO KEY UPDATE" } else { "FOR UPDATE" }
    }

    /// Returns the first statement of a request that locks the rows of `names` in `table`.
    pub(super) fn awaiting_rows<'a>(
        &self,
        table: &str,
        names: impl IntoIterator<Item = &'a Name>,
    ) -> Statement {
        self.awaiting(&self.by_index(table, "PRIMARY"), |values| values.any("name", names))
    }

    /// Returns the first statement of a request that may end an exclusive lease, and so must also wait
    /// for its holder's check.
    pub(crate) fn awaiting_holder(&self, name: &Name) -> Statement {
        self.awaiting(&self.by_index(&self.locks, "holder"), |values| values.any("name", [name]))
    }

    /// Locks a lock's row, and returns nothing. The next statement sees all earlier changes of the lock.
    pub(super) fn lock_row(&self, name: &Name) -> Statement {
        self.statement(|values| {
            let row = format!(
                "SELECT 1 FROM {} WHERE name = {} {}",
                self.by_index(&self.locks, "PRIMARY"),
                values.of(name),
                self.for_update()
            );
            format!("SELECT COUNT(*) FROM ({row}) locked HAVING COUNT(*) > 1")
        })
    }

    /// Runs `write`, and returns `columns` of the rows that it has written. MySQL has no `RETURNING`,
    /// and reads them from `source`.
    pub(super) fn returning(&self, write: &str, columns: &str, source: &str) -> String {
        if self.postgres {
            format!("{write} RETURNING {columns}")
        } else {
            format!("{write}; SELECT {columns} FROM {source}")
        }
    }

    pub(super) fn update(&self, table: &str, set: &str, condition: &str) -> String {
        format!("UPDATE {} SET {set} WHERE {condition}", self.by_index(table, "PRIMARY"))
    }

    /// Like [`update`](Self::update), but skips the rows that it cannot `lock` at once. `key` is the
    /// first column of the primary key.
    pub(super) fn update_unless_locked(
        &self,
        (table, key): (&str, &str),
        set: &str,
        condition: &str,
        lock: &str,
    ) -> String {
        let table = self.by_index(table, "PRIMARY");
        if self.postgres {
            let keys = format!("SELECT {key} FROM {table} WHERE {condition} {lock} SKIP LOCKED");
            return format!("UPDATE {table} SET {set} WHERE {key} = ANY (ARRAY({keys}))");
        }
        // The limit keeps MySQL from merging the subquery into the statement that updates its table.
        let keys = format!(
            "SELECT {key} AS unlocked_key, name AS unlocked_name FROM {table} WHERE {condition} \
             LIMIT 1000000 {lock} SKIP LOCKED"
        );
        format!(
            "UPDATE ({keys}) unlocked STRAIGHT_JOIN {table} \
             ON {key} = unlocked_key AND name = unlocked_name SET {set}"
        )
    }

    /// Updates `table` from the one row of `source`. The assignments must not depend on each other.
    pub(super) fn update_from(
        &self,
        table: &str,
        source: &str,
        set: &str,
        condition: &str,
    ) -> String {
        if self.postgres {
            format!("UPDATE {table} SET {set} FROM {source} WHERE {condition}")
        } else {
            format!("UPDATE {table}, {source} SET {set} WHERE {condition}")
        }
    }

    /// Inserts the rows of `names` that are missing. A new row's last token is the current time, which
    /// exceeds the tokens of any deleted row. On MySQL, this also locks the existing rows.
    pub(super) fn insert_missing(&self, table: &str, names: &[&Name]) -> Statement {
        let now = self.now;
        let insert = format!("INSERT INTO {table} (name, last_token, expires_at)");
        self.statement(|values| match names {
            _ if !self.postgres => {
                let row = |name: &&Name| format!("({}, {now}, 0)", values.of(*name));
                let rows: Vec<_> = names.iter().map(row).collect();
                format!("{insert} VALUES {} ON DUPLICATE KEY UPDATE name = name", rows.join(", "))
            }
            [name] => {
                format!("{insert} VALUES ({}, {now}, 0) ON CONFLICT DO NOTHING", values.of(*name))
            }
            // The insert would wait for a row that is being changed. It is sorted, so that two clients
            // do not wait for each other.
            _ => format!(
                "{insert} SELECT wanted, {now}, 0 FROM unnest({}) wanted \
                 WHERE (SELECT 1 FROM {table} WHERE name = wanted) IS NULL \
                 ORDER BY wanted ON CONFLICT DO NOTHING",
                values.array(&Vec::from_iter(names.iter().map(|name| (*name).into())))
            ),
        })
    }
}
