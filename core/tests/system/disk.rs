//! A database that can't be: each gives a typed error that names the path, and another one is never
//! used instead.
//!
//! A full disk and a read-only one are small file systems in a mount namespace of a child process;
//! where none can be had these tests are ignored, and counted as such, unless `REQUIRE` names
//! `mount`.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use leasehold::runtime::default_env;
use leasehold::store::ForceReleaseOptions;
use leasehold::store::queue::QueueBackend;
use leasehold::store::sqlite::SqliteStore;
use leasehold::{Client, ClientOptions, ErrorKind, block_on};
use leasehold_testkit::contract::required;
use leasehold_testkit::{Process, binary, tempdir};
use libtest_mimic::{Completion, Failed, Trial};

pub(crate) fn trials() -> Vec<Trial> {
    let plain = |name: &str, test: fn()| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    vec![
        plain("reads_create_no_files", reads_create_no_files),
        plain("a_closed_client_touches_no_files", a_closed_client_touches_no_files),
        plain("a_directory_is_refused", a_directory_is_refused),
        plain("another_programs_database_is_refused", another_programs_database_is_refused),
        plain("what_is_no_database_is_refused", what_is_no_database_is_refused),
        plain("a_damaged_database_is_refused", a_damaged_database_is_refused),
        plain("a_device_is_refused", a_device_is_refused),
        plain("a_file_in_the_way_of_the_folder_is_refused", a_file_in_the_way_is_refused),
        plain("a_newer_format_is_refused", a_newer_format_is_refused),
        plain("a_reboot_keeps_a_changed_number_of_permits", a_reboot_keeps_a_changed_number),
        plain("a_link_to_what_is_yet_to_be_made_is_followed", a_link_is_followed),
        plain("a_full_quota_ends_no_lease", a_full_quota_ends_no_lease),
        Trial::ignorable_test("a_container_with_a_boot_id_of_its_own_joins", a_container_joins),
        Trial::ignorable_test("root_locks_no_owner_out", root_locks_no_owner_out),
        Trial::ignorable_test("a_file_that_is_mounted_is_refused", a_mounted_file_is_refused),
        Trial::ignorable_test("a_full_disk_is_refused", a_full_disk_is_refused),
        Trial::ignorable_test("a_read_only_disk_is_refused", a_read_only_disk_is_refused),
        Trial::ignorable_test("a_disk_that_fills_up_is_refused", a_disk_that_fills_up_is_refused),
        Trial::ignorable_test("a_full_disk_ends_no_lease", a_full_disk_ends_no_lease),
    ]
}

/// Demands that the database at `path` is refused, with an error that has `names`.
fn assert_refused(path: &Path, names: &str) {
    let client = Client::connect(&format!("sqlite://{}", path.display())).expect("a valid URL");
    for error in [
        block_on(client.ping()).expect_err("unusable"),
        client.lock("x").acquire_blocking().expect_err("unusable"),
        block_on(client.inspect("x")).expect_err("unusable"),
    ] {
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
        let message = error.message();
        assert!(message.contains(&*path.to_string_lossy()), "{error} should name the path");
        assert!(message.contains(names), "{error} should say {names:?}");
        assert!(!error.kind().is_retryable(), "trying again doesn't help");
    }
}

/// Takes a lock and gives it back. Not by `release_all`, which would end the attempts of the tests beside this one.
fn use_once(url: &str) {
    let client = Client::connect(url).expect("a client");
    block_on(client.lock("x").acquire_blocking().expect("free").release());
    assert!(block_on(client.close(std::time::Duration::from_secs(10))));
}

fn a_directory_is_refused() {
    let folder = tempdir("disk").expect("a folder");
    assert_refused(folder.path(), "is a directory");
}

fn another_programs_database_is_refused() {
    let folder = tempdir("disk").expect("a folder");
    let path = folder.path().join("other.db");
    let other = rusqlite::Connection::open(&path).expect("a database");
    other.execute_batch("CREATE TABLE theirs (x); INSERT INTO theirs VALUES (1)").expect("a table");
    assert_refused(&path, "another program");
    let kept: i64 = other
        .query_row("SELECT count(*) FROM sqlite_schema", [], |row| row.get(0))
        .expect("their database still works");
    assert_eq!(kept, 1, "nothing of ours was put into it");
}

fn what_is_no_database_is_refused() {
    let folder = tempdir("disk").expect("a folder");
    let path = folder.path().join("notes.txt");
    let text = "a text file, longer than the header of a database ".repeat(100);
    std::fs::write(&path, &text).expect("a file");
    assert_refused(&path, "not a SQLite database");
    assert_eq!(std::fs::read_to_string(&path).expect("a file"), text, "left as it was");
}

fn a_damaged_database_is_refused() {
    let folder = tempdir("disk").expect("a folder");
    let path = folder.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    use_once(&url);
    let connection = rusqlite::Connection::open(&path).expect("a database");
    connection.pragma_update(None, "wal_checkpoint", "TRUNCATE").expect("a checkpoint");
    drop(connection);
    let mut bytes = std::fs::read(&path).expect("a file");
    let from = 100;
    bytes[from..].fill(0xA5);
    for suffix in ["", "-wal", "-shm"] {
        let part = folder.path().join(format!("locks.db{suffix}"));
        let _ = std::fs::remove_file(part);
    }
    std::fs::write(&path, bytes).expect("a file");
    assert_refused(&path, "database");
}

fn a_device_is_refused() {
    assert_refused(Path::new("/dev/null"), "not a regular file");
}

fn a_file_in_the_way_is_refused() {
    let folder = tempdir("disk").expect("a folder");
    let file = folder.path().join("file");
    std::fs::write(&file, "x").expect("a file");
    assert_refused(&file.join("locks.db"), "cannot be");
}

fn a_newer_format_is_refused() {
    let folder = tempdir("disk").expect("a folder");
    let path = folder.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    block_on(Client::connect(&url).expect("a client").ping()).expect("it answers");
    let connection = rusqlite::Connection::open(&path).expect("a database");
    connection.pragma_update(None, "user_version", 99).expect("another format");
    assert_refused(&path, "format 99");
}

/// The programs that say the old number come back with the machine.
fn a_reboot_keeps_a_changed_number() {
    let folder = tempdir("disk").expect("a folder");
    let path = folder.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    let client = Client::connect(&url).expect("a client");
    block_on(client.semaphore("slots", 10).resize(1)).expect("changed");
    assert!(block_on(client.close(std::time::Duration::from_secs(10))));
    drop(client);
    let connection = rusqlite::Connection::open(&path).expect("a database");
    let reboot =
        "UPDATE meta SET boot = 'an earlier one'; UPDATE kv SET value = x'00' WHERE name = x''";
    connection.execute_batch(reboot).expect("as an earlier boot left it");
    drop(connection);
    let client = Client::connect(&url).expect("a client");
    let permit =
        || block_on(client.semaphore("slots", 10).permits(1).try_acquire()).expect("asked");
    let first = permit();
    assert!(first.is_some() && permit().is_none(), "there is one permit, not ten");
}

/// Two paths to one database: what belongs to it lies beside the file itself.
fn a_link_is_followed() {
    let folder = tempdir("disk").expect("a folder");
    let [link, file] = ["link.db", "data/locks.db"].map(|name| folder.path().join(name));
    std::os::unix::fs::symlink("data/locks.db", &link).expect("a link");
    let client = |path: &Path| Client::connect(&format!("sqlite://{}", path.display()));
    let lease = client(&link).expect("a client").lock("x").acquire_blocking().expect("made anew");
    let other = client(&file).expect("a client");
    assert!(block_on(other.lock("x").try_acquire()).expect("an answer").is_none());
    block_on(lease.release());
    assert!(block_on(other.lock("x").try_acquire()).expect("an answer").is_some());
    assert!(!folder.path().join("link.db-flock").exists());
}

/// The most that a file may have is told like a quota: there is room, but not for this program.
fn a_full_quota_ends_no_lease() {
    let folder = tempdir("quota").expect("a folder");
    // 40 KB: the index of the log has 32.
    let script = "trap '' XFSZ; ulimit -f 80; exec \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 3000";
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).env("DISK", folder.path());
    let mut holder = Process::start(command.env("HOLDER", binary("leasehold-testkit", "holder")));
    holder.wait_for("granted");
    let path = folder.path().join("locks.db");
    let client = Client::connect(&format!("sqlite://{}", path.display())).expect("a client");
    // Nothing limits this process, and the next renewal would make the log longer.
    while std::fs::metadata(path.with_extension("db-wal")).expect("a log").len() < 40 * 1024 {
        block_on(client.lock("y").acquire_blocking().expect("free").release());
    }
    // Two ttls of the holder's.
    let term = client.lock("z").ttl(std::time::Duration::from_secs(6)).auto_renew(false);
    block_on(term.acquire_blocking().expect("free").lost());
    holder.send_line("held");
    assert_eq!(holder.wait_for("held"), "true");
}

/// It shares the folder and the kernel: what the host holds is held.
fn a_container_joins() -> Result<Completion, Failed> {
    let script = "mkfifo \"$DISK/say\" \"$DISK/told\"
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 < \"$DISK/say\" > \"$DISK/told\" &
        exec 3> \"$DISK/say\" 4< \"$DISK/told\"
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
        Err(why) => return Ok(Completion::ignored_with(why)),
    };
    // Nobody was left of the host's boot when the last came.
    assert_eq!(lines, ["held true", "locks.db-boot-00000000-0000-4000-8000-000000000000"]);
    Ok(Completion::Completed)
}

/// As into a container: its log would lie elsewhere for each who has it.
fn a_mounted_file_is_refused() -> Result<Completion, Failed> {
    let script = "mkdir \"$DISK/in\"; touch \"$DISK/file\" \"$DISK/in/locks.db\"
        mount --bind \"$DISK/file\" \"$DISK/in/locks.db\" || exit 77
        \"$HOLDER\" \"sqlite://$DISK/in/locks.db\" x 30000; true";
    judge(script, "mounted as a single file")
}

/// Runs `script` in a mount namespace of its own, with $DISK a folder to mount on and $HOLDER the
/// holder program; what it printed.
fn in_namespace(script: &str) -> Result<Result<Vec<String>, String>, Failed> {
    let folder = tempdir("mount").expect("a folder");
    let mut command = Command::new("unshare");
    command.args(["--mount", "--map-root-user", "/bin/sh", "-c"]);
    command.arg(format!("mount -t tmpfs -o size=256k none \"$DISK\" || exit 77\n{script}"));
    command.env("DISK", folder.path());
    command.env("HOLDER", binary("leasehold-testkit", "holder"));
    let missing = |why: String| match required("mount") {
        true => Err(Failed::from(format!("REQUIRE names mount: {why}"))),
        false => Ok(Err(why)),
    };
    if !cfg!(target_os = "linux") {
        return missing("mount namespaces are Linux's".to_owned());
    }
    if Command::new("unshare").arg("--version").output().is_err() {
        return missing("unshare(1) is not installed".to_owned());
    }
    let mut child = Process::start(&mut command);
    let status = child.finish();
    match status.code() {
        Some(0) => Ok(Ok(child.lines())),
        Some(1 | 77) if child.lines().is_empty() => {
            missing("no file system can be mounted here".to_owned())
        }
        _ => Ok(Ok(child.lines())),
    }
}

fn judge(script: &str, names: &str) -> Result<Completion, Failed> {
    let lines = match in_namespace(script)? {
        Ok(lines) => lines,
        Err(why) => return Ok(Completion::ignored_with(why)),
    };
    let all = lines.join("\n");
    assert!(all.contains("error STORE_FAILED"), "not refused as it should be: {all}");
    assert!(all.contains("locks.db"), "the error should name the path: {all}");
    assert!(all.to_lowercase().contains(names), "the error should say {names:?}: {all}");
    Ok(Completion::Completed)
}

fn a_full_disk_is_refused() -> Result<Completion, Failed> {
    let script = "dd if=/dev/zero of=\"$DISK/filler\" bs=1k 2>/dev/null
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 30000; true";
    judge(script, "full")
}

fn a_read_only_disk_is_refused() -> Result<Completion, Failed> {
    let script = "mount -o remount,ro \"$DISK\" || exit 77
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 30000; true";
    judge(script, "read-only")
}

/// The database is there and was used; then another program fills the disk.
fn a_disk_that_fills_up_is_refused() -> Result<Completion, Failed> {
    // Without the log that a process may leave behind: its space could be used again.
    let script = "\"$HOLDER\" \"sqlite://$DISK/locks.db\" x 30000 < /dev/null >/dev/null
        rm -f \"$DISK/locks.db-wal\" \"$DISK/locks.db-shm\"
        dd if=/dev/zero of=\"$DISK/filler\" bs=1k 2>/dev/null
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" y 30000; true";
    judge(script, "full")
}

/// Who is the first to wait, or finds a database without the files beside it, makes them for its owner.
fn root_locks_no_owner_out() -> Result<Completion, Failed> {
    const NOBODY: u32 = 65_534;
    let folder = tempdir("disk")?;
    let path = folder.path().join("locks.db");
    let url = format!("sqlite://{}", path.display());
    let take = || drop(Client::connect(&url).expect("a client").lock("x").acquire_blocking());
    use_once(&url);
    let beside = ["-flock", "-wake"].map(|suffix| folder.path().join(format!("locks.db{suffix}")));
    std::fs::remove_file(&beside[0])?;
    std::fs::remove_dir_all(&beside[1])?;
    if chown(&path, Some(NOBODY), Some(NOBODY)).is_err() {
        return Ok(Completion::ignored_with("only root can give a file away"));
    }
    take();
    for ours in &beside {
        assert_eq!(std::fs::metadata(ours)?.uid(), NOBODY, "{}", ours.display());
    }
    // Nor does it give away what somebody put there for it.
    let theirs = folder.path().join("theirs");
    std::fs::write(&theirs, "")?;
    std::fs::remove_file(&beside[0])?;
    std::os::unix::fs::symlink(&theirs, &beside[0])?;
    assert_refused(&path, "side file");
    assert_eq!(std::fs::metadata(&theirs)?.uid(), 0);
    Ok(Completion::Completed)
}

/// Another program fills the disk while a lock is held.
fn a_full_disk_ends_no_lease() -> Result<Completion, Failed> {
    // The first one copies the log into the database, as is done every few thousand steps. That the second is told
    // nothing for several ttls is what it is about.
    let script = "echo exit | \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 >/dev/null
        mkfifo \"$DISK/say\" \"$DISK/told\"
        \"$HOLDER\" \"sqlite://$DISK/locks.db\" x 1000 < \"$DISK/say\" > \"$DISK/told\" &
        exec 3> \"$DISK/say\" 4< \"$DISK/told\"
        read ready <&4; read granted <&4
        dd if=/dev/zero of=\"$DISK/filler\" bs=1k 2>/dev/null
        sleep 4
        echo held >&3; read held <&4; echo \"$held\"
        echo release >&3; read released <&4; echo \"$released\"
        exec 3>&-; wait";
    let lines = match in_namespace(script)? {
        Ok(lines) => lines,
        Err(why) => return Ok(Completion::ignored_with(why)),
    };
    assert_eq!(lines, ["held true", "released Released"]);
    Ok(Completion::Completed)
}

fn files_in(directory: &Path) -> Vec<std::ffi::OsString> {
    let entries = std::fs::read_dir(directory).expect("a directory");
    entries.map(|entry| entry.expect("an entry").file_name()).collect()
}

/// The reader may be root, whose files would lock the real user out.
fn reads_create_no_files() {
    let folder = tempdir("reads").expect("a directory");
    let url = format!("sqlite://{}/state/locks.db", folder.path().display());
    let client = Client::connect(&url).expect("a client");
    block_on(async {
        assert_eq!(client.inspect("a").await.expect("a view").holder, None);
        assert_eq!(client.list("", None, 10).await.expect("a list"), []);
        assert_eq!(client.election("a").leader().await.expect("a response"), None);
        let waited = client.count_down_latch("l", 1).wait(Some(crate::common::millis(10))).await;
        assert_eq!(waited.expect_err("closed").kind(), ErrorKind::Timeout);
        client
            .force_release("a", &ForceReleaseOptions::because("a test"))
            .await
            .expect("a response");
    });
    assert_eq!(files_in(folder.path()), [""; 0]);
}

/// Applications and tests delete the directory as soon as they have closed the client.
fn a_closed_client_touches_no_files() {
    let folder = tempdir("closed").expect("a directory");
    let (state, sys) = (folder.path().join("state"), default_env().expect("a runtime"));
    let store = Arc::new(SqliteStore::open(&state.join("locks.db"), &sys).expect("a store"));
    let client = Client::from_queue_backend(Arc::clone(&store) as _, ClientOptions::default())
        .expect("a client");
    block_on(client.ping()).expect("a response");
    assert!(block_on(client.close(crate::common::seconds(10))));
    assert!(!state.join("locks.db-wal").exists(), "the connection is still open");
    std::fs::remove_dir_all(&state).expect("deleted");
    // Stands for a background write, such as a deposed leader's update of its record.
    assert_eq!(block_on(store.ping()).expect_err("closed").kind(), ErrorKind::ShutDown);
    assert_eq!(files_in(folder.path()), [""; 0]);
}
