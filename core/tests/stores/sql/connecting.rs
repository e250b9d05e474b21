//! Credentials, privileges and TLS.

use std::sync::{Arc, Mutex};

use leasehold::{
    BoxFuture, ClientOptions, Credentials, CredentialsProvider, Error, ErrorKind, ReleaseStatus,
    Result, block_on,
};
use leasehold_testkit::cases;
use leasehold_testkit::server::{SqlKind, SqlServer};
use leasehold_testkit::tempdir;

use super::{Case, parse};
use crate::support::{TTL, acquire, acquire_error, connect};

pub(super) const CASES: &[Case] = cases![
    minimal_role_works_once_the_tables_exist,
    wrong_credentials_are_reported,
    password_file_is_read_for_each_connection,
    provider_is_called_for_each_connection,
    server_certificate_is_verified,
    concurrent_clients_create_the_tables_once,
];

/// Returns the name by which SQL refers to `user`.
fn role(server: &SqlServer, user: &str) -> String {
    match server.kind() {
        SqlKind::Postgres => user.to_owned(),
        _ => format!("{user}@'127.0.0.1'"),
    }
}

/// Creates a user with the password `canary`, who may connect and do nothing else.
pub(super) fn create_user(server: &SqlServer, user: &str) {
    let role = role(server, user);
    server.connect().run(&match server.kind() {
        SqlKind::Postgres => format!("CREATE USER {role} PASSWORD 'canary'"),
        // MySQL admits a user to a database only with some privilege in it.
        _ => format!(
            "CREATE USER {role} IDENTIFIED BY 'canary'; GRANT SELECT ON leasehold.* TO {role}"
        ),
    });
}

/// Creates the tables with `prefix`, and grants `user` the privileges that docs/stores/sql.md lists.
pub(super) fn migrate(server: &SqlServer, prefix: &str, user: &str) {
    let mut admin = server.connect();
    admin.run(&parse(&format!("{}?table_prefix={prefix}", server.url())).create_tables_sql());
    for table in ["locks", "holders", "waiters", "kv"] {
        let role = role(server, user);
        admin.run(&format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {prefix}{table} TO {role}"));
    }
}

pub(super) fn url(server: &SqlServer, credentials: &str, query: &str) -> String {
    format!("{}?{query}", server.url().replace("leasehold@", &format!("{credentials}@")))
}

fn minimal_role_works_once_the_tables_exist(server: &SqlServer) {
    create_user(server, "minimal");
    let url = url(server, "minimal:canary", "table_prefix=minimal_");
    assert_eq!(acquire_error(&url, "leasehold migrate").kind(), ErrorKind::StoreFailed);
    migrate(server, "minimal_", "minimal");
    let (holder, waiter) = (connect(&url), connect(&url));
    let lease = acquire(&holder, "x", TTL);
    std::thread::scope(|scope| {
        let successor = scope.spawn(|| acquire(&waiter, "x", TTL));
        block_on(lease.extend(TTL)).expect("renewed");
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        assert!(
            successor.join().expect("granted").fencing_token().unwrap()
                > lease.fencing_token().unwrap()
        );
    });
    let env = leasehold::raw::default_env().expect("a runtime");
    let store = leasehold::internal::SqlStore::new(&parse(&url), &env).expect("a store");
    block_on(store.sweep()).expect("swept");
}

fn wrong_credentials_are_reported(server: &SqlServer) {
    create_user(server, "mistyped");
    let error = acquire_error(&url(server, "mistyped:canary2", ""), "user and password");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    let error = acquire_error(&format!("{}_absent", server.url()), "absent");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
}

fn password_file_is_read_for_each_connection(server: &SqlServer) {
    create_user(server, "rotated");
    migrate(server, "rotated_", "rotated");
    let dir = tempdir("password").expect("a directory");
    let file = dir.path().join("password");
    std::fs::write(&file, "outdated\n").expect("a file");
    let query = format!("table_prefix=rotated_&password_file={}", file.display());
    let client = connect(&url(server, "rotated", &query));
    assert_eq!(block_on(client.ping()).expect_err("rejected").kind(), ErrorKind::StoreFailed);
    std::fs::write(&file, "canary\n").expect("a file");
    crate::support::eventually("the new password is used", || block_on(client.ping()).is_ok());
}

/// Returns its password for the user `provided`, or fails if it has none.
#[derive(Debug)]
struct Provider(Mutex<Option<&'static str>>);

impl CredentialsProvider for Provider {
    fn credentials(&self) -> BoxFuture<'_, Result<Credentials>> {
        let password = *self.0.lock().expect("not poisoned");
        Box::pin(async move {
            let password = password.ok_or(Error::invalid_input("no token"))?.to_owned();
            Ok(Credentials::new(password).username("provided"))
        })
    }
}

fn provider_is_called_for_each_connection(server: &SqlServer) {
    create_user(server, "provided");
    migrate(server, "provided_", "provided");
    let provider = Arc::new(Provider(Mutex::new(Some("outdated"))));
    let options = ClientOptions::default().credentials(Arc::clone(&provider) as _);
    let client =
        leasehold::connect_with(&url(server, "unused:unused", "table_prefix=provided_"), options)
            .expect("a client");
    let error = block_on(client.ping()).expect_err("rejected");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    let text = format!("{error:?}");
    assert!(!text.contains("outdated") && !text.contains("'provided'"), "{text}");

    *provider.0.lock().expect("not poisoned") = Some("canary");
    crate::support::eventually("the new password is used", || block_on(client.ping()).is_ok());
    let lease = acquire(&client, "x", TTL * 10);
    // The first renewal opens a connection, with the previous credentials.
    *provider.0.lock().expect("not poisoned") = None;
    crate::support::eventually("a renewal succeeds", || block_on(lease.extend(TTL)).is_ok());
}

/// The server's certificate is for `localhost`.
fn server_certificate_is_verified(server: &SqlServer) {
    let file = |name: &str| server.dir().join(name).display().to_string();
    let by_address = |query: &str| format!("{}?table_prefix=tls_&{query}", server.url());
    let by_name = |query: &str| by_address(query).replace("127.0.0.1", "localhost");
    let (ca, cert, key) = (file("ca.crt"), file("client.crt"), file("client.key"));
    let verify_ca = format!("sslmode=verify-ca&sslrootcert={ca}");
    for url in [
        by_address("sslmode=require"),
        if server.kind() == SqlKind::Postgres {
            by_address(&verify_ca)
        } else {
            by_name(&verify_ca)
        },
        by_name(&format!("sslmode=verify-full&sslrootcert={ca}&sslcert={cert}&sslkey={key}")),
    ] {
        block_on(connect(&url).ping()).unwrap_or_else(|error| panic!("{url}: {error:?}"));
    }
    for url in [
        by_address(&format!("sslmode=verify-full&sslrootcert={ca}")),
        by_name(&format!("sslmode=verify-ca&sslrootcert={cert}")),
    ] {
        assert_eq!(acquire_error(&url, "TLS handshake").kind(), ErrorKind::StoreFailed, "{url}");
    }
}

fn concurrent_clients_create_the_tables_once(server: &SqlServer) {
    let url = format!("{}?table_prefix=first_use_", server.url());
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| block_on(acquire(&connect(&url), "x", TTL).release()));
        }
    });
}
