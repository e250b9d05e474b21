//! PostgreSQL's search path, which differs between roles and sessions, must not select a table.

use leasehold::fencing::sql::{FencingTable, Vendor};
use leasehold::{ErrorKind, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::postgres;
use leasehold_testkit::postgres::{Client, NoTls};
use leasehold_testkit::server::SqlServer;

use super::connecting::{create_user, url};
use super::{Case, parse};
use crate::support::{TTL, acquire, acquire_error, connect, is_busy};

pub(super) const CASES: &[Case] = cases![
    roles_with_their_own_schemas_share_the_tables,
    search_path_in_the_url_names_the_schema,
    shedlock_uses_the_only_table_of_its_name,
    fencing_table_must_be_unique_or_qualified,
];

fn schemas_with(server: &SqlServer, table: &str) -> Vec<String> {
    let query = format!("SELECT schemaname FROM pg_tables WHERE tablename = '{table}' ORDER BY 1");
    server.connect().run(&query)
}

fn roles_with_their_own_schemas_share_the_tables(server: &SqlServer) {
    let mut admin = server.connect();
    let [web, worker] = ["web", "worker"].map(|role| {
        create_user(server, role);
        admin.run(&format!("CREATE SCHEMA AUTHORIZATION {role}"));
        url(server, &format!("{role}:canary"), "table_prefix=roles_")
    });
    assert_eq!(acquire_error(&web, "schema=").kind(), ErrorKind::StoreFailed);

    admin.run(&format!("SET search_path = web; {}", parse(&web).create_tables_sql()));
    assert_eq!(acquire_error(&web, "schema=").kind(), ErrorKind::StoreFailed);
    admin.run(
        "GRANT ALL ON public.roles_locks, public.roles_holders, public.roles_waiters, public.roles_kv \
         TO web, worker",
    );
    let lease = acquire(&connect(&web), "x", TTL);
    assert!(is_busy(&connect(&worker), "x"));
    assert_eq!(schemas_with(server, "roles_locks"), ["public"]);
    assert!(admin.has_row(&super::check_lease_sql(&web), "x", lease.fencing_token().unwrap()));
}

fn search_path_in_the_url_names_the_schema(server: &SqlServer) {
    server.connect().run("CREATE SCHEMA \"My-App\"");
    let by_options = url(server, "leasehold", "options=-csearch_path%3D%22My-App%22,public");
    let _lease = acquire(&connect(&by_options), "x", TTL);
    assert!(is_busy(&connect(&url(server, "leasehold", "schema=My-App")), "x"));
}

fn shedlock_uses_the_only_table_of_its_name(server: &SqlServer) {
    let mut admin = server.connect();
    admin.run("CREATE SCHEMA billing; CREATE SCHEMA reports");
    let unqualified = url(server, "leasehold", "dialect=shedlock&table=jobs");
    let _lease = acquire(&connect(&format!("{unqualified}&schema=billing")), "x", TTL);
    // Another session's temporary table is not a candidate.
    admin.run("CREATE TEMPORARY TABLE jobs (x int)");
    assert!(is_busy(&connect(&unqualified), "x"));
    admin.run(&parse(&unqualified).create_tables_sql());
    assert_eq!(schemas_with(server, "jobs").len(), 2, "only billing and the temporary schema");

    admin.run("CREATE TABLE reports.jobs (LIKE billing.jobs)");
    acquire_error(&unqualified, "(billing.jobs, reports.jobs): add schema=");
    let findings = block_on(connect(&unqualified).diagnose()).expect("findings");
    assert!(findings.iter().any(|finding| finding.message.contains("ambiguous")), "{findings:?}");
}

fn fencing_table_must_be_unique_or_qualified(server: &SqlServer) {
    server.connect().run("CREATE SCHEMA east; CREATE SCHEMA west");
    let [mut east, mut west, mut temporary] = ["east", "west", "pg_temp"].map(|schema| {
        let mut session = Client::connect(&server.url(), NoTls).expect("a connection");
        session.batch_execute(&format!("SET search_path = {schema}")).expect("set");
        session
    });
    let table = |name| FencingTable::new(Vendor::Postgres, name).expect("a valid name");
    let validate = |session: &mut Client, name, token: i64| {
        session.execute(&table(name).validate()[0], &[&"account", &token])
    };
    let assert_fails = |error: Option<postgres::Error>, expected: &str| {
        assert!(format!("{error:?}").contains(expected), "{error:?}");
    };

    assert_fails(temporary.batch_execute(&table("Fences").create()).err(), "temporary");
    east.batch_execute(&table("Fences").create()).expect("created");
    assert_eq!(validate(&mut east, "Fences", 7).expect("accepted"), 1);
    assert_fails(west.batch_execute(&table("Fences").create()).err(), "(found in east)");
    assert_eq!(schemas_with(server, "fences"), ["east"]);

    west.batch_execute(&table("west.Fences").create()).expect("created");
    assert_fails(validate(&mut west, "Fences", 6).err(), "ambiguous");
    assert_eq!(validate(&mut west, "east.Fences", 6).expect("rejected"), 0);
    assert_eq!(validate(&mut west, "east.Fences", 8).expect("accepted"), 1);
}
