//! The state of the interface, and the effect of each key.

use std::ops::ControlFlow;
use std::time::Duration;

use leasehold::Name;
use leasehold::raw::BootTime;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::monitor::{self, LockState, ScanState, Snapshot, Sort};

/// Older data is not called live.
const MAX_LIVE_AGE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct View {
    pub(super) stores: String,
    /// The last snapshot in which any store could be read.
    pub(super) snapshot: Snapshot,
    /// A message for each store whose latest scan failed.
    pub(super) errors: Vec<String>,
    /// The age of the oldest data in whole seconds, if it is too old to be live.
    pub(super) stale_for: Option<Duration>,
    pub(super) filter: String,
    pub(super) is_editing_filter: bool,
    pub(super) sort: Sort,
    pub(super) reverse: bool,
    pub(super) is_frozen: bool,
    /// The selection follows a lock when rows move. Without one, the first row is selected.
    selected: Option<Name>,
    /// The index of the first visible row.
    pub(super) offset: usize,
    /// The number of rows that fit on the screen.
    pub(super) page_size: usize,
    pub(super) needs_redraw: bool,
}

impl View {
    pub(super) fn new(stores: String, snapshot: Snapshot) -> Self {
        Self { stores, snapshot, needs_redraw: true, ..Self::default() }
    }

    pub(super) fn update(&mut self, snapshot: Snapshot) {
        if self.is_frozen {
            return;
        }
        self.errors = monitor::describe_errors(&snapshot.stores);
        if monitor::any_in_state(&snapshot.stores, ScanState::Ok) {
            self.snapshot = snapshot;
        }
        self.needs_redraw = true;
    }

    /// Updates the age of the data, which also grows while a scan hangs.
    pub(super) fn set_time(&mut self, now: BootTime) {
        let scans = self.snapshot.stores.values().filter(|scan| scan.state() == ScanState::Ok);
        let age = scans.filter_map(|scan| scan.read_at).min().map(|read_at| now.since(read_at));
        let age = age.filter(|age| *age > MAX_LIVE_AGE);
        let stale_for = age.map(|age| Duration::from_secs(age.as_secs()));
        self.needs_redraw |= stale_for != self.stale_for;
        self.stale_for = stale_for;
    }

    /// Returns the rows, and the index of the selected one.
    pub(super) fn rows(&self) -> (Vec<&LockState>, usize) {
        let rows = monitor::select(&self.snapshot, &self.filter, self.sort, self.reverse);
        let selected = rows.iter().position(|lock| Some(&lock.name) == self.selected.as_ref());
        (rows, selected.unwrap_or(0))
    }

    /// Applies a key press. Returns `Break` to quit.
    pub(super) fn handle_key(&mut self, key: KeyEvent) -> ControlFlow<()> {
        let page = self.page_size.cast_signed();
        match key.code {
            KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => {
                return ControlFlow::Break(());
            }
            _ if key.modifiers.contains(KeyModifiers::CONTROL) => {}
            KeyCode::Char(c) if self.is_editing_filter => self.filter.push(c),
            KeyCode::Backspace if self.is_editing_filter => drop(self.filter.pop()),
            KeyCode::Enter => self.is_editing_filter = false,
            KeyCode::Esc => (self.filter, self.is_editing_filter) = (String::new(), false),
            KeyCode::Char('/') => self.is_editing_filter = true,
            KeyCode::Char('q') => return ControlFlow::Break(()),
            KeyCode::Char(' ') => self.is_frozen = !self.is_frozen,
            KeyCode::Char('n') => self.sort_by(Sort::Name),
            KeyCode::Char('h') => self.sort_by(Sort::Held),
            KeyCode::Char('t') => self.sort_by(Sort::Ttl),
            KeyCode::Char('w') => self.sort_by(Sort::Waiters),
            KeyCode::Up | KeyCode::Char('k') => self.move_selection(-1),
            KeyCode::Down | KeyCode::Char('j') => self.move_selection(1),
            KeyCode::PageUp => self.move_selection(-page),
            KeyCode::PageDown => self.move_selection(page),
            KeyCode::Home => self.move_selection(isize::MIN),
            KeyCode::End => self.move_selection(isize::MAX),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn sort_by(&mut self, sort: Sort) {
        self.reverse = self.sort == sort && !self.reverse;
        (self.sort, self.selected) = (sort, None);
    }

    fn move_selection(&mut self, distance: isize) {
        let (rows, selected) = self.rows();
        let target = rows.get(selected.saturating_add_signed(distance)).or(rows.last());
        self.selected = target.map(|lock| lock.name.clone());
    }
}
