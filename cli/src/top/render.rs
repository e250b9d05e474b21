//! Draws the interface. It uses only the terminal's own palette, to suit light and dark themes.

use std::time::Duration;

use leasehold::ClientInfo;
use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Padding, Paragraph, Row, Table};

use super::view::View;
use crate::duration::format_duration;
use crate::monitor::{LockState, ScanState, Sort, any_in_state, mode_name};
use crate::output::{escape, quote};
use crate::table::client_name;

/// Narrower terminals omit the mode and the note.
const MIN_WIDE_COLUMNS: u16 = 100;
/// Shorter terminals omit the selected lock's holders and queue.
const MIN_DETAIL_LINES: u16 = 20;

pub(super) fn draw(frame: &mut Frame<'_>, view: &mut View) {
    let height = frame.area().height;
    let details = if height < MIN_DETAIL_LINES { 0 } else { (height / 3).min(12) };
    let [header, table, details, footer] =
        Layout::vertical([Length(3), Fill(1), Length(details), Length(1)]).areas(frame.area());
    view.page_size = usize::from(table.height.saturating_sub(1)).max(1);
    let (rows, selected) = view.rows();
    let offset = (view.offset.min(rows.len().saturating_sub(view.page_size)))
        .clamp((selected + 1).saturating_sub(view.page_size), selected);

    frame.render_widget(summary(view), header);
    // Only the visible rows are formatted, because there may be many thousands.
    let visible = &rows[offset..rows.len().min(offset + view.page_size)];
    let is_wide = table.width >= MIN_WIDE_COLUMNS;
    frame.render_widget(lock_table(view, visible, selected - offset, is_wide), table);
    match rows.get(selected) {
        Some(lock) => draw_details(frame, details, lock),
        None if !any_in_state(&view.snapshot.stores, ScanState::Ok) => {}
        None => {
            let [_, below_header] = Layout::vertical([Length(2), Fill(1)]).areas(table);
            let text = if view.filter.is_empty() { "have holders or waiters" } else { "match" };
            frame.render_widget(Line::from(format!("no locks {text}")).centered(), below_header);
        }
    }
    let position = format!(" {}/{} ", rows.len().min(selected + 1), rows.len());
    frame.render_widget(key_help(view), footer);
    frame.render_widget(Line::from(position.dim()).right_aligned(), footer);
    view.offset = offset;
}

fn summary(view: &View) -> Paragraph<'static> {
    let totals = view.snapshot.totals();
    let figures = [
        (" held ", totals.held_locks.to_string()),
        ("   waiters ", totals.waiters.to_string()),
        ("   longest hold ", format_duration(totals.longest_hold)),
        ("   longest wait ", format_duration(totals.longest_wait)),
    ];
    let stores = format!(" {}", escape(&view.stores));
    Paragraph::new(vec![
        Line::from(vec![" leasehold top ".bold(), state(view), stores.dim()]),
        figures
            .into_iter()
            .flat_map(|(label, value)| [label.into(), value.cyan().bold()])
            .collect(),
        Line::from(format!(" {}", escape(&view.errors.join("; "))).red()),
    ])
}

fn state(view: &View) -> Span<'static> {
    let state = match view.stale_for {
        _ if view.is_frozen => " frozen ".yellow(),
        Some(age) => format!(" {} old ", humantime::format_duration(age)).red(),
        None if view.errors.len() == view.snapshot.stores.len() => " unreachable ".red(),
        None if !view.errors.is_empty() => " incomplete ".red(),
        None if any_in_state(&view.snapshot.stores, ScanState::Pending) => " connecting ".yellow(),
        None => " live ".green(),
    };
    state.reversed()
}

fn lock_table(view: &View, locks: &[&LockState], selected: usize, is_wide: bool) -> Table<'static> {
    let title = |text: &str, sort: Sort| {
        let is_descending = matches!(sort, Sort::Held | Sort::Waiters) != view.reverse;
        let arrow = if is_descending { "▼" } else { "▲" };
        Line::from(if view.sort == sort { format!("{text} {arrow}") } else { text.to_owned() })
    };
    let header = [
        title(" NAME", Sort::Name),
        "HOLDER".into(),
        title("HELD FOR", Sort::Held).right_aligned(),
        title("TTL", Sort::Ttl).right_aligned(),
        title("WAITERS", Sort::Waiters).right_aligned(),
        "MODE".into(),
        "NOTE".into(),
    ];
    let widths = [Fill(1), Fill(1), Length(10), Length(8), Length(9), Length(9), Fill(1)];
    let columns = if is_wide { 7 } else { 5 };
    let rows = locks.iter().enumerate().map(|(index, lock)| {
        let cells = cells(lock).into_iter().take(columns);
        if index == selected {
            Row::new(cells.map(|cell| cell.style(Style::new()))).reversed()
        } else {
            Row::new(cells)
        }
    });
    Table::new(rows, widths.into_iter().take(columns))
        .header(Row::new(header.into_iter().take(columns)).bold().cyan())
        .column_spacing(2)
}

fn cells(lock: &LockState) -> [Line<'static>; 7] {
    let name = Line::from(format!(" {}", quote(lock.name.as_str())));
    let waiters = Line::from(lock.waiter_count.to_string()).right_aligned();
    let waiters = if lock.waiter_count > 0 { waiters.yellow().bold() } else { waiters.dim() };
    let Some(holder) = lock.holders.first() else {
        return [name, "-".into(), "".into(), "".into(), waiters, "".into(), "".into()];
    };
    let client = &holder.info.client_info;
    let remaining = holder.info.remaining_ttl;
    let others = match lock.holder_count {
        0 | 1 => String::new(),
        count => format!(" +{}", count - 1),
    };
    let ttl = if remaining.is_zero() { Line::from("expired").red() } else { duration(remaining) };
    [
        name,
        format!("{}{others}", client_name(client)).into(),
        duration(holder.held_for),
        ttl.right_aligned(),
        waiters,
        Line::from(mode_name(holder.info.mode)).dim(),
        escape(&client.note).into(),
    ]
}

fn duration(duration: Duration) -> Line<'static> {
    Line::from(format_duration(duration)).right_aligned()
}

/// Draws the holders of `lock`, and then its queue.
fn draw_details(frame: &mut Frame<'_>, area: Rect, lock: &LockState) {
    let title = format!(" {} ", quote(lock.name.as_str()));
    let counts = format!(" {} holding, {} waiting ", lock.holder_count, lock.waiter_count);
    let block = Block::bordered()
        .border_type(BorderType::Rounded)
        .border_style(Style::new().dim())
        .padding(Padding::horizontal(1))
        .title(title.bold().not_dim())
        .title(Line::from(counts).right_aligned());
    let row = |role: Span<'static>, client: &ClientInfo, time: Duration, detail: String| {
        let name = client_name(client);
        let note = escape(&client.note);
        Row::new([role.into(), name.into(), duration(time), Line::from(detail).dim(), note.into()])
    };
    // Leave room for the queue if there are many holders.
    let lines = usize::from(block.inner(area).height);
    let holders = lock.holders.iter().take(lines - lock.waiters.len().min(lines / 2)).map(|it| {
        let token = format!("token {}", crate::table::format_token(it.info.fencing_token));
        row("holder".green(), &it.info.client_info, it.held_for, token)
    });
    let waiters = lock.waiters.iter().zip(1..).map(|(it, position)| {
        let role = format!("waiter {position}");
        let mode = mode_name(it.info.mode);
        row(role.yellow(), &it.info.client_info, it.waiting_for, mode.to_owned())
    });
    let widths = [Length(9), Fill(1), Length(8), Length(22), Fill(1)];
    let table = Table::new(holders.chain(waiters), widths).column_spacing(2).block(block);
    frame.render_widget(table, area);
}

fn key_help(view: &View) -> Line<'static> {
    let filter = format!(" /{}", escape(&view.filter)).yellow().bold();
    let (start, keys): (_, &[_]) = match (view.is_editing_filter, view.filter.is_empty()) {
        (true, _) => (vec![filter, " ".reversed()], &[("enter", "keep"), ("esc", "clear")]),
        (false, false) => (vec![filter], &[("esc", "clear"), ("n h t w", "sort"), ("q", "quit")]),
        (false, true) => (
            vec![],
            &[
                ("↑↓", "select"),
                ("/", "filter"),
                ("n h t w", "sort"),
                ("space", "freeze"),
                ("q", "quit"),
            ],
        ),
    };
    let keys =
        keys.iter().map(|(key, action)| [format!(" {key} ").cyan(), format!("{action} ").dim()]);
    start.into_iter().chain(keys.flatten()).collect()
}
