//! What another user of the host can do to SQLite's files and to the audit file.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use leasehold::observability::AuditFile;
use leasehold::{Client, ErrorKind, Result, block_on};
use leasehold_testkit::suite::{self, Case, Test};
use leasehold_testkit::tier::Tier;
use leasehold_testkit::{binary, cases, tempdir};
use libtest_mimic::Completion;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};

use crate::common::seconds;

const USER: u32 = 60_001;
const ATTACKER: u32 = 60_002;
const SUFFIXES: [&str; 5] = ["", "-wal", "-shm", "-journal", "-flock"];

/// Each case gets a directory with the permissions of `/tmp`.
const CASES: &[Case<fn(&Path)>] = cases![
    only_own_sockets_are_deleted,
    stored_boot_id_names_no_other_file,
    hard_links_are_rejected,
    pipes_are_rejected,
];

#[cfg(target_os = "linux")]
const LINUX_CASES: &[Case<fn(&Path)>] = cases![replaced_directory_redirects_nothing];

const ROOT_CASES: &[Case<fn(&Path)>] = cases![
    other_users_links_are_not_followed,
    other_users_directory_is_rejected,
    other_users_files_are_rejected,
    root_gives_away_no_existing_file,
    root_lists_a_users_database,
    volume_of_root_and_own_link_work,
    audit_file_is_not_redirected,
];

pub(crate) fn tests() -> Vec<Test> {
    let run = |case: fn(&Path)| {
        let shared = tempdir("shared")?;
        fs::set_permissions(&shared, Permissions::from_mode(0o1777))?;
        case(shared.path());
        Ok(Completion::Completed)
    };
    let run_as_root = move |case| {
        if lchown(tempdir("probe")?.path(), Some(USER), None).is_err() {
            return Ok(Completion::ignored_with("acting as another user requires root"));
        }
        run(case)
    };
    let mut tests = suite::tests(Tier::Basic, "shared_host", CASES, run);
    #[cfg(target_os = "linux")]
    tests.extend(suite::tests(Tier::Basic, "shared_host", LINUX_CASES, run));
    tests.extend(suite::tests(Tier::Basic, "shared_host", ROOT_CASES, run_as_root));
    tests
}

fn connect(database: &Path) -> Client {
    leasehold::connect(&format!("sqlite://{}", database.display())).expect("a valid URL")
}

fn lock_once(database: &Path) -> Result<()> {
    let client = connect(database);
    block_on(client.lock("x").acquire_blocking()?.release());
    assert!(block_on(client.close(seconds(60))));
    Ok(())
}

#[track_caller]
fn assert_rejected(database: &Path, expected: &str) {
    let error = lock_once(database).expect_err("the database is unsafe");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
    assert!(format!("{error:?}").contains(expected), "{error:?}");
}

/// Runs a holder as [`USER`], who may be unable to reach the build directory.
#[track_caller]
fn assert_user_sees(shared: &Path, database: &Path, expected: &str) {
    let program = shared.join("holder");
    // If this process wrote the copy, another test's child could inherit it and keep it busy.
    let mut install = Command::new("install");
    install.arg(binary("leasehold-testkit", "holder")).arg(&program);
    assert!(program.exists() || install.status().expect("install starts").success());
    let mut holder = Command::new(program);
    holder.args([&format!("sqlite://{}", database.display()), "x", "30000"]);
    let output = holder.uid(USER).gid(USER).output().expect("the holder starts");
    let output = String::from_utf8_lossy(&output.stdout);
    assert!(output.contains(expected), "{database:?}: {output}");
}

fn directory(path: PathBuf, mode: u32) -> PathBuf {
    fs::create_dir(&path).expect("create a directory");
    fs::set_permissions(&path, Permissions::from_mode(mode)).expect("set the mode");
    path
}

fn file(path: PathBuf, content: &str) -> PathBuf {
    fs::write(&path, content).expect("write a file");
    fs::set_permissions(&path, Permissions::from_mode(0o666)).expect("set the mode");
    path
}

fn link(path: PathBuf, target: &Path) -> PathBuf {
    symlink(target, &path).expect("create a link");
    path
}

fn owned_by(owner: u32, path: PathBuf) -> PathBuf {
    lchown(&path, Some(owner), Some(owner)).expect("change the owner");
    path
}

fn count_files(directory: &Path) -> usize {
    fs::read_dir(directory).expect("read the directory").count()
}

fn only_own_sockets_are_deleted(shared: &Path) {
    let wake = directory(shared.join("locks.db-wake"), 0o700);
    let closed_socket = |name| {
        drop(UnixDatagram::bind(wake.join(name)).expect("create a socket"));
        wake.join(name)
    };
    let foreign = [
        closed_socket("agent"),
        file(wake.join("notes"), ""),
        file(wake.join("0000000000000001"), ""),
        link(wake.join("0000000000000003"), &wake.join("agent")),
    ];
    let long_ago = Timespec { tv_sec: 0, tv_nsec: 0 };
    let times = Timestamps { last_access: long_ago, last_modification: long_ago };
    for path in &foreign {
        utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW).expect("set the times");
    }
    lock_once(&shared.join("locks.db")).expect("the lock works");
    for path in foreign {
        assert!(path.exists(), "{path:?} was deleted");
    }
}

fn stored_boot_id_names_no_other_file(shared: &Path) {
    let database = shared.join("locks.db");
    lock_once(&database).expect("the lock works");
    let target = file(shared.join("target"), "");
    directory(shared.join("locks.db-boot-x"), 0o700);
    let connection = rusqlite::Connection::open(&database).expect("open the database");
    connection.execute_batch("UPDATE meta SET boot = 'x/../target'").expect("edit it");
    drop(connection);
    let _ = lock_once(&database);
    assert!(target.exists());
}

fn hard_links_are_rejected(shared: &Path) {
    let target = file(shared.join("target"), "");
    for (index, suffix) in SUFFIXES.iter().enumerate() {
        fs::hard_link(&target, shared.join(format!("{index}.db{suffix}"))).expect("create a link");
        assert_rejected(&shared.join(format!("{index}.db")), "hard link");
    }
    assert_eq!(fs::read(target).expect("read the file"), b"");
}

fn pipes_are_rejected(shared: &Path) {
    for (index, suffix) in SUFFIXES.iter().enumerate() {
        let pipe = shared.join(format!("{index}.db{suffix}"));
        assert!(Command::new("mkfifo").arg(pipe).status().expect("mkfifo starts").success());
        assert_rejected(&shared.join(format!("{index}.db")), "not a regular file");
    }
}

/// SQLite deletes its side files by name when it closes the database, long after any check.
#[cfg(target_os = "linux")]
fn replaced_directory_redirects_nothing(shared: &Path) {
    let state = directory(shared.join("open"), 0o777).join("state");
    let clients = [(); 2].map(|()| connect(&state.join("locks.db")));
    for client in &clients {
        block_on(client.ping()).expect("the database is created");
    }
    let other = directory(shared.join("other"), 0o700);
    fs::hard_link(state.join("locks.db"), other.join("locks.db")).expect("create a link");
    fs::hard_link(state.join("locks.db-shm"), other.join("locks.db-shm")).expect("create a link");
    file(other.join("locks.db-wal"), "precious");
    fs::rename(&state, shared.join("moved")).expect("move the directory");
    link(state, &other);
    for client in clients {
        assert!(block_on(client.close(seconds(60))));
    }
    assert_eq!(count_files(&other), 3);
}

fn other_users_links_are_not_followed(shared: &Path) {
    let private = directory(shared.join("private"), 0o700);
    owned_by(ATTACKER, link(shared.join("file.db"), &private.join("new")));
    owned_by(ATTACKER, link(shared.join("parent"), &private));
    owned_by(ATTACKER, link(shared.join("locks.db-wake"), &private));
    link(shared.join("own"), Path::new("parent"));
    for path in ["file.db", "parent/a.db", "parent/new/a.db", "own/a.db", "locks.db"] {
        assert_rejected(&shared.join(path), "link of another user");
        assert_eq!(count_files(&private), 0, "{path}");
    }
}

fn other_users_directory_is_rejected(shared: &Path) {
    let planted = owned_by(ATTACKER, directory(shared.join("app"), 0o777));
    for path in ["locks.db", "state/locks.db"] {
        assert_user_sees(shared, &planted.join(path), "another user");
        assert_rejected(&planted.join(path), "another user");
    }
    assert_eq!(count_files(&planted), 0);
    assert_rejected(&owned_by(ATTACKER, file(planted.join("locks.db"), "")), "another user");
    owned_by(ATTACKER, directory(shared.join("locks.db-wake"), 0o777));
    assert_user_sees(shared, &shared.join("locks.db"), "another user");
}

fn other_users_files_are_rejected(shared: &Path) {
    for (index, suffix) in SUFFIXES.iter().enumerate() {
        owned_by(ATTACKER, file(shared.join(format!("{index}.db{suffix}")), ""));
        assert_user_sees(shared, &shared.join(format!("{index}.db")), "another user");
        assert_rejected(&shared.join(format!("{index}.db")), "another user");
    }
}

/// A directory's owner can rename a file of root's in it, without being able to read that file.
fn root_gives_away_no_existing_file(shared: &Path) {
    let home = owned_by(USER, directory(shared.join("home"), 0o700));
    for (index, suffix) in SUFFIXES.iter().enumerate().skip(1) {
        let database = owned_by(USER, file(home.join(format!("{index}.db")), ""));
        let renamed = file(home.join(format!("{index}.db{suffix}")), "precious");
        let _ = block_on(connect(&database).list("", None, 10));
        assert_eq!(fs::metadata(&renamed).expect("the file exists").uid(), 0, "{suffix}");
        assert_eq!(fs::read(&renamed).expect("read the file"), b"precious", "{suffix}");
    }
}

fn root_lists_a_users_database(shared: &Path) {
    let home = owned_by(USER, directory(shared.join("home"), 0o700));
    let database = home.join("state/locks.db");
    let root = connect(&database);
    block_on(root.list("", None, 10)).expect("a missing database is empty");
    assert_user_sees(shared, &database, "granted");
    fs::remove_file(home.join("state/locks.db-flock")).expect("delete a side file");
    block_on(root.list("", None, 10)).expect("root can list");
    assert_user_sees(shared, &database, "granted");
}

/// The modes are those of Kubernetes' `emptyDir`, without and with `fsGroup`, and of a tmpfs.
fn volume_of_root_and_own_link_work(shared: &Path) {
    for mode in [0o777, 0o2770, 0o1777] {
        let volume = directory(shared.join(format!("{mode:o}")), mode);
        lchown(&volume, None, Some(USER)).expect("change the group");
        assert_user_sees(shared, &volume.join("locks.db"), "granted");
        let own = owned_by(USER, link(volume.join("link"), Path::new("state")));
        owned_by(USER, directory(volume.join("state"), 0o700));
        assert_user_sees(shared, &own.join("../link/locks.db"), "granted");
    }
}

fn audit_file_is_not_redirected(shared: &Path) {
    let private = directory(shared.join("private"), 0o700);
    owned_by(ATTACKER, link(shared.join("link"), &private.join("new")));
    owned_by(ATTACKER, link(shared.join("parent"), &private));
    owned_by(ATTACKER, file(shared.join("planted"), ""));
    fs::hard_link(file(shared.join("target"), ""), shared.join("hard")).expect("create a link");
    owned_by(ATTACKER, directory(shared.join("logs"), 0o755));
    for path in ["link", "parent/audit", "planted", "hard", "logs/audit"] {
        AuditFile::open(shared.join(path)).expect_err(path);
    }
    assert_eq!(count_files(&private), 0);
    AuditFile::open(link(shared.join("own"), &private.join("audit"))).expect("an own link");
    AuditFile::open("/dev/stderr").expect("a link to a descriptor");
}
