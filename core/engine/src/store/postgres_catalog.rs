//! Finds a PostgreSQL table by its name alone, in any schema.
//!
//! The search path differs between roles and sessions, so it must not choose a table on which
//! exclusion depends. ShedLock's table and the fencing tables belong to the application and can be in
//! any schema, so they are looked up in the catalog, which every role may read.

/// Returns the `FROM` and `WHERE` clauses for the tables named `table`, whose schemas are `nspname`.
/// Temporary tables are excluded, unless they are the session's own and `with_temporary` is set.
pub fn tables_named(table: &str, with_temporary: bool) -> String {
    let temporary = if with_temporary { " OR n.oid = pg_my_temp_schema()" } else { "" };
    format!(
        "FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
         WHERE relname = '{}' AND relkind IN ('r', 'p', 'v', 'f') \
         AND (relpersistence <> 't'{temporary})",
        table.to_ascii_lowercase()
    )
}

/// Returns one statement that runs `create` unless a schema already has a table named `table`, and
/// then runs `check`. Both are PL/pgSQL statements with their semicolons.
pub fn create_unless_found(table: &str, create: &str, check: &str) -> String {
    format!(
        "DO $$ BEGIN\nPERFORM pg_advisory_xact_lock(hashtext('leasehold schema'));\n\
         IF NOT EXISTS (SELECT 1 {}) THEN\n{create}\nEND IF;\n{check}END $$",
        tables_named(table, false)
    )
}
