//! Credentials that rotate.

use std::sync::{Arc, Mutex};

use leasehold::testing::TestStore;
use leasehold::{
    BoxFuture, Client, ClientOptions, Credentials, CredentialsProvider, Error, ErrorKind, Result,
    block_on,
};
use leasehold_testkit::cases;
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::Case;

use super::{LONG_TTL, Outcome, assert_works, setup};
use crate::support::{TTL, acquire, acquire_error, connect, eventually};

pub(super) const CASES: &[Case<fn() -> Outcome>] = cases![
    password_file_is_read_again,
    provider_is_called_for_new_connections,
    hanging_provider_does_not_stop_renewals,
    provider_errors_are_reported,
    other_stores_reject_a_provider,
];

/// Returns its result, or hangs if it has none.
#[derive(Debug)]
struct Provider(Mutex<Option<Result<Credentials>>>);

impl CredentialsProvider for Provider {
    fn credentials(&self) -> BoxFuture<'_, Result<Credentials>> {
        match self.0.lock().expect("not poisoned").clone() {
            Some(result) => Box::pin(std::future::ready(result)),
            None => Box::pin(std::future::pending()),
        }
    }
}

fn token(password: &str) -> Result<Credentials> {
    Ok(Credentials::new(password).username("locks"))
}

fn client_with(url: &str, result: Result<Credentials>) -> (Client, Arc<Provider>) {
    let provider = Arc::new(Provider(Mutex::new(Some(result))));
    let options = ClientOptions::default().credentials(Arc::clone(&provider) as _);
    (leasehold::connect_with(url, options).expect("a client"), provider)
}

/// Starts a server that admits the user `locks` with the password `first`.
fn start() -> Result<RedisServer, String> {
    RedisServer::start(&setup().password("admin").user("locks", "first", "~* &* +@all"))
}

/// Replaces the password and closes the connections, as a managed service does when a token expires.
fn rotate(server: &RedisServer, password: &str) {
    server.admin(&["ACL", "SETUSER", "locks", "resetpass", &format!(">{password}")]);
    assert!(server.admin(&["CLIENT", "KILL", "USER", "locks"]).integer() > 0);
}

fn password_file_is_read_again() -> Outcome {
    let server = start()?;
    let file = server.dir().join("password");
    let url = format!("redis://locks@{}?password_file={}", server.address(), file.display());
    assert_eq!(acquire_error(&url, "password file").kind(), ErrorKind::InvalidInput);
    std::fs::write(&file, "first\n").expect("written");
    let client = connect(&url);
    assert_works(&client);
    std::fs::write(&file, "second\n").expect("written");
    rotate(&server, "second");
    assert_works(&client);
    Ok(())
}

fn provider_is_called_for_new_connections() -> Outcome {
    let server = start()?;
    let (client, provider) = client_with(&format!("redis://{}", server.address()), token("first"));
    let lease = acquire(&client, "kept", LONG_TTL);
    *provider.0.lock().expect("not poisoned") = Some(token("second"));
    rotate(&server, "second");
    assert_works(&client);
    assert!(lease.is_held());
    Ok(())
}

fn hanging_provider_does_not_stop_renewals() -> Outcome {
    let server = start()?;
    let (client, provider) = client_with(&format!("redis://{}", server.address()), token("first"));
    let lease = acquire(&client, "kept", LONG_TTL);
    block_on(lease.extend(LONG_TTL)).expect("renewed");
    *provider.0.lock().expect("not poisoned") = None;
    rotate(&server, "first");
    eventually("a renewal succeeds", || block_on(lease.extend(LONG_TTL)).is_ok());
    Ok(())
}

fn provider_errors_are_reported() -> Outcome {
    let server = start()?;
    let url = format!("redis://{}", server.address());
    for (result, kind, expected) in [
        (Err(Error::invalid_input("no token")), ErrorKind::StoreUnavailable, "no token"),
        (token("canary"), ErrorKind::StoreFailed, "WRONGPASS"),
    ] {
        let (client, _) = client_with(&url, result);
        let error = client.lock("a").ttl(TTL).acquire_blocking().expect_err("an error");
        let text = format!("{error:?} {:?}", token("canary"));
        assert!(
            error.kind() == kind && text.contains(expected) && !text.contains("canary"),
            "{text}"
        );
    }
    Ok(())
}

fn other_stores_reject_a_provider() -> Outcome {
    let provider = Arc::new(Provider(Mutex::new(None)));
    let options = ClientOptions::default().credentials(provider);
    let urls = [
        "memory://",
        "sqlite:///a.db",
        "redlock://a,b,c",
        #[cfg(feature = "etcd")]
        "etcd://a",
        #[cfg(feature = "zookeeper")]
        "zookeeper://a",
    ];
    let custom = TestStore::new().expect("a store").client_with(options.clone());
    for result in
        urls.map(|url| leasehold::connect_with(url, options.clone())).into_iter().chain([custom])
    {
        let error = result.expect_err("rejected");
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
        assert!(error.message().contains("credentials provider"), "{error}");
    }
    Ok(())
}
