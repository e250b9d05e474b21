//! Checks `Client::diagnose` on misconfigured servers. Each test changes one server's settings step
//! by step, because starting a server is slow.

use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::{BootTime, Clock, Env, Executor, Rng, Runtime, Timestamp};
use leasehold::{BoxFuture, Client, ClientOptions, Finding, block_on};

use crate::support::{TIMEOUT, connect};

pub(crate) fn diagnose(client: &Client) -> Vec<Finding> {
    let findings = block_on(client.diagnose()).expect("findings");
    block_on(client.close(TIMEOUT));
    assert!(!format!("{findings:?}").contains("canary"), "a password in {findings:?}");
    findings
}

/// Checks that the findings for `url` are exactly `expected`. Each is written as
/// `severity CODE: part of the message`.
#[track_caller]
pub(crate) fn assert_findings(url: &str, expected: &[&str]) {
    assert_matches(&diagnose(&connect(url)), expected);
}

#[track_caller]
pub(crate) fn assert_matches(findings: &[Finding], expected: &[&str]) {
    let matches = |(finding, expected): (&Finding, &&str)| {
        let (head, part) = expected.split_once(": ").expect("a colon");
        let documented = include_str!("../../../docs/operations/doctor.md");
        assert!(documented.contains(&format!("`{}`", finding.code)), "{finding:?} is undocumented");
        head == format!("{} {}", finding.severity.name(), finding.code)
            && finding.message.contains(part)
    };
    assert!(
        findings.len() == expected.len() && findings.iter().zip(expected).all(matches),
        "expected {expected:?}, found {findings:?}"
    );
}

/// Checks that a host whose clock is an hour ahead finds the skew of an otherwise healthy store.
#[track_caller]
pub(crate) fn assert_skew_is_found(url: &str) {
    assert_matches(&diagnose(&client_with_skewed_clock(url)), &["warning CLOCK_SKEW: s behind"]);
}

/// Returns a client whose wall clock is an hour ahead.
pub(crate) fn client_with_skewed_clock(url: &str) -> Client {
    let host = Arc::new(SkewedHost(leasehold::raw::default_env().expect("a runtime")));
    let runtime = Arc::new(Runtime::new(Env::new(host.clone(), host.clone(), host)));
    leasehold::connect_with(url, ClientOptions::default().runtime(runtime)).expect("a client")
}

struct SkewedHost(Env);

impl Clock for SkewedHost {
    fn timestamp(&self) -> Timestamp {
        let real = self.0.timestamp();
        Timestamp { wall_us: real.wall_us + Duration::from_secs(3600).as_micros() as u64, ..real }
    }
}

impl Rng for SkewedHost {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.0.attempt_id().as_bytes()[0]);
    }
}

impl Executor for SkewedHost {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.0.spawn(task);
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.0.spawn_watchdog(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        self.0.sleep_until(until)
    }
}
