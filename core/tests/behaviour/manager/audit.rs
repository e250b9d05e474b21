//! Every force release and release request is audited before and after it runs. An action that
//! cannot be audited does not run.

use std::sync::{Arc, Mutex};

use leasehold::manager::{Config, Manager, Permissions};
use leasehold::observability::{AuditAction, AuditEvent, AuditFile, AuditOutcome, AuditSink};
use leasehold::recipes::RequestReleaseResult;
use leasehold::{
    ClientOptions, Error, ErrorKind, ForceReleaseOptions, ForceReleaseResult, LockOptions, Result,
    block_on,
};
use leasehold_testkit::cases;
use leasehold_testkit::suite::Test;
use leasehold_testkit::tempdir;
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;

use super::requests::{SHORT, TTL, next_request, request_options};
use crate::Case;
use crate::fixture::{Fixture, LONG};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Tokens]:
        force_release_is_audited_before_and_after,
        audit_failure_after_action_is_reported;
    [Kv]:
        release_request_is_audited_before_and_after;
    []:
        audit_failure_prevents_action;
];

pub(super) const STANDALONE: &[super::Standalone] = cases![
    denied_action_is_audited,
    concurrent_writers_do_not_interleave_lines,
    truncated_line_does_not_corrupt_next_event,
    unwritable_audit_file_is_an_error,
];

/// Records events, and returns an error for those that match `fails`.
struct RecordingSink {
    events: Mutex<Vec<AuditEvent>>,
    fails: fn(&AuditEvent) -> bool,
}

impl RecordingSink {
    fn new(fails: fn(&AuditEvent) -> bool) -> Arc<Self> {
        Arc::new(Self { events: Mutex::default(), fails })
    }

    fn take(&self) -> Vec<AuditEvent> {
        std::mem::take(&mut self.events.lock().expect("lock the mutex"))
    }
}

impl AuditSink for RecordingSink {
    fn record(&self, event: &AuditEvent) -> Result<()> {
        if (self.fails)(event) {
            return Err(Error::new(ErrorKind::StoreFailed, "the log is full"));
        }
        self.events.lock().expect("lock the mutex").push(event.clone());
        Ok(())
    }
}

fn options(sink: &Arc<RecordingSink>) -> ClientOptions {
    ClientOptions::default()
        .audit(Arc::clone(sink) as _)
        .defaults(LockOptions::default().note("manual"))
}

fn force_options(token: Option<u64>) -> ForceReleaseOptions {
    let mut options = ForceReleaseOptions::because("host is down");
    options.fencing_token = token;
    options
}

async fn force_release_is_audited_before_and_after(fixture: &Fixture<'_>) {
    let sink = RecordingSink::new(|_| false);
    let client = fixture.client_with(options(&sink));
    let lease = fixture.acquire("forced").await;
    client.force_release("forced", &force_options(None)).await.expect("force release");
    client.force_release("forced", &force_options(Some(7))).await.expect("force release");
    let events = sink.take();
    let seen: Vec<_> = events.iter().map(|item| (item.outcome, item.fencing_token)).collect();
    assert_eq!(
        seen,
        [
            (AuditOutcome::Started, None),
            (AuditOutcome::ForceReleased, Some(lease.fencing_token().unwrap())),
            (AuditOutcome::Started, Some(7)),
            (AuditOutcome::NotHeld, Some(7)),
        ]
    );
    for event in &events {
        assert_eq!((event.action, event.lock.as_str()), (AuditAction::ForceRelease, "forced"));
        assert_eq!((event.reason.as_str(), event.actor.note.as_str()), ("host is down", "manual"));
        assert_eq!((event.actor.pid, event.actor.language.as_str()), (std::process::id(), "rust"));
        assert!(!event.actor.host.is_empty() && event.at > std::time::UNIX_EPOCH, "{event:?}");
    }
    let holder = events[1].holder.as_ref().expect("the event names the holder");
    assert_eq!((holder.pid, holder.note.as_str()), (std::process::id(), ""));
}

async fn release_request_is_audited_before_and_after(fixture: &Fixture<'_>) {
    let sink = RecordingSink::new(|_| false);
    let client = fixture.client_with(options(&sink));
    let lease = fixture.acquire("requested").await;
    client.request_release("requested", &request_options(SHORT)).await.expect("request release");
    let release = async {
        next_request(&lease).await;
        lease.release().await
    };
    let request = request_options(LONG);
    let (result, _) = tokio::join!(client.request_release("requested", &request), release);
    assert!(matches!(result, Ok(RequestReleaseResult::Released { .. })), "{result:?}");
    client.request_release("requested", &request_options(LONG)).await.expect("request release");
    let token = Some(lease.fencing_token().unwrap());
    let seen: Vec<_> =
        sink.take().iter().map(|item| (item.action, item.outcome, item.fencing_token)).collect();
    let requested = |outcome, token| (AuditAction::RequestRelease, outcome, token);
    assert_eq!(
        seen,
        [
            requested(AuditOutcome::Started, None),
            requested(AuditOutcome::StillHeld, token),
            requested(AuditOutcome::Started, None),
            requested(AuditOutcome::Released, token),
            requested(AuditOutcome::Started, None),
            requested(AuditOutcome::NotHeld, None),
        ]
    );
}

async fn audit_failure_prevents_action(fixture: &Fixture<'_>) {
    let sink = RecordingSink::new(|_| true);
    let client = fixture.client_with(options(&sink));
    let lease = fixture.acquire("safe").await;
    let forced =
        client.force_release("safe", &force_options(None)).await.expect_err("the audit sink fails");
    let requested = client
        .request_release("safe", &request_options(LONG))
        .await
        .expect_err("the audit sink fails");
    for error in [forced, requested] {
        assert_eq!((error.kind(), error.message()), (ErrorKind::StoreFailed, "the log is full"));
    }
    lease.extend(TTL).await.expect("the lease is still held");
}

async fn audit_failure_after_action_is_reported(fixture: &Fixture<'_>) {
    let sink = RecordingSink::new(|event| event.outcome != AuditOutcome::Started);
    let client = fixture.client_with(options(&sink));
    let lease = fixture.acquire("done").await;
    let error =
        client.force_release("done", &force_options(None)).await.expect_err("the audit sink fails");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert!(error.message().contains("ForceReleased could not be audited"), "{error}");
    assert_eq!(error.causes(), ["the log is full"]);
    assert!(lease.extend(TTL).await.is_err(), "the force release must still take effect");
}

fn denied_action_is_audited() {
    let sink = RecordingSink::new(|_| false);
    let config = || Config::new().store("main", "memory://").expect("add the store");
    let manager = Manager::with_options(config(), options(&sink)).expect("create a manager");
    block_on(async {
        let lease = manager.lock("kept").expect("create the lock").await.expect("acquire");
        let forced =
            manager.force_release("kept", &force_options(None)).await.expect_err("not permitted");
        let revoked =
            manager.revoke("kept", &request_options(LONG)).await.expect_err("not permitted");
        for error in [&forced, &revoked] {
            assert_eq!(error.kind(), ErrorKind::Unsupported);
            assert!(error.message().contains("cannot force-release lock \"kept\""), "{error}");
        }
        assert!(lease.is_held());
        lease.extend(TTL).await.expect("the lease is still held");
        let events = sink.take();
        let seen: Vec<_> = events.iter().map(|item| (item.action, item.outcome)).collect();
        assert_eq!(seen, [(AuditAction::ForceRelease, AuditOutcome::Denied); 2]);
        assert_eq!(events[0].error.as_deref(), Some(forced.message()));
        assert_eq!(events[0].store, "memory://");

        // A release request needs no permission. A force release succeeds once it is permitted.
        assert!(matches!(
            manager.request_release("kept", &request_options(SHORT)).await,
            Ok(RequestReleaseResult::StillHeld { .. })
        ));
        let permitted = config().permissions(Permissions::default().force_release(true));
        let manager = Manager::with_options(permitted, options(&sink)).expect("create a manager");
        let lease = manager.lock("kept").expect("create the lock").await.expect("acquire");
        let forced =
            manager.force_release("kept", &force_options(None)).await.expect("force release");
        assert!(
            matches!(forced, ForceReleaseResult::Released { fencing_token: token, .. } if token == Some(lease.fencing_token().unwrap()))
        );
    });
}

/// Each thread opens the file separately, as a process would, and writes events larger than
/// `PIPE_BUF`.
fn concurrent_writers_do_not_interleave_lines() {
    const WRITERS: usize = 8;
    const EVENTS: usize = 25;
    let dir = tempdir("audit").expect("create a directory");
    let path = dir.path().join("audit.jsonl");
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let path = &path;
            scope.spawn(move || {
                let file = AuditFile::open(path).expect("access the audit file");
                let options = ClientOptions::default().audit(Arc::new(file));
                let client =
                    leasehold::connect_with("memory://", options).expect("create a client");
                for event in 0..EVENTS {
                    let reason = format!("{writer}/{event} \n\u{1b}[2J {}", "x".repeat(9000));
                    let options = ForceReleaseOptions::because(reason);
                    block_on(client.force_release("a\nlock", &options)).expect("force release");
                }
            });
        }
    });
    let text = std::fs::read_to_string(&path).expect("access the audit file");
    let mut seen = std::collections::BTreeMap::<String, usize>::new();
    for line in text.lines() {
        let event: serde_json::Value =
            serde_json::from_str(line).expect("parse the line as one event");
        assert_eq!(
            (&event["action"], &event["lock"]),
            (&"force_release".into(), &"a\nlock".into())
        );
        let id =
            event["reason"].as_str().and_then(|reason| reason.split(' ').next()).expect("a reason");
        *seen.entry(format!("{id} {}", event["outcome"])).or_default() += 1;
    }
    assert_eq!(seen.len(), WRITERS * EVENTS * 2, "expected two events per action");
    assert!(seen.values().all(|count| *count == 1));
    use std::os::unix::fs::PermissionsExt;
    let mode = std::fs::metadata(&path).expect("access the audit file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

/// A full disk can leave a truncated line.
fn truncated_line_does_not_corrupt_next_event() {
    let dir = tempdir("audit").expect("create a directory");
    let path = dir.path().join("audit.jsonl");
    std::fs::write(&path, "{\"action\":\"evi").expect("access the audit file");
    let file = AuditFile::open(&path).expect("access the audit file");
    let options = ClientOptions::default().audit(Arc::new(file));
    let client = leasehold::connect_with("memory://", options).expect("create a client");
    for _ in 0..2 {
        block_on(client.force_release("kept", &force_options(None))).expect("force release");
    }
    let text = std::fs::read_to_string(&path).expect("access the audit file");
    let is_valid = |line: &&str| serde_json::from_str::<serde_json::Value>(line).is_ok();
    let (events, rest): (Vec<_>, Vec<_>) = text.lines().partition(is_valid);
    assert_eq!((events.len(), rest.len()), (4, 1), "expected two events per action: {text}");
}

fn unwritable_audit_file_is_an_error() {
    let dir = tempdir("audit").expect("create a directory");
    let error = AuditFile::open(dir.path()).expect_err("the path is a directory");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert!(error.message().contains(&dir.path().display().to_string()), "{error}");
}

pub(super) fn full_device_test() -> Test {
    Test::new(Tier::Basic, "manager::audit::full_device_prevents_action", || {
        if !std::path::Path::new("/dev/full").exists() {
            return Ok(Completion::ignored_with("this system has no /dev/full"));
        }
        full_device_prevents_action();
        Ok(Completion::Completed)
    })
}

fn full_device_prevents_action() {
    let file = AuditFile::open(std::path::Path::new("/dev/full")).expect("open /dev/full");
    let options = ClientOptions::default().audit(Arc::new(file));
    let client = leasehold::connect_with("memory://", options).expect("create a client");
    let lease = client.lock("kept").acquire_blocking().expect("acquire");
    let error = block_on(client.force_release("kept", &force_options(None)))
        .expect_err("the audit sink fails");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert!(error.message().contains("/dev/full"), "{error}");
    block_on(lease.extend(TTL)).expect("the lease is still held");
}
