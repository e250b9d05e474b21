//! S3-compatible servers, and their flaws.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use leasehold::raw::default_env;
use leasehold::{ErrorKind, Name, block_on};
use leasehold_aws::S3Url;
use leasehold_testkit::cases;
use leasehold_testkit::leasehold_record::{Key, Record, RecordBackend, Traffic};
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::AwsServer;

use super::{Case, forward, response, serve};
use crate::doctor::assert_findings;
use crate::records;
use crate::support::{TIMEOUT, acquire, acquire_error, connect, eventually};

pub(super) const SEAWEEDFS_CASES: &[Case] = cases![server_that_enforces_all_conditions_is_swept];
pub(super) const MINIO_CASES: &[Case] = cases![
    minio_is_never_swept,
    server_that_ignores_a_condition_is_refused,
    throttling_is_retried_within_the_wait,
    new_client_waits_for_a_server_that_is_silent_at_first,
    missing_date_is_an_error,
    one_date_in_the_future_does_not_prolong_a_lease,
    missing_bucket_and_wrong_region_show_the_fix,
    record_of_another_name_is_not_overwritten,
    doctor_finds_a_server_that_rejects_every_update,
    listing_outlasts_the_timeout_of_a_request,
    listing_reads_only_the_objects_that_have_changed,
    requests_are_counted,
    one_try_replaces_a_dead_holder,
];

fn backend(url: &str) -> Arc<dyn RecordBackend> {
    S3Url::parse(url).and_then(|url| url.backend(&default_env()?)).expect("a backend")
}

fn with_prefix(url: &str, prefix: &str) -> String {
    url.replace("@locks?", &format!("@locks/{prefix}?"))
}

/// Returns the URL of `server` behind a proxy, in which `respond` handles each request.
fn behind(server: &AwsServer, respond: impl Fn(&str) -> String + Send + Sync + 'static) -> String {
    server.url_at(&serve(respond).to_string())
}

fn server_that_enforces_all_conditions_is_swept(server: &AwsServer) {
    let url = server.url();
    // It creates its first volume at the first write.
    let _lease =
        block_on(connect(&url).lock("first").wait(TIMEOUT).into_future()).expect("a lease");
    assert_findings(&url, &["info REACHED: bucket locks at http://127.0.0.1"]);
    records::assert_conditions_are_enforced(&url, &*backend(&url));
    records::assert_unused_records_are_swept(&backend(&url));
}

fn minio_is_never_swept(server: &AwsServer) {
    assert!(!block_on(backend(&server.url()).can_sweep()).expect("a response"));
    assert_findings(&server.url(), &["info REACHED: bucket locks", "info NO_SWEEP: ignores"]);
}

fn server_that_ignores_a_condition_is_refused(server: &AwsServer) {
    let address = server.address();
    for (header, condition) in
        [("if-none-match", "does not exist"), ("if-match", "has not changed")]
    {
        let url = behind(server, move |request| match forward(address, request) {
            refused
                if refused.starts_with("HTTP/1.1 412")
                    && request.contains(&format!("\n{header}:")) =>
            {
                refused.replacen("412 Precondition Failed", "200 OK\r\netag: \"a\"", 1)
            }
            response => response,
        });
        assert_eq!(acquire_error(&url, condition).kind(), ErrorKind::Unsupported);
    }
}

fn throttling_is_retried_within_the_wait(server: &AwsServer) {
    let address = server.address();
    let requests = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&requests);
    let url = behind(server, move |request| match counter.fetch_add(1, Ordering::Relaxed) {
        0..5 => response("503 Slow Down", "<Error><Code>SlowDown</Code></Error>"),
        _ => forward(address, request),
    });
    let client = connect(&url);
    let error = block_on(client.lock("throttled").try_acquire()).expect_err("it does not wait");
    assert!(error.kind() == ErrorKind::StoreUnavailable && error.message().contains("SlowDown"));
    let _lease = block_on(client.lock("throttled").wait(TIMEOUT).into_future()).expect("a lease");
}

/// That is how one of several servers behaves if it is cut off from its database.
fn new_client_waits_for_a_server_that_is_silent_at_first(server: &AwsServer) {
    let address = server.address();
    let is_first = AtomicBool::new(true);
    let url = behind(server, move |request| {
        if is_first.swap(false, Ordering::Relaxed) {
            String::new()
        } else {
            forward(address, request)
        }
    });
    let client = connect(&url);
    let _lease = block_on(client.lock("silent").wait(TIMEOUT).into_future()).expect("a lease");
}

fn missing_date_is_an_error(server: &AwsServer) {
    let address = server.address();
    let url =
        behind(server, move |request| forward(address, request).replace("\nDate:", "\nX-Date:"));
    let error = block_on(connect(&url).lock("a").try_acquire()).expect_err("no clock");
    assert!(error.message().contains("no valid Date header"), "{error}");
}

fn one_date_in_the_future_does_not_prolong_a_lease(server: &AwsServer) {
    let address = server.address();
    let is_first = AtomicBool::new(true);
    let url = behind(server, move |request| {
        let response = forward(address, request);
        if is_first.swap(false, Ordering::Relaxed) {
            return response.replace("\nDate:", "\nDate: Fri, 01 Jan 2100 00:00:00 GMT\r\nX-Date:");
        }
        response
    });
    let mut holder = records::holder(&url, "misdated", 2000, &[]);
    holder.wait_for("granted");
    holder.kill();
    let next = connect(&server.url()).lock("misdated").wait(TIMEOUT);
    let _lease = block_on(next.into_future()).expect("the lease expires");
}

fn missing_bucket_and_wrong_region_show_the_fix(server: &AwsServer) {
    let command = format!(
        "aws s3 mb s3://typo --region us-east-1 --endpoint-url http://{}",
        server.address()
    );
    acquire_error(&server.url().replace("@locks", "@typo"), &command);
    let moved =
        response("301 Moved\r\nx-amz-bucket-region: eu-west-1", "<Code>PermanentRedirect</Code>");
    acquire_error(&behind(server, move |_| moved.clone()), "use s3://***@locks?region=eu-west-1");
}

/// A server on a file system that ignores case would return it.
fn record_of_another_name_is_not_overwritten(server: &AwsServer) {
    let name = |text| Name::new(text).expect("a valid name");
    let (backend, key, record) =
        (backend(&server.url()), Key::lock(&name("case")), Record::empty(&name("CASE")));
    block_on(backend.write(&key, None, &record, Traffic::Requests)).expect("a response");
    let error = block_on(connect(&server.url()).lock("case").try_acquire()).expect_err("an error");
    assert!(error.message().contains("the record of \"CASE\""), "{error}");
}

fn doctor_finds_a_server_that_rejects_every_update(server: &AwsServer) {
    let address = server.address();
    let url = behind(server, move |request| {
        if request.contains("\nif-match:") {
            return response("412 Precondition Failed\r\ndate: Thu, 01 Jan 2026 00:00:00 GMT", "");
        }
        forward(address, request)
    });
    assert_findings(&url, &["error UNSUPPORTED: whose condition holds", "info REACHED: bucket"]);
}

/// It has three pages, which take 2 s each.
fn listing_outlasts_the_timeout_of_a_request(server: &AwsServer) {
    let backend = backend(&with_prefix(&server.url(), "pages"));
    for index in 0..500 {
        let name = Name::new(format!("a{index}")).expect("a valid name");
        let (key, record) = (Key::lock(&name), Record::empty(&name));
        block_on(backend.write(&key, None, &record, Traffic::Requests)).expect("a response");
    }
    let address = server.address();
    let url = behind(server, move |request| {
        if request.contains("list-type") {
            std::thread::sleep(std::time::Duration::from_secs(2));
        }
        forward(address, request)
    });
    let client = connect(&with_prefix(&url, "pages"));
    let _last = acquire(&client, "b", TIMEOUT);
    assert_eq!(block_on(client.list("", None, 10)).expect("a listing").len(), 1);
    assert!(block_on(client.list("..", None, 10)).expect("a listing").is_empty());
}

fn requests_are_counted(server: &AwsServer) {
    let proxy = Proxy::start(server.address());
    let url = with_prefix(&server.url_at(&proxy.address().to_string()), "counted");
    records::assert_request_counts(&url, &proxy);
}

fn one_try_replaces_a_dead_holder(server: &AwsServer) {
    records::assert_one_try_replaces_a_dead_holder(&server.url());
}

fn listing_reads_only_the_objects_that_have_changed(server: &AwsServer) {
    let address = server.address();
    let reads = Arc::new(AtomicU32::new(0));
    let proxy = serve({
        let reads = Arc::clone(&reads);
        move |request| {
            reads.fetch_add(request.contains("/scanned-idle").into(), Ordering::Relaxed);
            forward(address, request)
        }
    });
    let user = connect(&server.url());
    for name in ["scanned-idle", "scanned-used"] {
        block_on(acquire(&user, name, TIMEOUT).release());
    }
    let dashboard = connect(&server.url_at(&proxy.to_string()));
    let count = || block_on(dashboard.list("scanned-", None, 10)).expect("a listing").len();
    eventually("the locks are free", || count() == 0);
    let before = reads.load(Ordering::Relaxed);
    let _lease = acquire(&user, "scanned-used", TIMEOUT);
    assert_eq!(count(), 1);
    assert!(before > 0 && reads.load(Ordering::Relaxed) == before);
}
