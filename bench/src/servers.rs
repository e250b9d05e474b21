//! The servers that are measured both with and without syncing to disk.

use leasehold_testkit::server::SqlKind;

/// Each with its label, and the options that it is started with.
pub(crate) const SQL: [(&str, SqlKind, &[&str]); 5] = [
    ("PostgreSQL", SqlKind::Postgres, &[]),
    ("PostgreSQL with fsync", SqlKind::Postgres, SqlKind::Postgres.durable_options()),
    ("MySQL", SqlKind::Mysql, &[]),
    ("MySQL with fsync", SqlKind::Mysql, SqlKind::Mysql.durable_options()),
    ("MariaDB", SqlKind::MariaDb, &[]),
];

#[cfg(feature = "etcd")]
pub(crate) const ETCD: [(&str, leasehold_testkit::server::EtcdSetup); 2] = {
    use leasehold_testkit::server::EtcdSetup;
    [("etcd", EtcdSetup::Single), ("etcd with fsync", EtcdSetup::Durable)]
};
