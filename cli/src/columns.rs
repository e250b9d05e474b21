//! Lays out a table in padded columns, within the terminal's width.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

const GAP: usize = 2;
/// Optional columns are omitted before a text is shortened to less than this width.
const READABLE_WIDTH: usize = 20;
/// No text is shortened further, even if the table then does not fit.
const MIN_WIDTH: usize = 8;

/// A column's heading, and how it gives way in a narrow terminal.
#[derive(Clone, Copy)]
pub(crate) struct Column {
    heading: &'static str,
    can_shrink: bool,
    is_optional: bool,
}

impl Column {
    /// Creates a column of values that are useless if they are shortened, such as numbers.
    pub(crate) const fn fixed(heading: &'static str) -> Self {
        Self { heading, can_shrink: false, is_optional: false }
    }

    /// Creates a column whose cells may be shortened.
    pub(crate) const fn text(heading: &'static str) -> Self {
        Self { heading, can_shrink: true, is_optional: false }
    }

    /// Lets the table omit the column. The rightmost optional column is omitted first.
    pub(crate) const fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }
}

/// Returns the width of the terminal, or `None` if stdout is not one. A pipe must get whole names.
pub(crate) fn terminal_width() -> Option<usize> {
    let (terminal_size::Width(width), _) = terminal_size::terminal_size_of(std::io::stdout())?;
    Some(width.into())
}

/// Formats the headings and `rows`, whose cells must already be escaped.
pub(crate) fn format<const N: usize>(
    columns: [Column; N],
    rows: impl IntoIterator<Item = [String; N]>,
    max_width: Option<usize>,
) -> String {
    let headings = columns.map(|column| column.heading.to_owned());
    let rows: Vec<_> = [headings].into_iter().chain(rows).collect();
    let widest = |index: usize| rows.iter().map(|row| row[index].width()).max().unwrap_or(0);
    let mut slots: Vec<_> =
        (0..N).map(|index| Slot { index, column: columns[index], width: widest(index) }).collect();
    if let Some(max_width) = max_width {
        fit(&mut slots, max_width);
    }
    let mut out = String::new();
    for row in &rows {
        let mut line = String::new();
        for slot in &slots {
            let cell = shorten(&row[slot.index], slot.width);
            line.push_str(&cell);
            line.push_str(&" ".repeat(slot.width.saturating_sub(cell.width()) + GAP));
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}

/// A column that is shown.
struct Slot {
    index: usize,
    column: Column,
    width: usize,
}

fn fit(slots: &mut Vec<Slot>, max_width: usize) {
    while total_width(slots, READABLE_WIDTH) > max_width
        && let Some(last) = slots.iter().rposition(|slot| slot.column.is_optional)
    {
        slots.remove(last);
    }
    let mut limits = (MIN_WIDTH..=max_width).rev();
    let limit = limits.find(|limit| total_width(slots, *limit) <= max_width).unwrap_or(MIN_WIDTH);
    for slot in slots {
        slot.width = slot.width_within(limit);
    }
}

/// Returns the table's width if texts are shortened to `limit`.
fn total_width(slots: &[Slot], limit: usize) -> usize {
    slots.iter().map(|slot| slot.width_within(limit) + GAP).sum::<usize>().saturating_sub(GAP)
}

impl Slot {
    fn width_within(&self, limit: usize) -> usize {
        if self.column.can_shrink { self.width.min(limit) } else { self.width }
    }
}

/// Removes the middle of `text`, because names often differ only at their end.
fn shorten(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let start = take_width(text.chars(), width / 2);
    let end = take_width(text.chars().rev(), (width - 1) / 2);
    start.into_iter().chain(['…']).chain(end.into_iter().rev()).collect()
}

fn take_width(chars: impl Iterator<Item = char>, width: usize) -> Vec<char> {
    let mut used = 0;
    let fits = |c: &char| {
        // A character without a width of its own can widen its neighbour, as in emoji.
        used += c.width().unwrap_or(0).max(1);
        used <= width
    };
    chars.take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, max_width: Option<usize>) -> String {
        let columns =
            [Column::text("NAME"), Column::fixed("TOKEN"), Column::text("NOTE").optional()];
        let rows = [[name, "1234567890", "a note"], ["b", "1", "-"]];
        format(columns, rows.map(|row| row.map(str::to_owned)), max_width)
    }

    #[test]
    fn text_is_shortened_and_then_optional_columns_are_omitted() {
        let name = format!("start{}end", "-".repeat(1000));
        let first_row = |width| table(&name, width).lines().nth(1).unwrap().to_owned();
        assert_eq!(first_row(None), format!("{name}  1234567890  a note"));
        assert_eq!(first_row(Some(40)), "start-----…------end  1234567890  a note");
        assert_eq!(first_row(Some(24)), "start-…--end  1234567890");
        assert_eq!(first_row(Some(1)), "star…end  1234567890");
    }

    #[test]
    fn wide_characters_fit_too() {
        for name in ["锁".repeat(100), "❤\u{fe0f}".repeat(100)] {
            for width in 20..60 {
                let table = table(&name, Some(width));
                assert!(table.lines().all(|line| line.width() <= width), "{width}:\n{table}");
            }
        }
    }
}
