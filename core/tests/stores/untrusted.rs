//! Hostile HTTP servers, and sources of credentials whose text must not reach an error.

use std::fs;
use std::sync::atomic::{AtomicU32, Ordering};

use leasehold::{Error, block_on};
use leasehold_testkit::suite::{self, Case, Test};
use leasehold_testkit::{cases, tempdir};
use serde_json::json;

use crate::http::{response, serve};
use crate::records::holder;
use crate::support::{acquire_error, connect};

const CASES: &[Case<fn()>] = cases![
    server_message_is_short_and_printable,
    json_with_too_many_values_is_an_error,
    damaged_listing_is_not_empty,
    endless_listing_is_an_error,
    kubeconfig_credentials_need_tls,
    token_file_needs_tls_or_loopback,
    kubeconfig_is_not_quoted,
    certificate_file_is_not_quoted,
    credential_process_is_not_quoted,
    container_credentials_are_not_quoted,
    container_credentials_need_tls_or_a_local_address,
];

const OK: &str = "200 OK\r\ndate: Thu, 01 Jan 2026 00:00:00 GMT";
const KUBERNETES: &str = "kubernetes://default?";
const DYNAMODB: &str = "dynamodb://key:secret@locks?region=r&";
const S3: &str = "s3://key:secret@locks?";

pub(crate) fn tests() -> Vec<Test> {
    suite::standalone("untrusted", CASES)
}

fn list_error(store: &str, respond: impl Fn(&str) -> String + Send + Sync + 'static) -> Error {
    let client = connect(&format!("{store}endpoint=http://{}", serve(respond)));
    block_on(client.list("", None, 10)).expect_err(store)
}

fn server_message_is_short_and_printable() {
    for store in [KUBERNETES, DYNAMODB] {
        let body = json!({"__type": "Refused", "message": "no\u{1b}[2J\r\u{202e}".repeat(9000)});
        let error = list_error(store, move |_| response("400 Bad Request", &body.to_string()));
        assert!(error.message().len() < 2000, "{store}");
        assert!(error.message().contains(r"no\u{1b}[2J\r\u{202e}"), "{error}");
    }
}

fn json_with_too_many_values_is_an_error() {
    for (store, field) in [(KUBERNETES, "items"), (DYNAMODB, "Items")] {
        let body = format!(r#"{{"{field}": [{}0]}}"#, r#"{"a":0},"#.repeat(60_000));
        list_error(store, move |_| response(OK, &body));
    }
}

fn damaged_listing_is_not_empty() {
    for (store, body) in [
        (KUBERNETES, r#"{"items": 1}"#),
        (DYNAMODB, "{}"),
        (S3, "<List><IsTruncated>true</IsTruncated></List>"),
    ] {
        list_error(store, |_| response(OK, body));
    }
}

fn endless_listing_is_an_error() {
    for (cursors, expected) in [(1, "same page"), (u32::MAX, "1000 pages")] {
        let pages = AtomicU32::new(0);
        let error = list_error(KUBERNETES, move |_| {
            let page = pages.fetch_add(1, Ordering::Relaxed);
            // It does end, so that a client without a limit fails the test instead of hanging.
            let cursor = (page < 2000).then(|| (page % cursors).to_string());
            response(OK, &json!({"items": [], "metadata": {"continue": cursor}}).to_string())
        });
        assert!(error.message().contains(expected), "{error}");
    }
}

/// Like [`acquire_error`], this also checks that the error does not contain `canary`.
fn assert_kubeconfig_fails(server: &str, user: &str, expected: &str) {
    let dir = tempdir("kubeconfig").expect("a directory");
    let path = dir.path().join("config");
    let config = format!(
        "clusters: [{{name: c, cluster: {{server: '{server}'}}}}]\n\
         contexts: [{{name: prod, context: {{cluster: c, user: u}}}}]\n\
         users: [{{name: u, user: {user}}}]\n"
    );
    fs::write(&path, config).expect("write the kubeconfig");
    acquire_error(&format!("{KUBERNETES}context=prod&kubeconfig={}", path.display()), expected);
}

fn kubeconfig_credentials_need_tls() {
    let echo =
        serve(|request| response("400 Bad Request", &json!({"message": request}).to_string()));
    let plugin = r#"{exec: {command: echo, args: ['{"status": {"token": "canary"}}']}}"#;
    for user in ["{token: canary}", plugin] {
        assert_kubeconfig_fails(&format!("http://{echo}"), user, "user-agent");
    }
}

fn token_file_needs_tls_or_loopback() {
    let parse =
        |server| leasehold::parse_url(&format!("{KUBERNETES}endpoint={server}&token_file=t"));
    for server in ["http://api", "http://10.0.0.1", "http://127.0.0.1.example.com"] {
        assert!(parse(server).expect_err(server).message().contains("https://"));
    }
    for server in ["https://api", "http://localhost:8001", "http://127.0.0.1", "http://[::1]"] {
        parse(server).expect(server);
    }
}

fn kubeconfig_is_not_quoted() {
    let server = "https://127.0.0.1:1";
    assert_kubeconfig_fails(server, "{token canary, token canary}", "line 3");
    let plugin = "{exec: {command: sh, args: [-xc, 'TOKEN=canary; echo log in >&2; exit 1']}}";
    assert_kubeconfig_fails(server, plugin, "log in");
}

/// A file with a certificate and its key has lost its line breaks.
fn certificate_file_is_not_quoted() {
    let dir = tempdir("pem").expect("a directory");
    let path = dir.path().join("both.pem");
    fs::write(&path, "-----BEGIN PRIVATE KEY----- canary\n").expect("write the file");
    let url = format!("{KUBERNETES}endpoint=https://127.0.0.1:1&ca={}", path.display());
    let error = format!("{:?}", acquire_error(&url, "both.pem"));
    let as_numbers = format!("{:?}", b"canary");
    assert!(!error.contains(as_numbers.trim_matches(['[', ']'])), "{error}");
}

fn assert_aws_login_fails(variable: (&str, &str), expected: &str) {
    let variables = [variable, ("HOME", "/missing")];
    let mut holder = holder("s3://locks?endpoint=http://127.0.0.1:1", "a", 1000, &variables);
    holder.finish();
    let output = holder.lines().join("\n");
    assert!(output.contains(expected) && !output.contains("canary"), "{output}");
}

fn credential_process_is_not_quoted() {
    let dir = tempdir("aws").expect("a directory");
    let config = dir.path().join("config").display().to_string();
    fs::write(&config, format!("[default]\ncredential_process = sh {config}.sh")).expect("write");
    for (script, expected) in [
        (r#"echo '"canary"'"#, "failed to parse"),
        (r#"echo '{"Version": "canary"}'"#, "failed to parse"),
        (r#"echo 'log in {"SecretAccessKey": "canary"}' >&2; exit 1"#, "log in"),
        ("echo canary/K7MDENG/bPxRfiCY has expired >&2; exit 1", "has expired"),
    ] {
        fs::write(format!("{config}.sh"), script).expect("write the script");
        assert_aws_login_fails(("AWS_CONFIG_FILE", &config), expected);
    }
}

fn container_credentials_are_not_quoted() {
    for (status, body) in [(OK, r#""canary""#), ("201 Created", r#"{"Token": "canary"}"#)] {
        let agent = format!("http://{}/", serve(|_| response(status, body)));
        assert_aws_login_fails(("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent), "the container");
    }
}

fn container_credentials_need_tls_or_a_local_address() {
    let agent = "http://agent.invalid/";
    assert_aws_login_fails(("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent), "without TLS");
}
