//! What is specific to S3 and DynamoDB. The shared suites cover the lock protocol.

mod credentials;
mod dynamodb;
mod load;
mod s3;

use leasehold_testkit::server::{AwsKind, AwsServer, Shared};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;

use crate::http::{forward, response, serve};

type Case = suite::Case<fn(&AwsServer)>;

pub(crate) fn tests() -> Vec<Test> {
    let groups = [
        (AwsKind::SeaweedFs, s3::SEAWEEDFS_CASES),
        (AwsKind::Minio, &[s3::MINIO_CASES, credentials::CASES].concat()),
        (AwsKind::Dynalite, &[dynamodb::CASES, load::CASES].concat()),
    ];
    let on_server = |(kind, cases): (AwsKind, &[Case])| {
        let server = Shared::new(kind.name(), move || AwsServer::start(kind));
        suite::tests(Tier::Rest, kind.name(), cases, move |case| server.run(case))
    };
    groups.into_iter().flat_map(on_server).collect()
}
