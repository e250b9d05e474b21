//! Tests nightly.sh, using the crontab line from its header comment.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::common::{examples_dir, leasehold, search_path, url};

/// Returns the command from the crontab line in nightly.sh, with this test's paths substituted.
fn cron(from: &Path, to: &Path) -> String {
    let script = fs::read_to_string(examples_dir().join("nightly.sh")).expect("the script");
    let line = script.lines().find(|line| line.contains("30 2 * * *")).expect("a crontab line");
    let command = line.split_once("* * *").expect("three stars").1.trim();
    command
        .replace("/usr/local/bin/leasehold", &leasehold().display().to_string())
        .replace(
            "/usr/local/bin/nightly.sh",
            &examples_dir().join("nightly.sh").display().to_string(),
        )
        .replace("/srv /backup", &format!("{} {}", from.display(), to.display()))
}

/// Runs `line` as cron would: in a shell, with a minimal PATH.
fn run(line: &str, url: &str) -> Output {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", line]).env("PATH", "/usr/bin:/bin").env("LEASEHOLD_URL", url);
    shell.output().expect("a shell")
}

#[test]
fn the_job_runs_under_the_lock_and_leaves_one_backup() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    fs::create_dir(&from).expect("a directory");
    fs::write(from.join("row"), "1").expect("a file");
    let line = cron(&from, &to);
    let mut last = 0;
    for _ in 0..2 {
        let output = run(&line, &url(dir.path()));
        assert!(output.status.success(), "{output:?}");
        let remaining = backups(&to);
        let [token] = remaining[..] else { panic!("expected one backup, found {remaining:?}") };
        assert!(token > last, "token {token} after {last}");
        last = token;
    }
    let listed = Command::new("tar")
        .arg("-tf")
        .arg(to.join(format!("nightly.{last}.tar")))
        .output()
        .expect("tar");
    assert!(String::from_utf8_lossy(&listed.stdout).contains("row"), "{listed:?}");
}

#[test]
fn a_second_run_exits_immediately_while_the_lock_is_held() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let url = url(dir.path());
    let client = leasehold::connect(&url).expect("a valid URL");
    let lease = client.lock("nightly").acquire_blocking().expect("a free lock");
    let to = dir.path().join("to");
    let output = run(&cron(dir.path(), &to), &url);
    assert_eq!(output.status.code(), Some(75), "{output:?}");
    assert!(!to.exists(), "the job ran without the lock");
    leasehold::block_on(lease.release());
}

#[test]
fn a_stale_run_does_not_replace_a_newer_backup() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("nightly.6.part"), "partial backup").expect("a file");
    for (token, remaining) in [("8", &[8][..]), ("7", &[7, 8]), ("10", &[10])] {
        let output = Command::new("sh")
            .arg(examples_dir().join("nightly.sh"))
            .arg(examples_dir().join("tests"))
            .arg(dir.path())
            .env("PATH", search_path())
            .env("LEASEHOLD_FENCING_TOKEN", token)
            .output()
            .expect("a shell");
        assert!(output.status.success(), "token {token}: {output:?}");
        assert_eq!(backups(dir.path()), remaining, "token {token}");
    }
}

/// Returns the fencing tokens of the backups in `to`, in ascending order.
fn backups(to: &Path) -> Vec<u64> {
    let names =
        fs::read_dir(to).expect("a directory").map(|file| file.expect("a file").file_name());
    let parse_token = |name: std::ffi::OsString| {
        name.to_str()?.strip_prefix("nightly.")?.strip_suffix(".tar")?.parse().ok()
    };
    let mut tokens: Vec<u64> = names.map(|name| parse_token(name).expect("a backup")).collect();
    tokens.sort_unstable();
    tokens
}
