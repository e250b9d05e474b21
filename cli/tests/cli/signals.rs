//! Signals: to the program while there is one, else they end the wait.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::support::{Place, Running};

const PASSED_ON: [(Signal, &str); 6] = [
    (Signal::TERM, "TERM"),
    (Signal::INT, "INT"),
    (Signal::HUP, "HUP"),
    (Signal::QUIT, "QUIT"),
    (Signal::USR1, "USR1"),
    (Signal::USR2, "USR2"),
];

#[test]
fn each_is_passed_on_to_the_program() {
    let place = Place::new();
    for (signal, name) in PASSED_ON {
        let script = format!("trap 'echo got; exit 7' {name}; echo ready; read x; read x");
        let mut running = place.under("x", &[], &script);
        assert_eq!(running.line(), "ready");
        running.send(signal);
        assert_eq!(running.line(), "got", "{name}");
        assert_eq!(running.finish().code(), Some(7), "{name}");
    }
}

#[test]
fn they_reach_the_programs_children_too() {
    let place = Place::new();
    let script = r#"
        exec 3<&0
        trap : TERM
        sh -c 'trap "echo got; exit 0" TERM; echo ready; read x <&3; read x <&3' &
        wait; wait; exit 9"#;
    let mut running = place.under("x", &[], script);
    assert_eq!(running.line(), "ready");
    running.send(Signal::TERM);
    assert_eq!(running.line(), "got");
    assert_eq!(running.finish().code(), Some(9));
}

/// The workers of many a server would die of what has it read its settings anew.
#[test]
fn a_reload_is_the_programs_alone() {
    let place = Place::new();
    let script = r#"
        exec 3<&0
        trap 'echo anew' HUP
        sh -c 'echo ready; read x <&3; echo "went on"' &
        wait; wait"#;
    let mut running = place.under("x", &[], script);
    assert_eq!(running.line(), "ready");
    running.send(Signal::HUP);
    assert_eq!(running.line(), "anew");
    running.say("");
    assert_eq!(running.line(), "went on");
    running.finish();
}

/// By `sudo` in a script, say. It can't be ended, and is not done.
#[test]
#[cfg(target_os = "linux")]
fn the_lock_is_left_to_what_runs_as_another_user() {
    use std::os::unix::fs::{PermissionsExt, chown};
    if !rustix::process::geteuid().is_root() {
        println!("ignored: only root can make a program that runs as root");
        return;
    }
    const NOBODY: u32 = 65_534;
    let place = Place::new();
    let (sudo, run) = (place.path("sudo"), place.path("leasehold"));
    let which = Command::new("sh").args(["-c", "command -v setpriv"]).output().unwrap();
    std::fs::copy(String::from_utf8(which.stdout).unwrap().trim(), &sudo).unwrap();
    std::fs::set_permissions(&sudo, std::fs::Permissions::from_mode(0o4755)).unwrap();
    std::fs::copy(env!("CARGO_BIN_EXE_leasehold"), &run).unwrap();
    let nobody = ["--reuid", "65534", "--regid", "65534", "--clear-groups"];
    let mut command = Command::new("setpriv");
    let who = command.args(nobody).arg(&sudo).args(["--reuid", "0", "id", "-u"]).output().unwrap();
    if who.stdout != b"0\n" {
        println!("ignored: here a program can't be made that runs as root");
        return;
    }
    chown(place.path(""), Some(NOBODY), Some(NOBODY)).unwrap();
    let script = r#"
        exec 3<&0
        (trap "" TERM; sleep 60) &
        "$HERE/sudo" --reuid 0 --clear-groups sh -c 'echo ready; read x <&3; echo done' &
        wait"#;
    let mut command = Command::new("setpriv");
    command.args(nobody).arg(run).args(["run", "x", "--ttl", "3s", "--kill-after", "100ms"]);
    command.args(["--", "sh", "-c", script]);
    place.settle(&mut command);
    let mut running = Running::start(command);
    assert_eq!(running.line(), "ready");
    running.send(Signal::TERM);
    // Far more than the grace.
    let lock = place.client().lock("x").wait(std::time::Duration::from_secs(1));
    let error = lock.acquire_blocking().expect_err("it works under the lock");
    assert_eq!(error.kind(), leasehold::ErrorKind::Timeout, "{error:?}");
    running.say("");
    assert_eq!(running.line(), "done");
    assert_eq!(running.finish().code(), Some(143));
    assert!(place.free("x"));
}

#[test]
fn what_has_lost_its_parent_does_not_stay_for_ever() {
    let place = Place::new();
    let mut running = place.under("x", &[], "sh -c 'sh -c \"echo \\$\\$\" &'; read x");
    let orphan = running.line();
    while Path::new("/proc").join(&orphan).exists() {
        std::thread::yield_now();
    }
    running.say("");
    assert_eq!(running.finish().code(), Some(0));
}

#[test]
fn a_run_that_is_told_to_end_keeps_the_lock_until_its_program_has_ended() {
    let place = Place::new();
    let script = "trap 'echo ending; read x; exit 5' TERM; echo ready; read x; read x";
    let mut running = place.under("x", &[], script);
    assert_eq!(running.line(), "ready");
    running.send(Signal::TERM);
    assert_eq!(running.line(), "ending");
    assert!(!place.free("x"));
    running.say("");
    running.say("");
    assert_eq!(running.finish().code(), Some(5));
    assert!(place.free("x"));
}

#[test]
fn one_that_ends_the_program_gives_the_lock_back() {
    let place = Place::new();
    let mut running = place.under("x", &["--ttl", "1h"], "echo ready; read x; read x");
    assert_eq!(running.line(), "ready");
    running.send(Signal::TERM);
    assert_eq!(running.line(), "", "its stdin is open: it ends by the signal");
    let ended = running.finish();
    assert_eq!((ended.code(), ended.signal()), (Some(143), None));
    assert!(place.free("x"));
}

/// A shell dies of it at once, and what it has started may need its time.
#[test]
fn one_that_ends_the_program_leaves_the_lock_to_its_children() {
    let place = Place::new();
    let script = r#"
        exec 3<&0
        sh -c 'trap "echo ending; read x <&3; exit 0" TERM; echo ready; read x <&3; read x <&3' &
        echo $$
        wait"#;
    let mut running = place.under("x", &["--ttl", "1h", "--kill-after", "10m"], script);
    let mut said = [running.line(), running.line()];
    said.sort();
    let [shell, ready] = said;
    assert_eq!(ready, "ready");
    running.send(Signal::TERM);
    assert_eq!(running.line(), "ending");
    // Until it is reaped, after which the lock would be given back.
    while Path::new("/proc").join(&shell).exists() {
        std::thread::yield_now();
    }
    assert!(!place.free("x"), "a child works under it");
    running.say("");
    running.say("");
    assert_eq!(running.finish().code(), Some(143));
    assert!(place.free("x"));
}

#[test]
fn one_that_comes_during_the_wait_leaves_nothing_in_the_queue() {
    let place = Place::new();
    let mut holder = place.under("x", &[], "echo held; read x");
    assert_eq!(holder.line(), "held");
    for (signal, name) in PASSED_ON {
        let waiter = place.under("x", &["--wait", "1h"], "echo ran");
        place.until_waiting("x", 1);
        waiter.send(signal);
        let ended = waiter.finish();
        assert_eq!((ended.code(), ended.text()), (Some(128 + signal.as_raw()), ""), "{name}");
        let view = place.show("x");
        assert_eq!((&view["waiter_count"], &view["held"]), (&0.into(), &true.into()), "{name}");
    }
    holder.say("");
    assert_eq!(holder.finish().code(), Some(0));
    assert!(place.free("x"));
}

#[test]
fn those_that_were_ignored_stay_ignored() {
    let place = Place::new();
    let mut command = Command::new("sh");
    command.args([
        "-c",
        r#"trap '' HUP; exec "$LEASEHOLD" run x -- sh -c 'kill -HUP $$; echo ready; read x; exit 6'"#,
    ]);
    place.settle(&mut command);
    let mut running = Running::start(command);
    assert_eq!(running.line(), "ready");
    running.send(Signal::HUP);
    running.say("");
    assert_eq!(running.finish().code(), Some(6));
}
