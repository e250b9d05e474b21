//! Runs the README's first programs as separate processes that share one SQLite store.

use std::process::Stdio;
use std::time::Duration;

use crate::common::{examples_dir, first_programs, stdout_of, url};

/// Parses the token from output such as "holding invoice:42 with fencing token 7".
fn parse_token(name: &str, text: &str) -> u64 {
    let number = text
        .strip_prefix("holding invoice:42 with fencing token ")
        .and_then(|rest| rest.trim().parse().ok());
    number.unwrap_or_else(|| panic!("unexpected output from {name}: {text:?}"))
}

#[test]
fn fencing_tokens_increase_across_languages() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let url = url(dir.path());
    let mut last = 0;
    for (name, mut program) in first_programs(&url) {
        let output = program.output().unwrap_or_else(|cause| panic!("{name}: {cause}"));
        let token = parse_token(name, &stdout_of(name, &output));
        assert!(token > last, "{name} was granted token {token} after {last}");
        last = token;
    }
}

#[test]
fn each_language_waits_for_another_holder() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let url = url(dir.path());
    let client = leasehold::connect(&url).expect("a valid URL");
    for (name, mut program) in first_programs(&url) {
        let lease = client.lock("invoice:42").acquire_blocking().expect("a free lock");
        let child = program
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|cause| panic!("{name}: {cause}"));
        leasehold::block_on(wait_for_waiter(&client));
        let previous = lease.fencing_token().unwrap();
        leasehold::block_on(lease.release());
        let output = child.wait_with_output().unwrap_or_else(|cause| panic!("{name}: {cause}"));
        let token = parse_token(name, &stdout_of(name, &output));
        assert!(token > previous, "{name} was granted token {token} after {previous}");
    }
}

/// Completes when the program has joined the queue. It polls because the store sends no notification
/// for a new waiter.
async fn wait_for_waiter(client: &leasehold::Client) {
    let sys = leasehold::raw::default_env().expect("threads");
    let deadline = sys.now() + Duration::from_secs(30);
    while client.inspect("invoice:42").await.expect("inspect succeeds").waiter_count == 0 {
        assert!(sys.now() < deadline, "the program did not join the queue");
        sys.sleep_until(sys.now() + Duration::from_millis(10)).await;
    }
}

#[test]
fn readme_quotes_the_first_programs() {
    let readme = std::fs::read_to_string(examples_dir().join("../README.md")).expect("a README");
    for file in ["first.py", "first.rs", "first.sh"] {
        let program = std::fs::read_to_string(examples_dir().join(file)).expect("a first program");
        // Skip the header comment, which the README omits.
        let code: Vec<&str> = program
            .lines()
            .skip_while(|line| line.starts_with(['#', '/', '"']) || line.is_empty())
            .collect();
        assert!(readme.contains(&code.join("\n")), "README.md does not quote {file} verbatim");
    }
}
