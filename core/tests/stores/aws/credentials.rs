//! The credential chain and the variables. MinIO verifies the signatures.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use leasehold::block_on;
use leasehold_testkit::server::AwsServer;
use leasehold_testkit::{cases, tempdir};

use super::{Case, response, serve};
use crate::records::{holder, holder_error};
use crate::support::{TTL, acquire, acquire_error, eventually};

pub(super) const CASES: &[Case] = cases![
    variables_and_profiles_supply_credentials,
    container_credentials_are_refreshed_before_they_expire,
    failing_source_does_not_fall_through,
    variable_does_not_select_the_server,
    wrong_local_clock_does_not_matter,
    signature_error_does_not_quote_the_session_token,
];

const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", AwsServer::KEY_ID), ("AWS_SECRET_ACCESS_KEY", AwsServer::SECRET)];
const NO_METADATA: (&str, &str) = ("AWS_EC2_METADATA_DISABLED", "true");

fn url_without_key(server: &AwsServer) -> String {
    format!("s3://locks?endpoint=http://{}", server.address())
}

fn variables_and_profiles_supply_credentials(server: &AwsServer) {
    let url = url_without_key(server);
    holder(&url, "variables", 5000, &KEYS).wait_for("granted");

    let dir = tempdir("aws").expect("a directory");
    let file = dir.path().join("credentials").display().to_string();
    let profile = "[team]\naws_access_key_id = test\naws_secret_access_key = testtest\n";
    fs::write(&file, profile).expect("write the credentials");
    let variables =
        [("AWS_SHARED_CREDENTIALS_FILE", &*file), KEYS[0], ("AWS_SECRET_ACCESS_KEY", "wrong")];
    holder(&format!("{url}&profile=team"), "profile", 5000, &variables).wait_for("granted");
    assert!(holder_error(&url, &variables).contains("SignatureDoesNotMatch"));
    assert!(holder_error(&format!("{url}&profile=typo"), &variables).contains("typo"));
    let home = dir.path().display().to_string();
    assert!(
        holder_error(&url, &[NO_METADATA, ("HOME", &home)]).contains("found no AWS credentials")
    );
    let error = acquire_error(&server.url().replace("testtest", "canary"), "check the access key");
    assert!(!format!("{error:?}").contains("canary"));
}

fn container_credentials_are_refreshed_before_they_expire(server: &AwsServer) {
    let requests = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&requests);
    let agent = serve(move |_| {
        let number = counter.fetch_add(1, Ordering::Relaxed);
        let date = Command::new("date").args(["-u", "-d", "20 seconds", "+%FT%TZ"]).output();
        let expiry = String::from_utf8(date.expect("run date").stdout).expect("text");
        // A renewal must not wait for the refresh, which takes longer than the ttl.
        std::thread::sleep(std::time::Duration::from_secs(if number == 0 { 0 } else { 4 }));
        let keys = r#""AccessKeyId": "test", "SecretAccessKey": "testtest", "Token": """#;
        response("200 OK", &format!(r#"{{{keys}, "Expiration": "{}"}}"#, expiry.trim()))
    });
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*format!("http://{agent}/")),
        ("HOME", "/missing"),
    ];
    let mut holder = holder(&url_without_key(server), "container", 3000, &variables);
    holder.wait_for("granted");
    eventually("a refresh has begun", || requests.load(Ordering::Relaxed) == 2);
    std::thread::sleep(std::time::Duration::from_secs(4));
    holder.send_line("held");
    assert_eq!(holder.wait_for("held").trim_start_matches("held").trim(), "true");
}

/// The instance's role would work, but is another identity.
fn failing_source_does_not_fall_through(server: &AwsServer) {
    let sts = format!("http://{}", serve(|_| response("403 Forbidden", "")));
    let dir = tempdir("aws").expect("a directory");
    let token = dir.path().join("token").display().to_string();
    fs::write(&token, "token").expect("write the token");
    let variables = [
        ("HOME", "/missing"),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", &token),
        ("AWS_ENDPOINT_URL_STS", &sts),
    ];
    let error = holder_error(&url_without_key(server), &variables);
    assert!(error.contains("credentials of the web identity"), "{error}");

    let file = dir.path().join("credentials").display().to_string();
    fs::write(&file, "[default]\naws_access_key_id = test\n").expect("write the credentials");
    for (variable, expected) in [
        (("AWS_SHARED_CREDENTIALS_FILE", &*file), "no usable credentials"),
        (("AWS_CONFIG_FILE", &*file), "no usable credentials"),
        (("AWS_WEB_IDENTITY_TOKEN_FILE", &*token), "set AWS_ROLE_ARN"),
        (KEYS[0], "set both"),
    ] {
        let error =
            holder_error(&url_without_key(server), &[variable, NO_METADATA, ("HOME", "/missing")]);
        assert!(error.contains(expected), "{error}");
    }
}

fn variable_does_not_select_the_server(_: &AwsServer) {
    for (url, name) in [
        ("s3://locks", "AWS_ENDPOINT_URL"),
        ("dynamodb://locks?region=r", "AWS_ENDPOINT_URL_DYNAMODB"),
    ] {
        let error = holder_error(url, &[(name, "http://localhost:4566")]);
        assert!(
            error.contains(name) && error.contains("endpoint=http%3A%2F%2Flocalhost"),
            "{error}"
        );
    }
    let error = holder_error("dynamodb://locks", &[("AWS_REGION", "eu-west-1")]);
    assert!(error.contains("use dynamodb://locks?region=eu-west-1"), "{error}");
}

fn signature_error_does_not_quote_the_session_token(server: &AwsServer) {
    let body =
        "<Code>SignatureDoesNotMatch</Code><Message>Wrong.\nx-amz-security-token:canary</Message>";
    let address = serve(|_| response("403 Forbidden", body));
    let error = acquire_error(&server.url_at(&address.to_string()), "check the access key");
    assert!(!format!("{error:?}").contains("canary"));
}

fn wrong_local_clock_does_not_matter(server: &AwsServer) {
    let client = crate::doctor::client_with_skewed_clock(&server.url());
    block_on(acquire(&client, "skewed", TTL).release());
}
