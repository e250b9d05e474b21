//! PostgreSQL, also behind pgbouncer, MariaDB and MySQL, with a pair of tables per namespace.

use std::net::{Ipv4Addr, SocketAddr};

use leasehold::internal::SqlStore;
use leasehold::internal::SqlUrl;

use super::{Deployment, Kind, extend_parameter};
use crate::server::{Pgbouncer, SqlKind, SqlServer};
use crate::tier::Tier;

pub(super) const POSTGRESQL: Kind = Kind {
    name: "postgresql",
    server: "postgresql",
    tier: Tier::Rest,
    schemes: &["postgres", "postgresql", "mysql", "mariadb"],
    start: || Ok(Box::new(SqlServer::start(SqlKind::Postgres)?)),
    isolate,
    remove: drop_tables,
};

pub(super) const PGBOUNCER: Kind = Kind {
    name: "pgbouncer",
    server: "pgbouncer",
    tier: Tier::Soak,
    start: || {
        let server = SqlServer::start(SqlKind::Postgres)?;
        Ok(Box::new(Pooled { pooler: Pgbouncer::start(&server)?, server }))
    },
    ..POSTGRESQL
};

pub(super) const MARIADB: Kind = Kind {
    name: "mariadb",
    server: "mariadb",
    start: || Ok(Box::new(SqlServer::start(SqlKind::MariaDb)?)),
    ..POSTGRESQL
};

pub(super) const MYSQL: Kind = Kind {
    name: "mysql",
    server: "mysql",
    tier: Tier::Soak,
    start: || Ok(Box::new(SqlServer::start(SqlKind::Mysql)?)),
    ..POSTGRESQL
};

fn isolate(url: &str, namespace: &str) -> String {
    extend_parameter(url, &["table_prefix", "table-prefix"], &format!("{namespace}_"))
}

fn drop_tables(url: &str) -> leasehold::Result<()> {
    let url = leasehold::parse_url(url)?;
    let url = url.downcast::<SqlUrl>().expect("the URL of a database");
    leasehold::block_on(SqlStore::new(url, &leasehold::raw::default_env()?)?.drop_tables())
}

impl Deployment for SqlServer {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![(Ipv4Addr::LOCALHOST, self.port()).into()]
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("{}://leasehold@{hosts}/leasehold", self.kind().scheme())
    }

    fn restart(&self) {
        self.restart();
    }

    fn encoded_name(&self, name: &str) -> String {
        name.bytes().map(|byte| format!("{byte:02x}")).collect()
    }
}

struct Pooled {
    pooler: Pgbouncer,
    server: SqlServer,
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
