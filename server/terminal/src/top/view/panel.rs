//! What all parts share: their frame, their empty state, and bars and texts of a given width.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Padding, Paragraph, Wrap};

use crate::top::figures::{Info, Reading};
use crate::top::state::State;

pub(super) const ACCENT: Color = Color::Cyan;
pub(super) const WAITING: &str = "Waiting for the server…";

pub(super) fn block(title: &str) -> Block<'static> {
    Block::bordered()
        .border_type(BorderType::Rounded)
        .border_style(Style::new().dark_gray())
        .padding(Padding::horizontal(1))
        .title(caption(title).bold())
}

/// A text within a border, whose colour it does not take.
pub(super) fn caption(text: &str) -> Line<'static> {
    match text {
        "" => Line::default(),
        text => Line::from(format!(" {text} ")).fg(Color::Reset),
    }
}

/// Draws the block, and returns the area within it.
pub(super) fn open(frame: &mut Frame<'_>, area: Rect, block: Block<'_>) -> Rect {
    let inner = block.inner(area);
    frame.render_widget(block, area);
    inner
}

/// Says in the middle of an area why it is empty.
pub(super) fn explain(frame: &mut Frame<'_>, area: Rect, text: &str) {
    let rows = width(text).div_ceil(usize::from(area.width.max(1)));
    let margin = area.height.saturating_sub(u16::try_from(rows).unwrap_or(u16::MAX)) / 2;
    let area = Rect { y: area.y + margin, height: area.height - margin, ..area };
    frame.render_widget(Paragraph::new(text).dim().centered().wrap(Wrap { trim: true }), area);
}

/// The figure, or the text to show in its place.
pub(super) fn known<T>(reading: Option<&Reading<T>>) -> Result<&T, String> {
    reading.ok_or(WAITING)?.as_ref().map_err(String::clone)
}

pub(super) fn info(state: &State) -> Result<&Info, String> {
    known(state.info.as_ref())
}

/// A horizontal bar for a share from 0 to 1, to an eighth of a column. Any share above 0 is visible.
pub(super) fn bar(share: f64, columns: usize) -> String {
    const PARTS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
    let eighths = (share.clamp(0.0, 1.0) * (columns * 8) as f64).ceil() as usize;
    "█".repeat(eighths / 8) + PARTS[eighths % 8]
}

pub(super) fn width(text: &str) -> usize {
    Span::from(text).width()
}

/// Cuts a text that is too wide, and marks the cut.
pub(super) fn fit(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let mut used = 1;
    let fits = |character: &char| {
        used += width(character.encode_utf8(&mut [0; 4]));
        used <= columns
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_counts_columns() {
        assert_eq!([fit("abcd", 4), fit("abcde", 4), fit("鍵鍵鍵", 4)], ["abcd", "abc…", "鍵…"]);
    }
}
