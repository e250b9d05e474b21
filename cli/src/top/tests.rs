//! Presses keys and reads the screen.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::raw::BootTime;
use leasehold::{ClientInfo, Error, ErrorKind, HolderInfo, Name, WaiterInfo};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::KeyCode;

use super::render;
use super::view::View;
use crate::monitor::{Holder, LockState, Scan, Snapshot, Waiter};

fn lock(name: &str, held_secs: u64, waiter_count: u64) -> LockState {
    let client = |note: String| {
        let mut client = ClientInfo::default();
        client.since = Some(UNIX_EPOCH);
        client.note = note;
        client.into()
    };
    let time = Duration::from_secs(held_secs);
    let mut info = HolderInfo::default();
    info.fencing_token = Some(7);
    info.remaining_ttl = time;
    info.store_ttl = time;
    info.client_info = client(format!("Job{held_secs}"));
    let waiter = |_| {
        let mut info = WaiterInfo::default();
        info.client_info = client(format!("wants-{name}"));
        Waiter { info, waiting_for: time }
    };
    LockState {
        store: String::new(),
        name: Name::new(name).unwrap(),
        holders: vec![Holder { info, held_for: time, observed_for: time, ttl: time }],
        holder_count: 1,
        waiters: (0..waiter_count).map(waiter).collect(),
        waiter_count,
    }
}

/// Returns a scan at time zero.
fn scan(result: leasehold::Result<Vec<LockState>>) -> Scan<Arc<LockState>> {
    let mut scan = Scan::default();
    let result = result.map(|locks| locks.into_iter().map(Arc::new).collect());
    scan.update(BootTime::from_nanos(0), result);
    scan
}

fn snapshot(result: leasehold::Result<Vec<LockState>>) -> Snapshot {
    Snapshot::new([("main".to_owned(), scan(result))].into())
}

fn refused() -> leasehold::Result<Vec<LockState>> {
    Err(Error::new(ErrorKind::StoreUnavailable, "connection refused"))
}

fn view(locks: Vec<LockState>) -> View {
    View::new("redis://host".to_owned(), snapshot(Ok(locks)))
}

fn screen(view: &mut View, width: u16, height: u16) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| render::draw(frame, view)).unwrap();
    let lines = terminal.backend().buffer().content.chunks(usize::from(width));
    lines.map(|cells| cells.iter().map(|cell| cell.symbol()).collect()).collect()
}

/// Types `keys`, and returns the names in the table.
fn press(view: &mut View, keys: &str) -> String {
    for key in keys.chars() {
        let key = if key == '\u{1b}' { KeyCode::Esc } else { KeyCode::Char(key) };
        assert!(view.handle_key(key.into()).is_continue());
    }
    screen(view, 120, 30)[4..10].iter().filter_map(|line| line.split_whitespace().next()).collect()
}

#[test]
fn keys_sort_and_filter() {
    let mut view = view(vec![lock("a", 2, 0), lock("b", 3, 1), lock("c", 1, 2)]);
    assert_eq!(press(&mut view, ""), "cba");
    assert_eq!(press(&mut view, "n"), "abc");
    assert_eq!(press(&mut view, "h"), "bac");
    assert_eq!(press(&mut view, "t"), "cab");
    assert_eq!(press(&mut view, "ww"), "abc");
    assert_eq!(press(&mut view, "/jOB3"), "b");
    assert_eq!(press(&mut view, "\u{1b}/wants"), "bc");
    assert_eq!(press(&mut view, "q"), "no", "q is part of the filter, so no locks match");
    assert_eq!(press(&mut view, "\u{1b}"), "abc");
}

#[test]
fn selection_follows_its_lock_and_shows_its_queue() {
    let mut view = view(vec![lock("a", 1, 2), lock("b", 1, 1)]);
    press(&mut view, "j");
    view.update(snapshot(Ok(vec![lock("a", 1, 2), lock("b", 1, 3)])));
    let text = screen(&mut view, 120, 30).concat();
    assert_eq!(
        (text.matches("wants-b").count(), text.matches("wants-a").count()),
        (3, 0),
        "{text}"
    );
}

#[test]
fn failed_scan_is_reported_and_frozen_view_does_not_change() {
    let mut view = view(vec![lock("a", 1, 0)]);
    view.update(snapshot(refused()));
    let text = screen(&mut view, 80, 24).concat();
    assert!(text.contains("unreachable") && text.contains("connection refused"), "{text}");
    press(&mut view, " ");
    view.update(snapshot(Ok(Vec::new())));
    assert_eq!(press(&mut view, " "), "a");
}

#[test]
fn failed_store_is_named_and_does_not_hide_the_others() {
    let mut view = view(Vec::new());
    let stores = [("down", scan(refused())), ("up", scan(Ok(vec![lock("a", 1, 0)])))];
    view.update(Snapshot::new(stores.map(|(name, scan)| (name.to_owned(), scan)).into()));
    let text = screen(&mut view, 80, 24).concat();
    assert!(text.contains("incomplete") && text.contains(r#"store "down": connection"#), "{text}");
    assert_eq!(press(&mut view, ""), "a");
}

#[test]
fn old_data_is_shown_with_its_age() {
    let mut view = view(Vec::new());
    for (seconds, state) in [(2, " live "), (42, " 42s old ")] {
        view.set_time(BootTime::from_nanos(seconds * 1_000_000_000));
        let header = &screen(&mut view, 80, 24)[0];
        assert!(header.contains(state), "{header}");
    }
}

#[test]
fn scrolls_through_10_000_locks_at_any_size() {
    let mut view = view((0..10_000).map(|index| lock(&format!("lock-{index:04}"), 1, 0)).collect());
    assert!(view.handle_key(KeyCode::End.into()).is_continue());
    for (width, height) in [(1, 1), (10, 4), (30, 20), (300, 100)] {
        screen(&mut view, width, height);
    }
    let lines = screen(&mut view, 80, 10);
    assert!(lines[8].contains("lock-9999") && lines[9].contains("10000/10000"), "{lines:#?}");
}

#[test]
fn control_characters_are_escaped() {
    let text = screen(&mut view(vec![lock("\u{1b}[2J\u{202e}", 1, 1)]), 200, 30).concat();
    assert_eq!(text.matches(r"\u{1b}[2J\u{202e}").count(), 3, "{text}");
}
