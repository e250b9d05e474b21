//! Reads and writes key-value entries. Each read returns rows of name, last token and state, and
//! the clock.

use leasehold_engine::Name;

use super::Statements;
use crate::script::{Script, Statement};

impl Statements {
    fn select_entries(&self, state: &str, condition: &str) -> String {
        format!(
            "SELECT {}, last_token, {state} FROM {} WHERE {condition}",
            self.hex_name(),
            self.kv
        )
    }

    fn read_entries(&self, state: &str, condition: &str) -> String {
        self.after_clock(&self.select_entries(state, condition))
    }

    pub(crate) fn read_entry(&self, name: &Name) -> String {
        self.read_entries("state", &self.literals().any("name", [name]))
    }

    /// Reads entries without their states.
    pub(crate) fn read_versions(&self, names: &[Name]) -> String {
        self.read_entries("NULL", &self.literals().any("name", names))
    }

    /// Reads, in order, up to `limit` entries that may exist.
    pub(crate) fn list_entries(&self, prefix: &str, after: Option<&Name>, limit: usize) -> String {
        let range = self.name_range(prefix, after);
        let now = self.now;
        self.read_entries(
            "state",
            &format!("{range} AND expires_at > {now} ORDER BY name LIMIT {limit}"),
        )
    }

    /// Starts a transaction, and locks and reads an entry's row.
    pub(crate) fn lock_entry(&self, name: &Name) -> Script {
        let select = self.statement(|values| {
            let condition = format!("name = {} {}", values.of(name), self.for_update());
            self.select_entries("state", &condition)
        });
        self.begin(
            None,
            [
                self.awaiting_rows(&self.kv, [name]),
                self.insert_missing(&self.kv, &[name]),
                select,
                Statement::Text(format!("SELECT {}", self.clock)),
            ],
        )
    }

    pub(crate) fn write_entry(
        &self,
        name: &Name,
        last_token: u64,
        expires_at: u64,
        state: String,
    ) -> Statement {
        self.statement(|values| {
            let set = format!(
                "last_token = {}, expires_at = {}, state = {}",
                values.number(last_token),
                values.number(expires_at),
                values.of(state)
            );
            self.update(&self.kv, &set, &values.any("name", [name]))
        })
    }
}
