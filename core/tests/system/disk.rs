//! SQLite databases that are unusable or in unusual locations. An unusable database causes a typed
//! error that names the path, and the client never falls back to another file.
//!
//! Full and read-only disks are small file systems in a child process's mount namespace. If no
//! namespace can be created, those tests are ignored, or fail if `REQUIRE` names `mount`.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use leasehold::internal::SqliteStore;
use leasehold::raw::default_env;
use leasehold::raw::queue::QueueBackend;
use leasehold::{Client, ClientOptions, ErrorKind, ForceReleaseOptions, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::suite::required;
use leasehold_testkit::suite::{self, Case, Outcome, Test};
use leasehold_testkit::tier::Tier;
use leasehold_testkit::{Process, binary, tempdir};
use libtest_mimic::{Completion, Failed};

const CASES: &[Case<fn()>] = cases![
    reads_create_no_files,
    closed_client_touches_no_files,
    directory_is_rejected,
    foreign_database_is_rejected,
    non_database_file_is_rejected,
    corrupt_database_is_rejected,
    device_is_rejected,
    file_as_parent_directory_is_rejected,
    newer_format_is_rejected,
    semaphore_resize_survives_reboot,
    dangling_symlink_is_followed,
    lease_survives_full_quota,
];

/// These need a namespace or root.
const PRIVILEGED: &[Case<fn() -> Outcome>] = cases![
    container_boot_id_keeps_host_leases,
    root_creates_side_files_for_owner,
    bind_mounted_file_is_rejected,
    full_disk_is_reported,
    read_only_disk_is_reported,
    disk_filled_after_first_use_is_reported,
    lease_survives_full_disk,
];

pub(crate) fn tests() -> Vec<Test> {
    let mut tests = suite::standalone("disk", CASES);
    tests.extend(suite::tests(Tier::Basic, "disk", PRIVILEGED, |case| case()));
    tests
}

/// Asserts that the database at `path` is rejected with an error that contains `expected`.
fn assert_rejected(path: &Path, expected: &str) {
    let client = leasehold::connect(&format!("sqlite://{}", path.display())).expect("a valid URL");
    for error in [
        block_on(client.ping()).expect_err("the database is unusable"),
        client.lock("x").acquire_blocking().expect_err("the database is unusable"),
        block_on(client.inspect("x")).expect_err("the database is unusable"),
    ] {
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
        let message = error.message();
        assert!(message.contains(&*path.to_string_lossy()), "{error} should name the path");
        assert!(message.contains(expected), "{error} should contain {expected:?}");
        assert!(!error.kind().is_retryable(), "the error must not be retryable");
    }
}

/// Acquires and releases a lock, then closes the client. It avoids `release_all`, which would
/// cancel the attempts of concurrent tests.
fn use_once(url: &str) {
    let client = leasehold::connect(url).expect("create a client");
    block_on(client.lock("x").acquire_blocking().expect("acquire").release());
    assert!(block_on(client.close(std::time::Duration::from_secs(10))));
}

fn directory_is_rejected() {
    let dir = tempdir("disk").expect("create a temporary directory");
    assert_rejected(dir.path(), "is a directory");
}

fn foreign_database_is_rejected() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let path = dir.path().join("other.db");
    let other = rusqlite::Connection::open(&path).expect("open the database");
    other
        .execute_batch("CREATE TABLE app (x); INSERT INTO app VALUES (1)")
        .expect("create a table");
    assert_rejected(&path, "another program");
    let table_count: i64 = other
        .query_row("SELECT count(*) FROM sqlite_schema", [], |row| row.get(0))
        .expect("the foreign database is still readable");
    assert_eq!(table_count, 1, "the foreign schema was modified");
}

fn non_database_file_is_rejected() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let path = dir.path().join("notes.txt");
    let text = "a text file, longer than the header of a database ".repeat(100);
    std::fs::write(&path, &text).expect("write the file");
    assert_rejected(&path, "not a SQLite database");
    assert_eq!(
        std::fs::read_to_string(&path).expect("read the file"),
        text,
        "the file was modified"
    );
}

fn corrupt_database_is_rejected() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let path = dir.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    use_once(&url);
    let connection = rusqlite::Connection::open(&path).expect("open the database");
    connection.pragma_update(None, "wal_checkpoint", "TRUNCATE").expect("checkpoint");
    drop(connection);
    let mut bytes = std::fs::read(&path).expect("read the file");
    let header_len = 100;
    bytes[header_len..].fill(0xA5);
    for suffix in ["", "-wal", "-shm"] {
        let part = dir.path().join(format!("locks.db{suffix}"));
        let _ = std::fs::remove_file(part);
    }
    std::fs::write(&path, bytes).expect("write the file");
    assert_rejected(&path, "database");
}

fn device_is_rejected() {
    assert_rejected(Path::new("/dev/null"), "not a regular file");
}

fn file_as_parent_directory_is_rejected() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let file = dir.path().join("file");
    std::fs::write(&file, "x").expect("write the file");
    assert_rejected(&file.join("locks.db"), "cannot be");
}

fn newer_format_is_rejected() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let path = dir.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    block_on(leasehold::connect(&url).expect("create a client").ping()).expect("ping");
    let connection = rusqlite::Connection::open(&path).expect("open the database");
    connection.pragma_update(None, "user_version", 99).expect("set the format version");
    assert_rejected(&path, "format 99");
}

/// Applications that are configured with the old capacity start again after a reboot.
fn semaphore_resize_survives_reboot() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let path = dir.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    let client = leasehold::connect(&url).expect("create a client");
    block_on(client.semaphore("slots", 10).resize(1)).expect("resize");
    assert!(block_on(client.close(std::time::Duration::from_secs(10))));
    drop(client);
    let connection = rusqlite::Connection::open(&path).expect("open the database");
    let reboot =
        "UPDATE meta SET boot = 'an earlier one'; UPDATE kv SET value = x'00' WHERE name = x''";
    connection.execute_batch(reboot).expect("simulate a reboot");
    drop(connection);
    let client = leasehold::connect(&url).expect("create a client");
    let permit =
        || block_on(client.semaphore("slots", 10).permits(1).try_acquire()).expect("try_acquire");
    let first = permit();
    assert!(first.is_ok() && permit().is_err(), "the capacity should be 1, not 10");
}

/// Both paths reach one database, and its side files are created next to the symlink's target.
fn dangling_symlink_is_followed() {
    let dir = tempdir("disk").expect("create a temporary directory");
    let [link, file] = ["link.db", "data/locks.db"].map(|name| dir.path().join(name));
    std::os::unix::fs::symlink("data/locks.db", &link).expect("create a symlink");
    let client = |path: &Path| leasehold::connect(&format!("sqlite://{}", path.display()));
    let lease = client(&link)
        .expect("create a client")
        .lock("x")
        .acquire_blocking()
        .expect("the database is created");
    let other = client(&file).expect("create a client");
    assert!(block_on(other.lock("x").try_acquire()).expect("request succeeds").is_err());
    block_on(lease.release());
    assert!(block_on(other.lock("x").try_acquire()).expect("request succeeds").is_ok());
    assert!(!dir.path().join("link.db-flock").exists());
}

/// A file size limit acts like a quota: the disk has space, but the holder cannot use it.
fn lease_survives_full_quota() {
    let dir = tempdir("quota").expect("create a temporary directory");
    // The limit is 40 KB, which leaves room for the 32 KB WAL index.
    let script = "trap '' XFSZ; ulimit -f 80; exec \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 3000";
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).env("DISK", dir.path());
    let mut holder = Process::start(command.env("HOLDER", binary("leasehold-testkit", "holder")));
    holder.wait_for("granted");
    let path = dir.path().join("locks.db");
    let client =
        leasehold::connect(&format!("sqlite://{}", path.display())).expect("create a client");
    // This process has no limit. Grow the WAL until the holder's next renewal would exceed its
    // limit.
    while std::fs::metadata(path.with_extension("db-wal")).expect("the WAL exists").len()
        < 40 * 1024
    {
        block_on(client.lock("y").acquire_blocking().expect("acquire").release());
    }
    // Wait for twice the holder's ttl.
    let timer = client.lock("z").ttl(std::time::Duration::from_secs(6)).renew(false);
    block_on(timer.acquire_blocking().expect("acquire").lost());
    holder.send_line("held");
    assert_eq!(holder.wait_for("held"), "true");
}

/// A container with its own boot id shares the directory and the kernel with the host. It must not
/// be mistaken for a reboot, which would end the host's leases.
fn container_boot_id_keeps_host_leases() -> Outcome {
    let script = "mkfifo \"$DISK/stdin\" \"$DISK/stdout\"
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 < \"$DISK/stdin\" > \"$DISK/stdout\" &
        exec 3> \"$DISK/stdin\" 4< \"$DISK/stdout\"
        read ready <&4; read granted <&4
        echo 00000000-0000-4000-8000-000000000000 > \"$DISK/id\"
        mount --bind \"$DISK/id\" /proc/sys/kernel/random/boot_id || exit 77
        echo exit | \"$HOLDER\" \"sqlite://$DISK/locks.db\" y 1000 > /dev/null
        sleep 2
        echo held >&3; read held <&4; echo \"$held\"
        exec 3>&-; wait
        echo exit | \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 > /dev/null
        ls \"$DISK\" | grep boot";
    let lines = match in_namespace(script)? {
        Ok(lines) => lines,
        Err(reason) => return Ok(Completion::ignored_with(reason)),
    };
    // No process with the host's boot id was running when the last holder started.
    assert_eq!(lines, ["held true", "locks.db-boot-00000000-0000-4000-8000-000000000000"]);
    Ok(Completion::Completed)
}

/// If only the file is mounted into a container, each container would have its own WAL.
fn bind_mounted_file_is_rejected() -> Outcome {
    let script = "mkdir \"$DISK/in\"; touch \"$DISK/file\" \"$DISK/in/locks.db\"
        mount --bind \"$DISK/file\" \"$DISK/in/locks.db\" || exit 77
        \"$HOLDER\" \"sqlite://$DISK/in/locks.db\" x 30000; true";
    assert_script_fails(script, "mounted as a single file")
}

/// Runs `script` in a new mount namespace, with a small tmpfs at `$DISK` and the holder program in
/// `$HOLDER`. Returns the output lines, or the reason to skip the test.
fn in_namespace(script: &str) -> Result<Result<Vec<String>, String>, Failed> {
    let dir = tempdir("mount").expect("create a temporary directory");
    let mut command = Command::new("unshare");
    command.args(["--mount", "--map-root-user", "/bin/sh", "-c"]);
    command.arg(format!("mount -t tmpfs -o size=256k none \"$DISK\" || exit 77\n{script}"));
    command.env("DISK", dir.path());
    command.env("HOLDER", binary("leasehold-testkit", "holder"));
    let skip = |reason: String| {
        if required("mount") {
            Err(Failed::from(format!("REQUIRE names mount: {reason}")))
        } else {
            Ok(Err(reason))
        }
    };
    if !cfg!(target_os = "linux") {
        return skip("mount namespaces require Linux".to_owned());
    }
    if Command::new("unshare").arg("--version").output().is_err() {
        return skip("unshare(1) is not installed".to_owned());
    }
    let mut child = Process::start(&mut command);
    let status = child.finish();
    match status.code() {
        Some(0) => Ok(Ok(child.lines())),
        Some(1 | 77) if child.lines().is_empty() => skip("cannot mount a file system".to_owned()),
        _ => Ok(Ok(child.lines())),
    }
}

fn assert_script_fails(script: &str, expected: &str) -> Outcome {
    let lines = match in_namespace(script)? {
        Ok(lines) => lines,
        Err(reason) => return Ok(Completion::ignored_with(reason)),
    };
    let output = lines.join("\n");
    assert!(output.contains("error STORE_FAILED"), "expected STORE_FAILED: {output}");
    assert!(output.contains("locks.db"), "the error should name the path: {output}");
    assert!(
        output.to_lowercase().contains(expected),
        "the error should contain {expected:?}: {output}"
    );
    Ok(Completion::Completed)
}

fn full_disk_is_reported() -> Outcome {
    let script = "dd if=/dev/zero of=\"$DISK/filler\" bs=1k 2>/dev/null
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 30000; true";
    assert_script_fails(script, "full")
}

fn read_only_disk_is_reported() -> Outcome {
    let script = "mount -o remount,ro \"$DISK\" || exit 77
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 30000; true";
    assert_script_fails(script, "read-only")
}

/// Another program fills the disk after the database was first used.
fn disk_filled_after_first_use_is_reported() -> Outcome {
    // Delete any leftover WAL, because SQLite could reuse its space.
    let script = "\"$HOLDER\" \"sqlite://$DISK/locks.db\" x 30000 < /dev/null >/dev/null
        rm -f \"$DISK/locks.db-wal\" \"$DISK/locks.db-shm\"
        dd if=/dev/zero of=\"$DISK/filler\" bs=1k 2>/dev/null
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" y 30000; true";
    assert_script_fails(script, "full")
}

/// If root creates missing side files, it must give them to the database's owner.
fn root_creates_side_files_for_owner() -> Outcome {
    const NOBODY: u32 = 65_534;
    let dir = tempdir("disk")?;
    let path = dir.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    let acquire =
        || drop(leasehold::connect(&url).expect("create a client").lock("x").acquire_blocking());
    use_once(&url);
    let side_files = ["-flock", "-wake"].map(|suffix| dir.path().join(format!("locks.db{suffix}")));
    std::fs::remove_file(&side_files[0])?;
    std::fs::remove_dir_all(&side_files[1])?;
    if chown(&path, Some(NOBODY), Some(NOBODY)).is_err() {
        return Ok(Completion::ignored_with("chown requires root"));
    }
    acquire();
    for side_file in &side_files {
        assert_eq!(std::fs::metadata(side_file)?.uid(), NOBODY, "{}", side_file.display());
    }
    // Root must not change the owner of a file through a planted symlink.
    let target = dir.path().join("target");
    std::fs::write(&target, "")?;
    std::fs::remove_file(&side_files[0])?;
    std::os::unix::fs::symlink(&target, &side_files[0])?;
    assert_rejected(&path, "side file");
    assert_eq!(std::fs::metadata(&target)?.uid(), 0);
    Ok(Completion::Completed)
}

/// Another program fills the disk while a lock is held.
fn lease_survives_full_disk() -> Outcome {
    // The first holder checkpoints the WAL, as happens every few thousand transactions. The second
    // must keep its lease for several ttls.
    let script = "echo exit | \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 >/dev/null
        mkfifo \"$DISK/stdin\" \"$DISK/stdout\"
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 < \"$DISK/stdin\" > \"$DISK/stdout\" &
        exec 3> \"$DISK/stdin\" 4< \"$DISK/stdout\"
        read ready <&4; read granted <&4
        dd if=/dev/zero of=\"$DISK/filler\" bs=1k 2>/dev/null
        sleep 4
        echo held >&3; read held <&4; echo \"$held\"
        echo release >&3; read released <&4; echo \"$released\"
        exec 3>&-; wait";
    let lines = match in_namespace(script)? {
        Ok(lines) => lines,
        Err(reason) => return Ok(Completion::ignored_with(reason)),
    };
    assert_eq!(lines, ["held true", "released Released"]);
    Ok(Completion::Completed)
}

fn files_in(directory: &Path) -> Vec<std::ffi::OsString> {
    let entries = std::fs::read_dir(directory).expect("read the directory");
    entries.map(|entry| entry.expect("an entry").file_name()).collect()
}

/// The reader may be root, whose files would lock the real user out.
fn reads_create_no_files() {
    let dir = tempdir("reads").expect("create a temporary directory");
    let url = format!("sqlite://{}/state/locks.db", dir.path().display());
    let client = leasehold::connect(&url).expect("create a client");
    block_on(async {
        assert_eq!(client.inspect("a").await.expect("inspect").holder, None);
        assert_eq!(client.list("", None, 10).await.expect("list"), []);
        assert_eq!(client.election("a").leader().await.expect("request succeeds"), None);
        let result = client.count_down_latch("l", 1).wait(Some(crate::common::millis(10))).await;
        assert_eq!(result.expect_err("closed").kind(), ErrorKind::Timeout);
        client
            .force_release("a", &ForceReleaseOptions::because("a test"))
            .await
            .expect("request succeeds");
    });
    assert_eq!(files_in(dir.path()), [""; 0]);
}

/// Applications and tests delete the directory as soon as they have closed the client.
fn closed_client_touches_no_files() {
    let dir = tempdir("closed").expect("create a temporary directory");
    let (state, env) = (dir.path().join("state"), default_env().expect("create a runtime"));
    let store = Arc::new(SqliteStore::open(&state.join("locks.db"), &env).expect("open the store"));
    let client = Client::from_queue_backend(Arc::clone(&store) as _, ClientOptions::default())
        .expect("create a client");
    block_on(client.ping()).expect("request succeeds");
    assert!(block_on(client.close(crate::common::seconds(10))));
    assert!(!state.join("locks.db-wal").exists(), "the connection is still open");
    std::fs::remove_dir_all(&state).expect("delete the directory");
    // Simulates a background write, such as a deposed leader's update of its record.
    assert_eq!(block_on(store.ping()).expect_err("closed").kind(), ErrorKind::ShutDown);
    assert_eq!(files_in(dir.path()), [""; 0]);
}
