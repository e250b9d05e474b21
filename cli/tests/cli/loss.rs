//! What `run` promises when the lease is lost, or we are.
//!
//! "Has it ended?" is asked outside the library: every process of a program's group has a named
//! pipe open for writing, so the pipe's end is theirs; and has a `flock`, so another can't have it.

use std::io::{BufRead, Read};
use std::path::Path;
use std::sync::mpsc::Sender;

use leasehold::store::ForceReleaseOptions;
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::support::{Fifo, Place, limit};

/// A program that heeds no SIGTERM, and a child of it; both hold the pipe and the flock. dash and
/// bash both start the next `read` when a trap has run.
const STUBBORN: &str = r#"
    echo $$ >"$HERE/group"
    exec 3>"$HERE/alive" 9>"$HERE/flock" 8<"$HERE/block"
    flock 9
    trap 'echo term >&3' TERM
    sh -c 'trap "" TERM; read x <&8' &
    echo ready >&3
    while :; do read x <&8; done"#;

/// What the next holder runs: it finds the flock free, or not.
const NEXT: &str = r#"flock -n "$HERE/flock" true && echo alone || echo overlap"#;

/// The longest tenure counts from the grant, while the program still starts.
const LIMITED: &[&str] = &["--ttl", "1h", "--max-hold", "6s", "--kill-after", "3s"];

struct Stubborn {
    place: Place,
    alive: Fifo,
    /// Nobody writes to it: who reads it, waits.
    _block: std::fs::File,
    /// Ends the program where the command did not.
    _limit: Sender<()>,
}

impl Stubborn {
    fn new() -> Self {
        let place = Place::new();
        let alive = Fifo::new(place.path("alive"));
        let block = Fifo::new(place.path("block"));
        let both = std::fs::File::options().read(true).write(true).open(block.path()).unwrap();
        let group = place.path("group");
        let end = move || {
            let group = std::fs::read_to_string(group).ok();
            if let Some(group) = group.and_then(|text| Pid::from_raw(text.trim().parse().ok()?)) {
                let _ = kill_process_group(group, Signal::KILL);
            }
        };
        Self { place, alive, _block: both, _limit: limit(end) }
    }
}

#[test]
fn max_hold_ends_a_program_that_heeds_nothing() {
    let test = Stubborn::new();
    let running = test.place.under("x", LIMITED, STUBBORN);
    let mut alive = test.alive.reader();
    let next = test.place.under("x", &["--wait", "1m"], NEXT);
    let mut told = String::new();
    alive.read_to_string(&mut told).unwrap();
    assert_eq!(told, "ready\nterm\n");
    let ended = running.finish();
    assert_eq!(ended.code(), Some(70), "{ended:?}");
    assert!(ended.err.contains("\"x\"") && ended.err.contains("max_hold"), "{ended:?}");
    assert_eq!(next.finish().text(), "alone");
}

#[test]
fn a_program_may_end_itself_within_the_grace() {
    let place = Place::new();
    let script = "trap 'echo term; exit 0' TERM; echo ready; while :; do read x; done";
    let mut running = place.under("x", LIMITED, script);
    assert_eq!(running.line(), "ready");
    assert_eq!(running.line(), "term");
    assert_eq!(running.finish().code(), Some(70));
    assert!(place.free("x"));
}

#[test]
fn what_the_program_leaves_running_at_a_loss_ends_too() {
    let test = Stubborn::new();
    let script = STUBBORN.replace("echo term >&3", "echo end >&3; exit 0");
    let running = test.place.under("x", LIMITED, &script);
    let mut alive = test.alive.reader();
    let next = test.place.under("x", &["--wait", "1m"], NEXT);
    assert_eq!(next.finish().text(), "alone");
    let mut told = String::new();
    alive.read_to_string(&mut told).unwrap();
    assert_eq!(told, "ready\nend\n");
    assert_eq!(running.finish().code(), Some(70));
}

/// The shell dies of the SIGTERM at once; what it started has the grace.
#[test]
fn what_the_program_started_has_the_grace_too() {
    let place = Place::new();
    let script = r#"
        exec 3<&0
        sh -c 'trap "echo ending; read x <&3; echo cleaned; exit 0" TERM; echo ready; read x <&3; read x <&3' &
        wait"#;
    let mut running = place.under("x", LIMITED, script);
    assert_eq!(running.line(), "ready");
    assert_eq!(running.line(), "ending");
    running.say("");
    assert_eq!(running.line(), "cleaned");
    assert_eq!(running.finish().code(), Some(70));
}

#[test]
fn a_program_that_outlasts_the_silence_has_lost_nothing() {
    let place = Place::new();
    let script = "trap 'echo term' TERM; echo ready; read x; read x; exit 0";
    let mut running = place.under("x", &["--ttl", "6s", "--kill-after", "3s"], script);
    assert_eq!(running.line(), "ready");
    let side = std::fs::File::open(place.path("locks.db-flock")).unwrap();
    flock(&side, FlockOperation::LockExclusive).unwrap();
    assert_eq!(running.line(), "term");
    flock(&side, FlockOperation::Unlock).unwrap();
    let client = place.client();
    let left = || leasehold::block_on(client.inspect("x")).unwrap().holder.unwrap().remaining_ttl;
    while left() < std::time::Duration::from_secs(4) {
        std::thread::yield_now();
    }
    running.say("");
    running.say("");
    let ended = running.finish();
    assert_eq!(ended.code(), Some(0), "{ended:?}");
}

#[test]
fn a_tenure_ended_from_outside_ends_the_program() {
    let place = Place::new();
    let mut running = place.under("x", &["--ttl", "3s"], "echo ready; read x; read x");
    assert_eq!(running.line(), "ready");
    let why = ForceReleaseOptions::because("a test");
    leasehold::block_on(place.client().force_release("x", &why)).unwrap();
    assert_eq!(running.line(), "", "its stdin is open: it ends by being killed");
    let ended = running.finish();
    assert_eq!(ended.code(), Some(70), "{ended:?}");
    assert!(ended.err.contains("revoked"), "{ended:?}");
}

/// No renewal has told of it: what the program did may have been done beside another's.
#[test]
fn a_program_that_ended_without_the_lock_is_no_success() {
    let place = Place::new();
    let mut running = place.under("x", &[], "echo ready; read x");
    assert_eq!(running.line(), "ready");
    let why = ForceReleaseOptions::because("a test");
    leasehold::block_on(place.client().force_release("x", &why)).unwrap();
    running.say("");
    let ended = running.finish();
    assert_eq!(ended.code(), Some(70), "{ended:?}");
    assert!(ended.err.contains("revoked") && ended.err.contains("exited before"), "{ended:?}");
}

#[test]
fn a_store_that_falls_silent_ends_the_program() {
    let test = Stubborn::new();
    let running = test.place.under("x", &["--ttl", "1500ms"], STUBBORN);
    let mut alive = test.alive.reader();
    let mut line = String::new();
    alive.read_line(&mut line).unwrap();
    let side = std::fs::File::open(test.place.path("locks.db-flock")).unwrap();
    flock(&side, FlockOperation::LockExclusive).unwrap();
    alive.read_to_string(&mut line).unwrap();
    assert_eq!(line, "ready\nterm\n");
    flock(&side, FlockOperation::Unlock).unwrap();
    let ended = running.finish();
    assert_eq!(ended.code(), Some(70), "{ended:?}");
    assert!(ended.err.contains("store_unreachable"), "{ended:?}");
    assert_eq!(test.place.under("x", &[], NEXT).finish().text(), "alone");
}

#[test]
fn the_program_ends_with_a_run_that_is_killed() {
    let test = Stubborn::new();
    let running = test.place.under("x", &["--ttl", "2s"], STUBBORN);
    let mut alive = test.alive.reader();
    let mut line = String::new();
    alive.read_line(&mut line).unwrap();
    let next = test.place.under("x", &["--wait", "1m"], NEXT);
    running.send(Signal::KILL);
    alive.read_to_string(&mut line).unwrap();
    assert_eq!(line, "ready\n");
    assert_eq!(running.finish().signal(), Some(9));
    assert_eq!(next.finish().text(), "alone");
}

#[test]
fn the_program_ends_by_the_deadline_of_a_run_that_is_stopped() {
    ends_while_its_run_is_stopped(&[]);
}

/// As when a service manager tells all of a service to end.
#[test]
fn a_killer_goes_on_after_signals_that_its_run_survives() {
    ends_while_its_run_is_stopped(&[Signal::TERM, Signal::HUP, Signal::USR1, Signal::TSTP]);
}

/// The killer of `run`: its child that is a `leasehold` too.
fn killer_of(run: Pid) -> Pid {
    let parent = format!("\nPPid:\t{}\n", run.as_raw_pid());
    let has = |process: &Path, file: &str, what: &str| {
        std::fs::read_to_string(process.join(file)).is_ok_and(|text| text.contains(what))
    };
    let mut processes = std::fs::read_dir("/proc").unwrap().map(|entry| entry.unwrap().path());
    let killer = processes
        .find(|it| has(it, "cmdline", "\0__killer\0") && has(it, "status", &parent))
        .expect("a run has a killer");
    Pid::from_raw(killer.file_name().unwrap().to_str().unwrap().parse().unwrap()).unwrap()
}

/// The killer gets `signals` before the run is stopped.
fn ends_while_its_run_is_stopped(signals: &[Signal]) {
    let test = Stubborn::new();
    let running = test.place.under("x", &["--ttl", "2s"], STUBBORN);
    let mut alive = test.alive.reader();
    let mut line = String::new();
    alive.read_line(&mut line).unwrap();
    let next = test.place.under("x", &["--wait", "1m"], NEXT);
    let killer = killer_of(running.pid());
    for signal in signals {
        kill_process(killer, *signal).unwrap();
    }
    running.send(Signal::STOP);
    // Both happen while it is stopped.
    assert_eq!(next.finish().text(), "alone");
    alive.read_to_string(&mut line).unwrap();
    running.send(Signal::CONT);
    let ended = running.finish();
    assert_eq!(ended.code(), Some(70), "{ended:?}");
    assert!(ended.err.contains("expired"), "{ended:?}");
}

#[test]
fn a_short_stop_loses_nothing() {
    let place = Place::new();
    let mut running = place.under("x", &["--ttl", "1h"], "echo ready; read x; exit 3");
    assert_eq!(running.line(), "ready");
    running.send(Signal::STOP);
    assert!(!place.free("x"));
    running.send(Signal::CONT);
    running.say("");
    assert_eq!(running.finish().code(), Some(3));
    assert!(place.free("x"));
}
