//! Real processes that share one SQLite database. An independent oracle checks mutual exclusion,
//! and processes are killed or stopped.
//!
//! The CLI and the Rust contender are built on demand. Python takes part if `LEASEHOLD_PYTHON`
//! names an interpreter that has the package, and is mandatory if `REQUIRE` includes `python`.
#![allow(clippy::disallowed_methods, reason = "real processes in real time")]

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use leasehold::{Client, block_on};
use leasehold_testkit::oracle::{CheckResult, boot_nanos, check_logs};
use leasehold_testkit::suite::required;
use leasehold_testkit::{
    FencedResource, Language, Process, binary, pause_between_transactions, scaled, tempdir,
};
use tempfile::TempDir;

/// Serializes the tests, because each one measures time or loads the machine.
fn serialize() -> MutexGuard<'static, ()> {
    static MUTEX: Mutex<()> = Mutex::new(());
    MUTEX.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Fixture {
    dir: TempDir,
    url: String,
}

impl Fixture {
    fn new(test: &str) -> Self {
        let dir = tempdir(test).expect("temp dir is created");
        let url = format!("sqlite://{}", dir.path().join("locks.db").display());
        Self { dir, url }
    }

    fn database(&self) -> PathBuf {
        self.dir.path().join("locks.db")
    }

    fn client(&self) -> Client {
        leasehold::connect(&self.url).expect("client is created")
    }

    fn holder(&self, name: &str, ttl_ms: u64) -> Process {
        let mut command = Command::new(binary("leasehold-testkit", "holder"));
        let holder = Process::start(command.args([&self.url, name, &ttl_ms.to_string()]));
        holder.wait_for("ready");
        holder
    }

    fn contender(&self, language: Language, id: &str, count: usize) -> Process {
        let args = [&self.url, "contended", id];
        let command = language.contender(args, count, self.dir.path());
        Process::start(&mut command.expect("language is available"))
    }

    /// Starts all contenders together and waits for them to exit.
    fn run(&self, mut contenders: Vec<Process>) -> (CheckResult, Duration) {
        for contender in &contenders {
            contender.wait_for("ready");
        }
        let start = Instant::now();
        for contender in &mut contenders {
            contender.send_line("go");
        }
        for mut contender in contenders {
            contender.wait_for("done");
            assert!(contender.finish().success(), "{:?}", contender.lines());
        }
        (check_logs(self.dir.path()).expect("oracle logs are readable"), start.elapsed())
    }

    /// Polls until `name` has `count` waiters.
    fn wait_for_waiters(&self, client: &Client, name: &str, count: u64) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while block_on(client.inspect(name)).expect("inspect succeeds").waiter_count != count {
            assert!(Instant::now() < deadline, "timed out waiting for {count} waiters on {name}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// A lost notification costs at most one heartbeat, but an orphaned lease would cost its 30 s ttl.
fn assert_progress(result: &CheckResult) {
    let bound = leasehold::raw::limits::HEARTBEAT_INTERVAL + Duration::from_secs(5);
    assert!(result.longest_gap() <= bound, "the lock was idle for too long: {result}");
}

/// Returns the fencing token and the boot time of the grant that `holder` reports.
fn wait_for_grant(holder: &Process) -> (u64, u64) {
    let line = holder.wait_for("granted");
    let (token, granted_at) = line.split_once(' ').expect("token and timestamp");
    (token.parse().expect("valid token"), granted_at.parse().expect("valid timestamp"))
}

fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}

#[test]
fn mixed_language_processes_never_overlap() {
    let _serial = serialize();
    let fixture = Fixture::new("mix");
    let python = Language::Python.runner();
    assert!(python.is_ok() || !required("python"), "REQUIRE names python: {python:?}");
    let third = if python.is_ok() { Language::Python } else { Language::Rust };
    let mix = [(Language::Rust, "rust", 3), (Language::Cli, "shell", 2), (third, "third", 3)];
    let ids = mix.into_iter().flat_map(|(language, id, count)| {
        (0..count).map(move |index| (language, format!("{id}-{index}")))
    });
    let rounds = scaled(30, 200);
    let contenders = ids.map(|(language, id)| fixture.contender(language, &id, rounds)).collect();
    let (result, elapsed) = fixture.run(contenders);
    println!("{result}; {:.1} s", elapsed.as_secs_f64());
    assert!(result.is_clean(), "{:?} {:?}", result.overlaps, result.token_regressions);
    assert_progress(&result);
    assert_eq!((result.ended, result.killed), (8 * rounds as u64, 0));
    assert_eq!(result.counts_by_contender().len(), 8);
}

#[test]
fn sixteen_processes_never_see_sqlite_busy() {
    let _serial = serialize();
    let fixture = Fixture::new("sixteen");
    let rounds = scaled(60, 1000);
    let contender = |index| fixture.contender(Language::Rust, &format!("rust-{index}"), rounds);
    let contenders = (0..16).map(contender).collect();
    let (result, elapsed) = fixture.run(contenders);
    let rate = 16.0 * rounds as f64 / elapsed.as_secs_f64();
    println!("{result}; {:.1} s, {rate:.0} hand-offs per second", elapsed.as_secs_f64());
    assert!(result.is_clean(), "{:?} {:?}", result.overlaps, result.token_regressions);
    assert_progress(&result);
    assert_eq!((result.ended, result.killed), (16 * rounds as u64, 0));
    assert!(result.fairness() > 0.9, "grants are unfair: {result}");
}

/// A temp file cleaner can delete the index. Clients with different indexes would not see each
/// other's locks.
#[test]
fn client_sees_holder_after_wal_index_is_deleted() {
    let _serial = serialize();
    let fixture = Fixture::new("index");
    let [client, idle] = [(); 2].map(|()| fixture.client());
    for client in [&client, &idle] {
        block_on(client.ping()).expect("store responds");
    }
    std::fs::remove_file(fixture.dir.path().join("locks.db-shm")).expect("file exists");
    let holder = fixture.holder("index", 30_000);
    wait_for_grant(&holder);
    // While any connection in this process has the old index open, SQLite also uses it for new
    // ones.
    for client in [&fixture.client(), &client, &idle] {
        let lease = block_on(client.lock("index").try_acquire()).expect("store responds");
        assert!(lease.is_err(), "two holders");
    }
}

/// A user deletes only the main file, while an idle process has it open.
#[test]
fn deleted_database_is_recreated() {
    let _serial = serialize();
    let fixture = Fixture::new("deleted");
    let idle = fixture.holder("idle", 3_600_000);
    wait_for_grant(&idle);
    std::fs::remove_file(fixture.database()).expect("file exists");
    let lease =
        fixture.client().lock("idle").acquire_blocking().expect("lock is free in the new database");
    assert!(lease.is_held());
}

/// Deleting the WAL loses all changes since the last checkpoint, including the lease.
#[test]
fn deleted_wal_is_reported_at_next_renewal() {
    let _serial = serialize();
    let fixture = Fixture::new("log");
    let mut holder = fixture.holder("log", 30_000);
    wait_for_grant(&holder);
    for part in ["-wal", "-shm"] {
        let file = fixture.dir.path().join(format!("locks.db{part}"));
        std::fs::remove_file(file).expect("file exists");
    }
    let next = fixture.client().lock("log").acquire_blocking().expect("lock is free");
    let deadline = Instant::now() + Duration::from_secs(60);
    let status = loop {
        holder.send_line("held");
        match holder.wait_for("held") {
            held if held == "true" => {
                assert!(Instant::now() < deadline, "the loss was never reported")
            }
            status => break status,
        }
        // The holder only reports its state on request.
        std::thread::sleep(Duration::from_millis(50));
    };
    assert_eq!(status, "false superseded", "a renewal detects the loss before the deadline");
    assert!(next.is_held());
}

#[test]
fn killed_holder_is_replaced_at_expiry() {
    let _serial = serialize();
    // The delay can be slightly negative, because the clock is read after the lock is inspected. A
    // busy machine can be late, so one good run out of three is enough.
    let in_time = (0..3).any(|_| (-0.2..=0.5).contains(&grant_delay_after_killing_holder()));
    assert!(in_time, "never granted close to the expiry");
}

/// Returns the seconds between the expiry of a killed holder's lease and the next grant.
fn grant_delay_after_killing_holder() -> f64 {
    let fixture = Fixture::new("kill-holder");
    let client = fixture.client();
    let mut holder = fixture.holder("killed", 3000);
    let (token, _) = wait_for_grant(&holder);
    let waiter = fixture.holder("killed", 3000);
    fixture.wait_for_waiters(&client, "killed", 1);
    holder.kill();
    let info =
        block_on(client.inspect("killed")).expect("inspect succeeds").holder.expect("still held");
    let expiry = boot_nanos() + info.store_ttl.as_nanos() as u64;
    assert_eq!(info.fencing_token, Some(token));
    let (next, granted_at) = wait_for_grant(&waiter);
    let delay = seconds(granted_at) - seconds(expiry);
    println!("granted {delay:.3} s after the expiry in the store (ttl + lock-delay)");
    assert!(next > token, "token {next} after {token}");
    delay
}

#[test]
fn killed_head_waiter_delays_queue_briefly() {
    let _serial = serialize();
    let fixture = Fixture::new("kill-waiter");
    let client = fixture.client();
    let lease = client.lock("waiters").acquire_blocking().expect("lock is free");
    let mut first = fixture.holder("waiters", 30_000);
    fixture.wait_for_waiters(&client, "waiters", 1);
    let second = fixture.holder("waiters", 30_000);
    fixture.wait_for_waiters(&client, "waiters", 2);
    first.kill();
    let released = boot_nanos();
    block_on(lease.release());
    let (_, granted_at) = wait_for_grant(&second);
    let delay = seconds(granted_at) - seconds(released);
    println!("the second waiter was granted {delay:.3} s after the release");
    let bound = leasehold::raw::limits::WAITER_TTL + leasehold::raw::limits::HANDOFF_TTL;
    assert!(delay <= bound.as_secs_f64() + 1.0, "{delay} s");
}

#[test]
fn stopped_head_waiter_is_skipped_and_requeues() {
    let _serial = serialize();
    let fixture = Fixture::new("stop-waiter");
    let client = fixture.client();
    let lease = client.lock("waiters").acquire_blocking().expect("lock is free");
    // A hand-off would grant a shorter ttl in full.
    let first = fixture.holder("waiters", 60_000);
    fixture.wait_for_waiters(&client, "waiters", 1);
    let mut second = fixture.holder("waiters", 30_000);
    fixture.wait_for_waiters(&client, "waiters", 2);
    pause_between_transactions(&first, &fixture.database());
    let released = boot_nanos();
    block_on(lease.release());
    let (token, granted_at) = wait_for_grant(&second);
    let delay = seconds(granted_at) - seconds(released);
    println!("the second waiter was granted {delay:.3} s after the release");
    let bound = leasehold::raw::limits::WAITER_TTL + leasehold::raw::limits::HANDOFF_TTL;
    assert!(delay <= bound.as_secs_f64() + 1.0, "{delay} s");
    // The provisional lease has expired. The waiter must ignore the stale hand-off in its socket
    // and queue again.
    first.resume();
    fixture.wait_for_waiters(&client, "waiters", 1);
    second.send_line("release");
    second.wait_for("released");
    let (next_token, _) = wait_for_grant(&first);
    assert!(next_token > token, "token {next_token} after {token}");
}

#[test]
fn holder_stopped_past_ttl_sees_loss_and_is_fenced() {
    let _serial = serialize();
    let fixture = Fixture::new("stop-holder");
    let resource_path = fixture.dir.path().join("guarded.db");
    let table = FencedResource::create(&resource_path);
    let mut stopped = fixture.holder("stopped", 1000);
    let (old, _) = wait_for_grant(&stopped);
    stopped.send_line("held");
    assert_eq!(stopped.wait_for("held"), "true");
    pause_between_transactions(&stopped, &fixture.database());
    let start = Instant::now();
    let mut next = fixture.holder("stopped", 30_000);
    let (token, _) = wait_for_grant(&next);
    assert!(token > old, "token {token} after {old}");
    println!("the next holder was granted {:.3} s after the stop", start.elapsed().as_secs_f64());
    next.send_line(&format!("write {}", resource_path.display()));
    assert_eq!(next.wait_for("w"), "ritten");
    // The process reads these commands as soon as it resumes, before the watchdog reports the loss.
    stopped.send_line("held");
    stopped.send_line(&format!("write {}", resource_path.display()));
    stopped.resume();
    assert_eq!(stopped.wait_for("held"), "false expired", "the first check reports the loss");
    stopped.wait_for("rejected");
    next.send_line("held");
    assert_eq!(next.wait_for("held"), "true");
    assert_eq!(table.row(), (token, 1), "only the new holder's write is applied");
}
