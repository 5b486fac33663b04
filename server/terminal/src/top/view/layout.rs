//! Which parts a tab has, and where. A larger window gets more parts, and not only larger ones.

use ratatui::layout::{Constraint, Layout, Rect};

use super::charts::Chart;
use crate::top::state::Tab;

const WIDE_COLUMNS: u16 = 140;
const TABLES_ROWS: u16 = 17;
const TALL_ROWS: u16 = 34;

#[derive(Clone, Copy)]
pub(super) enum Part {
    Chart(Chart),
    Tiers,
    Vitals,
    Commands,
    HotKeys,
    Clients,
    SlowLog,
    Topology,
    Operations,
}

pub(super) fn parts(tab: Tab, area: Rect) -> Vec<(Part, Rect)> {
    let only = match tab {
        Tab::Overview => return overview(area),
        Tab::Commands => Part::Commands,
        Tab::HotKeys => Part::HotKeys,
        Tab::Clients => Part::Clients,
        Tab::SlowLog => Part::SlowLog,
        Tab::Topology => Part::Topology,
        Tab::Active => Part::Operations,
    };
    vec![(only, area)]
}

fn overview(area: Rect) -> Vec<(Part, Rect)> {
    let is_wide = area.width >= WIDE_COLUMNS;
    let is_tall = area.height >= TALL_ROWS;
    let charts = [Chart::Commands, Chart::Latency, Chart::Network, Chart::Cpu].map(Part::Chart);
    let row = |narrow: &[Part], more: &[Part]| [narrow, if is_wide { more } else { &[] }].concat();
    let (few_charts, more_charts) = charts.split_at(3);
    let has_tables = area.height >= TABLES_ROWS;
    let chart_height = match has_tables {
        true => Constraint::Length((area.height / 3).min(11)),
        false => Constraint::Fill(1),
    };
    let mut rows = vec![
        (chart_height, row(few_charts, more_charts)),
        (
            Constraint::Length(if is_tall { 8 } else { 6 }),
            row(&[Part::Tiers, Part::Vitals], &[Part::Topology]),
        ),
    ];
    if has_tables {
        rows.push((Constraint::Fill(1), row(&[Part::Commands], &[Part::HotKeys])));
    }
    if is_tall {
        rows.push((Constraint::Fill(1), row(&[Part::SlowLog], &[Part::Clients])));
    }
    let areas = Layout::vertical(rows.iter().map(|(height, _)| *height)).split(area);
    let mut parts = Vec::new();
    for ((_, row), area) in rows.into_iter().zip(areas.iter()) {
        // With twice the width, the borders of all rows line up.
        let width = |part: &Part| Constraint::Fill(1 + u16::from(matches!(part, Part::Topology)));
        let cells = Layout::horizontal(row.iter().map(width)).split(*area);
        parts.extend(row.into_iter().zip(cells.iter().copied()));
    }
    parts
}
