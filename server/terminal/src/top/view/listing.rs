//! [`Listing`]: a table in a panel, which scrolls, and leaves out columns for which it has no room.

use std::cmp::Reverse;

use ratatui::Frame;
use ratatui::layout::{Alignment, Rect};
use ratatui::style::{Style, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{self, Table};

use super::panel::{self, fit, width};

const GAP: usize = 2;
/// A text column is not widened beyond this, unless it is the one that takes the spare room.
const TEXT_COLUMNS_MAX: usize = 28;
const WIDE_COLUMNS_MIN: usize = 16;
const BAR_COLUMNS_MIN: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// A text that may take all spare room.
    Wide,
    /// It is aligned to the right, and is at least this wide, so that the table does not jitter.
    Number(usize),
    /// The row's share. It takes the room that is left in the end.
    Bar,
}

/// Its heading, its kind, and its rank: the columns with the highest rank are left out first.
pub(super) struct Column(pub(super) &'static str, pub(super) Kind, pub(super) u8);

#[derive(Default)]
pub(super) struct Row {
    /// One for each column. That of a bar is empty.
    pub(super) cells: Vec<String>,
    pub(super) share: f64,
    pub(super) style: Style,
}

pub(super) struct Listing {
    pub(super) title: &'static str,
    /// Shown at the right of the title.
    pub(super) note: String,
    pub(super) columns: &'static [Column],
    /// The error says why there are none.
    pub(super) rows: Result<Vec<Row>, String>,
}

impl Listing {
    /// Keeps `scroll` within the rows, and returns how many of them fit.
    pub(super) fn draw(&self, frame: &mut Frame<'_>, area: Rect, scroll: &mut usize) -> usize {
        let mut block = panel::block(self.title);
        let inner = block.inner(area);
        let room = usize::from(inner.height.saturating_sub(1));
        let note_columns = usize::from(inner.width).saturating_sub(self.title.len() + 4);
        block = block.title(panel::caption(&fit(&self.note, note_columns)).dim().right_aligned());
        let rows = match &self.rows {
            Ok(rows) => rows,
            Err(reason) => {
                frame.render_widget(block, area);
                panel::explain(frame, inner, reason);
                return room;
            }
        };
        *scroll = rows.len().saturating_sub(room).min(*scroll);
        if rows.len() > room {
            let range = format!("{}–{} of {}", *scroll + 1, *scroll + room, rows.len());
            block = block.title_bottom(panel::caption(&range).dim().right_aligned());
        }
        let widths = widths(self.columns, rows, usize::from(inner.width));
        let headings = self.columns.iter().map(|Column(heading, ..)| *heading);
        let visible = rows.iter().skip(*scroll).take(room).map(|row| {
            self.row(row.cells.iter().map(String::as_str), row.share, &widths).style(row.style)
        });
        let table = Table::new(visible, widths.iter().flatten().map(|it| *it as u16))
            .header(self.row(headings, 0.0, &widths).dim())
            .column_spacing(GAP as u16)
            .block(block);
        frame.render_widget(table, area);
        room
    }

    fn row<'c>(
        &self,
        cells: impl Iterator<Item = &'c str>,
        share: f64,
        widths: &[Option<usize>],
    ) -> widgets::Row<'static> {
        let cells = cells.zip(self.columns).zip(widths);
        let lines = cells.filter_map(|((text, Column(_, kind, _)), width)| {
            let text = fit(text, (*width)?);
            Some(match kind {
                Kind::Bar => Line::from(panel::bar(share, (*width)?).fg(panel::ACCENT)),
                Kind::Number(_) => Line::from(text).alignment(Alignment::Right),
                Kind::Text | Kind::Wide => Line::from(text),
            })
        });
        widgets::Row::new(lines)
    }
}

/// The width of each column. `None` if it is left out.
fn widths(columns: &[Column], rows: &[Row], room: usize) -> Vec<Option<usize>> {
    let natural = |index: usize| {
        let cells = rows.iter().filter_map(|row| row.cells.get(index));
        cells.map(|cell| width(cell)).max().unwrap_or(0)
    };
    let least = |(index, Column(heading, kind, _)): (usize, &Column)| {
        let cells = match (kind, natural(index)) {
            (Kind::Bar, _) => BAR_COLUMNS_MIN,
            // It has nothing to show.
            (_, 0) => return None,
            (Kind::Number(least), natural) => natural.max(*least),
            (Kind::Text, natural) => natural.min(TEXT_COLUMNS_MAX),
            (Kind::Wide, natural) => natural.min(WIDE_COLUMNS_MIN),
        };
        Some(cells.max(width(heading)))
    };
    let mut widths: Vec<_> = columns.iter().enumerate().map(least).collect();
    let used = |widths: &[Option<usize>]| widths.iter().flatten().map(|it| it + GAP).sum::<usize>();
    let mut by_rank: Vec<_> = (0..columns.len()).collect();
    by_rank.sort_by_key(|index| Reverse(columns[*index].2));
    for index in by_rank {
        if used(&widths) > room + GAP {
            widths[index] = None;
        }
    }
    for kind in [Kind::Wide, Kind::Bar] {
        let spare = (room + GAP).saturating_sub(used(&widths));
        if let Some(index) = columns.iter().position(|it| it.1 == kind)
            && let Some(width) = &mut widths[index]
        {
            let most = if kind == Kind::Wide { natural(index).max(*width) } else { usize::MAX };
            *width = most.min(*width + spare);
        }
    }
    widths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_important_column_is_left_out_first() {
        let columns = [
            Column("a", Kind::Wide, 0),
            Column("b", Kind::Text, 2),
            Column("c", Kind::Number(4), 1),
        ];
        let rows =
            [Row { cells: vec!["x".repeat(30), "yyy".into(), "1".into()], ..Row::default() }];
        assert_eq!(widths(&columns, &rows, 80), [Some(30), Some(3), Some(4)]);
        assert_eq!(widths(&columns, &rows, 27), [Some(16), Some(3), Some(4)]);
        assert_eq!(widths(&columns, &rows, 26), [Some(20), None, Some(4)]);
    }
}
