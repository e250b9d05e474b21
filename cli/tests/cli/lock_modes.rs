//! Read locks, semaphore permits and `force-release`.

use crate::support::Fixture;

const WAIT_FOR_INPUT: &str = "echo in; read x";

#[test]
fn readers_share_the_lock_and_exclude_writers() {
    let fixture = Fixture::new();
    let mut first = fixture.start_locked("x", &["--shared"], WAIT_FOR_INPUT);
    assert_eq!(first.read_line(), "in");
    let mut other = fixture.start_locked("x", &["--shared"], WAIT_FOR_INPUT);
    assert_eq!(other.read_line(), "in");
    assert!(!fixture.is_free("x"));
    for mut reader in [first, other] {
        reader.write_line("");
        assert_eq!(reader.finish().code(), Some(0));
    }
    assert!(fixture.is_free("x"));
}

#[test]
fn writer_blocks_readers() {
    let fixture = Fixture::new();
    let mut writer = fixture.start_locked("x", &[], "echo $LEASEHOLD_FENCING_TOKEN; read x");
    writer.read_line();
    let reader = fixture.start_locked("x", &["--shared"], "echo ${LEASEHOLD_FENCING_TOKEN-unset}");
    fixture.wait_for_waiters("x", 1);
    writer.write_line("");
    assert_eq!(writer.finish().code(), Some(0));
    assert_eq!(reader.finish().stdout_text(), "unset", "a reader has no fencing token");
}

#[test]
fn permits_are_counted() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("x", &["--permits", "2/3"], WAIT_FOR_INPUT);
    assert_eq!(holder.read_line(), "in");
    let full = fixture.start_locked("x", &["--permits", "2/3", "--wait", "0"], "true").finish();
    assert_eq!(full.code(), Some(75), "{full:?}");
    assert_eq!(fixture.start_locked("x", &["--permits", "1/3"], "exit 9").finish().code(), Some(9));
    let other = fixture.start_locked("x", &["--permits", "1/4"], "true").finish();
    assert_eq!(other.code(), Some(64), "{other:?}");
    assert!(other.stderr.contains("3"), "stderr should include the current capacity: {other:?}");
    holder.write_line("");
    assert_eq!(holder.finish().code(), Some(0));
}

#[test]
fn invalid_permits_are_rejected() {
    let fixture = Fixture::new();
    for invalid in ["", "2", "0/3", "4/3", "-1/3", "2/", "/3", "2/3/4", "a/b", "1/4294967296"] {
        let output = fixture.run(["run", "x", "--permits", invalid, "--", "true"]);
        assert_eq!(output.code(), Some(64), "{invalid:?}: {output:?}");
        assert!(output.stderr.contains(&format!("'{invalid}'")), "{invalid:?}: {output:?}");
    }
    let conflicting = fixture.run(["run", "x", "--shared", "--permits", "1/2", "--", "true"]);
    assert_eq!(conflicting.code(), Some(64), "{conflicting:?}");
}

#[test]
fn force_release_ends_the_lease() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("x", &["--ttl", "3s"], WAIT_FOR_INPUT);
    assert_eq!(holder.read_line(), "in");
    let token: u64 = fixture.show("x")["holders"][0]["fencing_token"].as_u64().unwrap();
    let next = fixture.start_locked("x", &[], "exit 7");
    fixture.wait_for_waiters("x", 1);

    let invalid = (token + 1).to_string();
    let output =
        fixture.run(["force-release", "x", "--fencing-token", &invalid, "--reason", "a test"]);
    assert_eq!((output.code(), output.stdout_text()), (Some(1), ""), "{output:?}");
    let valid = token.to_string();
    let output =
        fixture.run(["force-release", "x", "--fencing-token", &valid, "--reason", "a test"]);
    assert_eq!(output.code(), Some(0), "{output:?}");
    assert!(output.stdout_text().ends_with(&format!("(fencing token {token})")), "{output:?}");

    assert_eq!(
        holder.read_line(),
        "",
        "the program should be killed while its stdin is still open"
    );
    assert_eq!(holder.finish().code(), Some(70));
    assert_eq!(next.finish().code(), Some(7));
    let not_held = fixture.run(["force-release", "x", "--reason", "a test"]);
    assert_eq!(not_held.code(), Some(1), "{not_held:?}");
    assert_eq!(fixture.run(["force-release", "x"]).code(), Some(64), "--reason is required");
}
