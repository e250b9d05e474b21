//! PostgreSQL behind pgbouncer in transaction mode.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use leasehold_testkit::contract::UNIVERSAL_CASES;
use leasehold_testkit::server::{Pgbouncer, Shared, SqlKind, SqlServer, completion};
use libtest_mimic::Trial;

use crate::deployment::Deployment;
use crate::shared;

struct Pooled {
    pooler: Pgbouncer,
    server: SqlServer,
}

pub(super) fn trials() -> Vec<Trial> {
    let servers = Arc::new(Shared::new());
    let contract = UNIVERSAL_CASES.iter().enumerate().map(|(index, &(name, case))| {
        let servers = Arc::clone(&servers);
        let run =
            move |pooled: Arc<Pooled>| case(&format!("{}?table_prefix=case{index}_", pooled.url()));
        let run = move || completion("pgbouncer", servers.get(start).map(run));
        Trial::ignorable_test(format!("pgbouncer::universal::{name}"), run)
    });
    contract.chain(shared::trials("pgbouncer", "pgbouncer", start)).collect()
}

fn start() -> Result<Pooled, String> {
    let server = SqlServer::start(SqlKind::Postgres)?;
    Ok(Pooled { pooler: Pgbouncer::start(&server)?, server })
}

impl Deployment for Pooled {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![(Ipv4Addr::LOCALHOST, self.pooler.port()).into()]
    }

    fn url_with(&self, hosts: &str) -> String {
        self.server.url_with(hosts)
    }

    fn restart(&self) {
        self.server.restart();
    }

    fn encoded_name(&self, name: &str) -> String {
        self.server.encoded_name(name)
    }
}
