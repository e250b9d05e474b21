//! The output and exit status of `doctor`, and its checks of SQLite.

use serde_json::{Value, json};

use crate::support::Fixture;

/// Returns the exit code and the output of `doctor --json`.
fn doctor_json(fixture: &Fixture, url: &str) -> (Option<i32>, Value) {
    let output = fixture.run(["doctor", url, "--json"]);
    (output.code(), serde_json::from_slice(&output.stdout).unwrap())
}

#[test]
fn healthy_store_has_no_findings() {
    let (fixture, summary) = (Fixture::new(), "0 errors, 0 warnings");
    assert!(fixture.is_free("x"));
    let (url, output) = (fixture.url(), fixture.run(["doctor", "--strict"]));
    assert_eq!((output.code(), output.stdout_text()), (Some(0), &*format!("{url}: {summary}")));
    let expected = json!({"store": url, "ok": true, "findings": []});
    assert_eq!(doctor_json(&fixture, &url), (Some(0), expected));
}

#[test]
fn missing_database_is_reported_and_not_created() {
    let fixture = Fixture::new();
    let url = format!("sqlite://{}", fixture.path("new/locks.db").display());
    let output = fixture.run(["doctor", "--strict", "--store", &url]);
    assert_eq!(output.code(), Some(0), "{output:?}");
    let lines: Vec<_> = output.stdout_text().lines().collect();
    assert!(lines[0].starts_with("info MISSING_SCHEMA: the database /"), "{lines:?}");
    assert!(lines[1].starts_with("  fix: ") && lines.len() == 3, "{lines:?}");
    assert!(!fixture.path("new").exists());
}

#[test]
fn errors_exit_with_1() {
    let fixture = Fixture::new();
    std::fs::write(fixture.path("locks.db"), "not a database".repeat(100)).unwrap();
    for (url, code) in [
        (&*fixture.url(), "STORE_FAILED"),
        ("redis://:canary@127.0.0.1:1", "STORE_UNAVAILABLE"),
        #[cfg(feature = "sql")]
        ("postgres://app:canary@127.0.0.1:1/orders", "STORE_UNAVAILABLE"),
        // Not even root may create a file there.
        #[cfg(target_os = "linux")]
        ("sqlite:///proc/sys/kernel/locks.db", "MISSING_SCHEMA"),
    ] {
        let (status, report) = doctor_json(&fixture, url);
        let finding = &report["findings"][0];
        assert_eq!((status, &report["ok"]), (Some(1), &json!(false)), "{report}");
        assert_eq!((&finding["severity"], &finding["code"]), (&json!("error"), &json!(code)));
        assert!(finding["message"].is_string() && finding["fix"].is_string(), "{report}");
        assert!(!report.to_string().contains("canary"), "{report}");
    }
    let output = fixture.run(["doctor"]);
    assert_eq!(output.code(), Some(1), "{output:?}");
    assert!(output.stdout_text().ends_with(": 1 error, 0 warnings"), "{output:?}");
}

#[test]
fn invalid_usage_exits_with_64() {
    let fixture = Fixture::new();
    let url = fixture.url();
    for arguments in [&["doctor", "nonsense://"][..], &["doctor", &url, "--store", &url]] {
        let output = fixture.run(arguments);
        assert_eq!((output.code(), output.stdout_text()), (Some(64), ""), "{output:?}");
    }
}
