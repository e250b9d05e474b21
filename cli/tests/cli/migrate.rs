//! `migrate`, as far as it needs no database server.

use crate::support::Fixture;

#[test]
fn print_writes_the_dialects_sql_without_connecting() {
    let fixture = Fixture::new();
    for (scheme, schema, name_type) in
        [("postgres", "\"public\".", "BYTEA"), ("mysql", "", "VARBINARY")]
    {
        let url = format!("{scheme}://app:canary@127.0.0.1:1/orders?table_prefix=app_");
        let output = fixture.run(["migrate", "--print", &url]);
        assert_eq!((output.code(), &*output.stderr), (Some(0), ""), "{output:?}");
        let create = |table| format!("IF NOT EXISTS {schema}{table} (");
        let tables = ["app_locks", "app_holders", "app_waiters", "app_kv"].map(create);
        for expected in tables.iter().map(String::as_str).chain([name_type]) {
            assert!(output.stdout_text().contains(expected), "{}", output.stdout_text());
        }
        let output = fixture.run(["migrate", "--store", &url]);
        assert_eq!((output.code(), output.stdout_text()), (Some(69), ""), "{output:?}");
        assert!(!output.stderr.contains("canary"), "{output:?}");
    }
}

#[test]
fn other_stores_are_rejected() {
    let fixture = Fixture::new();
    for arguments in [&["migrate"][..], &["migrate", "--print", "--store", "redis://127.0.0.1:1"]] {
        let output = fixture.run(arguments);
        assert_eq!((output.code(), output.stdout_text()), (Some(64), ""), "{output:?}");
        assert!(output.stderr.contains("postgres:// and mysql://"), "{output:?}");
    }
    assert!(!fixture.path("locks.db").exists());
}
