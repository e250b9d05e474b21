//! DynamoDB, as far as dynalite imitates it.

use std::sync::atomic::{AtomicU32, Ordering};

use leasehold::raw::default_env;
use leasehold::{ErrorKind, block_on};
use leasehold_aws::DynamoDbUrl;
use leasehold_testkit::cases;
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::AwsServer;
use serde_json::json;

use super::{Case, forward, response, serve};
use crate::doctor::assert_findings;
use crate::records;
use crate::support::{TIMEOUT, TTL, acquire, acquire_error, connect};

pub(super) const CASES: &[Case] = cases![
    conditions_are_enforced,
    server_that_ignores_conditions_is_refused,
    reads_are_consistent_and_throttling_is_retried,
    missing_or_unsuitable_table_shows_the_command,
    item_expires_an_hour_after_its_lease,
    application_data_is_not_overwritten,
    doctor_names_the_account,
    requests_are_counted,
    one_try_replaces_a_dead_holder,
];

fn conditions_are_enforced(server: &AwsServer) {
    let backend = DynamoDbUrl::parse(&server.url()).and_then(|url| url.backend(&default_env()?));
    records::assert_conditions_are_enforced(&server.url(), &*backend.expect("a backend"));
}

fn server_that_ignores_conditions_is_refused(server: &AwsServer) {
    let address = server.address();
    // The same length, and always true.
    let ignoring = serve(move |request| {
        forward(address, &request.replace("attribute_not_exists(id)", "attribute_not_exists(xx)"))
    });
    let error = acquire_error(&server.url_at(&ignoring.to_string()), "ignores the condition");
    assert_eq!(error.kind(), ErrorKind::Unsupported);
}

/// dynalite is always consistent, so only the request can show it.
fn reads_are_consistent_and_throttling_is_retried(server: &AwsServer) {
    let address = server.address();
    let requests = AtomicU32::new(0);
    let proxy = serve(move |request| {
        let is_read = request.contains(".GetItem") || request.contains(".Scan");
        if is_read && !request.contains("\"ConsistentRead\":true") {
            return response("400 Bad Request", "");
        }
        if requests.fetch_add(1, Ordering::Relaxed) < 4 {
            return response("400 Bad Request", r##"{"__type": "a#ThrottlingException"}"##);
        }
        forward(address, request)
    });
    let client = connect(&server.url_at(&proxy.to_string()));
    let _lease = block_on(client.lock("throttled").wait(TIMEOUT).into_future()).expect("a lease");
    assert_eq!(block_on(client.list("throttled", None, 10)).expect("a listing").len(), 1);
}

fn missing_or_unsuitable_table_shows_the_command(server: &AwsServer) {
    let command = "aws dynamodb create-table --table-name typo --region us-east-1 --endpoint-url";
    acquire_error(&server.url().replace("@locks", "@typo"), command);
    server.create_table("orders", "order_id");
    acquire_error(&server.url().replace("@locks", "@orders"), "the string `id` as its only key");
}

fn item_expires_an_hour_after_its_lease(server: &AwsServer) {
    let lease = acquire(&connect(&server.url()), "expiring", TTL);
    let request = json!({"TableName": "locks", "Key": {"id": {"S": "lock/expiring"}}});
    let item = server.call("GetItem", &request)["Item"].take();
    let expiry: u64 =
        item["expires_at"]["N"].as_str().and_then(|it| it.parse().ok()).expect("a time");
    let granted = lease.fencing_token().expect("a token") / 1_000_000;
    assert!((3600 + TTL.as_secs()..3700 + TTL.as_secs()).contains(&(expiry - granted)), "{item}");
}

fn application_data_is_not_overwritten(server: &AwsServer) {
    server.call("PutItem", &json!({"TableName": "locks", "Item": {"id": {"S": "lock/data"}}}));
    let error = block_on(connect(&server.url()).lock("data").try_acquire()).expect_err("an error");
    assert!(error.message().contains("was not written by leasehold"), "{error}");
}

fn doctor_names_the_account(server: &AwsServer) {
    let reached = "info REACHED: arn:aws:dynamodb:us-east-1:000000000000:table/locks";
    assert_findings(&server.url(), &[reached, "info NO_SWEEP: no time to live"]);
}

fn requests_are_counted(server: &AwsServer) {
    let proxy = Proxy::start(server.address());
    records::assert_request_counts(&server.url_at(&proxy.address().to_string()), &proxy);
}

fn one_try_replaces_a_dead_holder(server: &AwsServer) {
    records::assert_one_try_replaces_a_dead_holder(&server.url());
}
