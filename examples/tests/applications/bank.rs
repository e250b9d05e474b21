//! Runs the bank under its faults, and checks that its verifier detects a changed ledger.

use std::path::Path;
use std::process::{Command, Output};

use leasehold_testkit::server::RedisServer;
use rusqlite::Connection;
use sha2::{Digest, Sha256};

use crate::common::{python, stdout_of};

const BANK: &str = env!("CARGO_BIN_EXE_demo-bank");

/// Runs the demo, and returns the head of its audit chain.
fn run(store: &str, ledger: &Path) -> String {
    let mut bank = Command::new(BANK);
    bank.args(["--store", store, "--measure-ms", "100", "--ledger"]).arg(ledger);
    let report = stdout_of("bank", &bank.env("LEASEHOLD_PYTHON", python()).output().unwrap());
    for expected in [
        "Rust worker paused before its write: the ledger rejected its stale token",
        "Python worker paused before its write: the ledger rejected its stale token",
        "the total is unchanged: 50000",
        "recorded exactly once",
    ] {
        assert!(report.contains(expected), "{expected:?} is missing from:\n{report}");
    }
    report.lines().find_map(|line| line.split_once("with head ")).unwrap().1.to_owned()
}

/// Verifies a copy of `ledger` after `change`. With `rehash`, the chain is first made valid again.
fn verify_changed(ledger: &Path, head: &str, change: &str, rehash: bool) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("copy.db");
    Connection::open(ledger).unwrap().execute("VACUUM INTO ?", [path.to_str()]).unwrap();
    let copy = Connection::open(&path).unwrap();
    copy.execute_batch(&format!("BEGIN; {change}")).unwrap();
    if rehash {
        let mut query = copy.prepare("SELECT sequence, record FROM audit ORDER BY 1").unwrap();
        let rows = query.query_map([], |row| <(i64, String)>::try_from(row)).unwrap();
        let mut hash = String::new();
        for (sequence, record) in rows.map(Result::unwrap).collect::<Vec<_>>() {
            hash = hex::encode(Sha256::digest(hash + &record));
            copy.execute("UPDATE audit SET hash = ? WHERE sequence = ?", (&hash, sequence))
                .unwrap();
        }
    }
    copy.execute_batch("COMMIT").unwrap();
    Command::new(BANK).arg("verify").arg(path).args(["--head", head]).output().unwrap()
}

pub(crate) fn survives_faults_on_redis(redis: &RedisServer) {
    let dir = tempfile::tempdir().unwrap();
    run(&redis.url(), &dir.path().join("ledger.db"));
}

pub(crate) fn survives_faults_on_sqlite_and_detects_tampering() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = dir.path().join("ledger.db");
    let head = run("sqlite", &ledger);
    stdout_of("the unchanged ledger", &verify_changed(&ledger, &head, "", true));

    let edit = |field: &str, value: &str| {
        format!(
            "UPDATE audit SET record = json_set(record, '$.{field}', {value}) WHERE sequence = 2"
        )
    };
    let steal = "UPDATE account SET balance = balance + 1 - 2 * id WHERE id < 2";
    for (change, rehash, expected) in [
        (edit("amount", "9999").as_str(), false, "the hash chain is broken at record 2"),
        ("DELETE FROM audit WHERE sequence = 2", false, "the hash chain is broken at record 3"),
        ("UPDATE account SET balance = balance + 1 WHERE id = 0", false, "the total is 50001"),
        (steal, false, "account 0 should have"),
        (&edit("tokens[0]", "0"), true, "record 2 was written with a stale fencing token"),
        (&edit("decision", "'over_limit', '$.amount', 1"), true, "record 2 violates the risk"),
        (&edit("worker", "'forger'"), true, "the head is"),
    ] {
        let output = verify_changed(&ledger, &head, change, rehash);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{change}: {output:?}");
    }
}
