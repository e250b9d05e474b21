//! Clients that poll, because they get no notifications, say so in their capabilities.

use leasehold::Client;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::{Pgbouncer, Shared, SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use crate::support::{TTL, acquire, connect, eventually};

pub(super) fn test(server: Shared<SqlServer>) -> Test {
    let run = move || completion("pgbouncer", server.get().and_then(push_is_false_if_waiters_poll));
    Test::new(Tier::Rest, "pgbouncer::push_is_false_if_waiters_poll", run)
}

fn push_is_false_if_waiters_poll(server: &SqlServer) -> Result<(), String> {
    assert_eq!(server.kind(), SqlKind::Postgres);
    let push = |client: &Client| client.capabilities().expect("capabilities").push;
    assert!(push(&connect(&server.url())));
    assert!(!push(&connect(&format!("{}?listen=no", server.url()))));
    assert!(!push(&connect("mysql://user@host/database")));

    let pooler = Pgbouncer::start(server)?;
    let url = server.url_with(&format!("127.0.0.1:{}", pooler.port()));
    let client = connect(&format!("{url}?table_prefix=pooled_"));
    let lease = acquire(&client, "x", TTL);
    std::thread::scope(|scope| {
        scope.spawn(|| acquire(&client, "x", TTL));
        eventually("the client finds that no notification arrives", || !push(&client));
        drop(lease);
    });
    Ok(())
}
