//! PostgreSQL, MariaDB and MySQL. The contract suite covers the lock protocol on each.

mod connecting;
mod deposed;
mod failover;
mod libpq;
mod pooler;
mod search_path;
mod shedlock;
mod transactions;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use leasehold::StoreUrl;
use leasehold::internal::SqlUrl;
use leasehold_testkit::server::{SharedSqlServer, SqlKind, SqlServer, completion};
use leasehold_testkit::soak;
use libtest_mimic::Trial;

use crate::deployment::Deployment;
use crate::shared;

type Test = (&'static str, fn(&SqlServer));

macro_rules! tests {
    ($($test:ident),* $(,)?) => { &[$((stringify!($test), $test)),*] };
}
use tests;

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials =
        shared::trials("postgresql", "postgresql", || SqlServer::start(SqlKind::Postgres));
    trials.extend(shared::trials("mariadb", "mariadb", || SqlServer::start(SqlKind::MariaDb)));
    if soak() {
        trials.extend(shared::trials("mysql", "mysql", || SqlServer::start(SqlKind::Mysql)));
    }
    for kind in [SqlKind::Mysql, SqlKind::Postgres, SqlKind::MariaDb] {
        let server = Arc::new(SharedSqlServer::new(kind));
        trials.push(shedlock::trial(kind, &server));
        let mut tests = [connecting::TESTS, transactions::TESTS].concat();
        if kind == SqlKind::Postgres {
            tests.extend(search_path::TESTS.iter().chain(libpq::TESTS));
        }
        trials.extend(tests.iter().map(|&(name, test)| {
            let server = Arc::clone(&server);
            let run = move || completion(kind.name(), server.get().map(|server| test(&server)));
            Trial::ignorable_test(format!("{}::{name}", kind.name()), run)
        }));
    }
    trials.extend([failover::trials(), deposed::trials(), pooler::trials()].into_iter().flatten());
    trials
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

fn parse(url: &str) -> SqlUrl {
    StoreUrl::parse(url).expect("a URL").downcast::<SqlUrl>().expect("a database URL").clone()
}

fn check_lease_sql(url: &str) -> String {
    leasehold::fencing::sql::check_lease_sql(&url.parse().expect("a URL")).expect("a query")
}
