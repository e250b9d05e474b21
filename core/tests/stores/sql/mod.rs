//! PostgreSQL, MariaDB and MySQL. The contract suite covers the lock protocol on each.

mod blocked;
mod connecting;
mod costs;
mod crowd;
mod delays;
mod deposed;
mod doctor;
mod failover;
mod libpq;
mod load;
mod model;
mod neighbour;
mod pooler;
mod search_path;
mod shedlock;
mod switchover;
mod transactions;

use leasehold::internal::SqlUrl;
use leasehold_testkit::server::{Shared, SqlKind, SqlServer};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;

type Case = suite::Case<fn(&SqlServer)>;

pub(crate) fn tests() -> Vec<Test> {
    let mut tests = Vec::new();
    for kind in [SqlKind::Mysql, SqlKind::Postgres, SqlKind::MariaDb] {
        let server = Shared::new(kind.name(), move || SqlServer::start_with_tls(kind));
        tests.push(shedlock::test(kind, server.clone()));
        let mut cases = [
            connecting::CASES,
            transactions::CASES,
            blocked::CASES,
            delays::CASES,
            costs::CASES,
            load::CASES,
            model::CASES,
            neighbour::CASES,
        ]
        .concat();
        if kind == SqlKind::Postgres {
            cases.extend(search_path::CASES.iter().chain(libpq::CASES));
            tests.extend(pooler::tests(&server));
            let own = Shared::new(kind.name(), move || SqlServer::start(kind));
            tests
                .extend(suite::tests(Tier::Soak, kind.name(), crowd::CASES, move |it| own.run(it)));
        }
        tests.extend(suite::tests(Tier::Rest, kind.name(), &cases, move |case| server.run(case)));
    }
    tests.extend(
        [
            failover::tests(),
            switchover::tests(),
            deposed::tests(),
            doctor::tests(),
            neighbour::tests(),
        ]
        .into_iter()
        .flatten(),
    );
    tests
}

fn parse(url: &str) -> SqlUrl {
    leasehold::parse_url(url).expect("a URL").downcast::<SqlUrl>().expect("a database URL").clone()
}

fn check_lease_sql(url: &str) -> String {
    let url = leasehold::parse_url(url).expect("a URL");
    leasehold::fencing::sql::check_lease_sql(&url).expect("a query")
}
