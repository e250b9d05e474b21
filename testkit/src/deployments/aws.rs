//! MinIO as an S3 server, and dynalite, which imitates DynamoDB.

use std::net::SocketAddr;

use leasehold::raw::default_env;
use leasehold_aws::{DynamoDbUrl, S3Url};

use super::records::{quoted_write_of, remove_records};
use super::{Deployment, Kind, isolate_by_path, isolate_by_prefix};
use crate::server::{AwsKind, AwsServer};
use crate::suite::Need;
use crate::tier::Tier;

pub(super) const S3: Kind = Kind {
    name: "s3",
    server: "minio",
    tier: Tier::Rest,
    schemes: &["s3"],
    start: || Ok(Box::new(AwsServer::start(AwsKind::Minio)?)),
    isolate: isolate_by_path,
    remove: |url| remove_records(&*S3Url::parse(url)?.backend(&default_env()?)?),
};

pub(super) const DYNAMODB: Kind = Kind {
    name: "dynamodb",
    server: "dynalite",
    tier: Tier::Rest,
    schemes: &["dynamodb"],
    start: || Ok(Box::new(AwsServer::start(AwsKind::Dynalite)?)),
    isolate: isolate_by_prefix,
    remove: |url| remove_records(&*DynamoDbUrl::parse(url)?.backend(&default_env()?)?),
};

impl Deployment for AwsServer {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address()]
    }

    fn url_with(&self, hosts: &str) -> String {
        self.url_at(hosts)
    }

    fn offers(&self) -> &[Need] {
        let all = &[Need::Processes, Need::Persistence, Need::Proxy, Need::Restart];
        // It keeps its tables in memory.
        if self.kind() == AwsKind::Dynalite { &all[..3] } else { all }
    }

    fn restart(&self) {
        self.restart();
    }

    fn encoded_name(&self, name: &str) -> String {
        match self.kind() {
            AwsKind::Dynalite => quoted_write_of(name),
            AwsKind::Minio | AwsKind::SeaweedFs => quoted_write_of(name).replace('\\', ""),
        }
    }
}
