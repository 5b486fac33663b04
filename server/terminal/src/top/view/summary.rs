//! The two panels of figures on the overview.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Stylize};
use ratatui::text::Line;

use super::{panel, units};
use crate::top::figures::{Info, Rates, Tiers};
use crate::top::state::State;

const NAME_COLUMNS: usize = 8;
const SIZE_COLUMNS: usize = 9;

pub(super) fn draw_tiers(frame: &mut Frame<'_>, area: Rect, state: &State) {
    // In the border, because a small window has no row to spare.
    let requests = state.known_info().and_then(Info::request_bytes);
    let note = requests.map(|bytes| format!("requests {}", units::bytes(bytes as f64)));
    let caption = panel::caption(&note.unwrap_or_default()).dim().right_aligned();
    let inner = panel::open(frame, area, panel::block("Data").title(caption));
    let info = match panel::info(state) {
        Ok(info) => info,
        Err(reason) => return panel::explain(frame, inner, &reason),
    };
    let Tiers { memory, disk, cloud } = Tiers::of(info);
    let largest = memory.max(disk).max(cloud).unwrap_or(0).max(1) as f64;
    let columns = usize::from(inner.width).saturating_sub(NAME_COLUMNS + SIZE_COLUMNS + 1);
    let absence = match info.text("engine_url") {
        Some(_) => "not in this engine",
        None => "not on this server",
    };
    let tier = |name: &str, bytes: Option<u64>, colour: Color| {
        let name = format!("{name:NAME_COLUMNS$}");
        let Some(bytes) = bytes.map(|it| it as f64) else {
            return Line::from(name + absence).dim();
        };
        let size = format!("{:>SIZE_COLUMNS$} ", units::bytes(bytes));
        Line::from(vec![name.dim(), size.bold(), panel::bar(bytes / largest, columns).fg(colour)])
    };
    let tiers = [
        tier("memory", memory, Color::Green),
        tier("disk", disk, Color::Yellow),
        tier("cloud", cloud, Color::Blue),
    ];
    let sizes = [
        ("process", info.count("used_memory_rss"), "resident"),
        ("limit", info.count("maxmemory").filter(|it| *it > 0), "maxmemory"),
        ("budget", info.count("engine_memory_limit_bytes"), "for the engine"),
    ];
    let sizes = sizes.into_iter().filter_map(|(name, bytes, meaning)| {
        let size = format!("{:>SIZE_COLUMNS$} ", units::bytes(bytes? as f64));
        Some(Line::from(vec![format!("{name:NAME_COLUMNS$}").dim(), size.into(), meaning.dim()]))
    });
    for (line, row) in tiers.into_iter().chain(sizes).zip(inner.rows()) {
        frame.render_widget(line, row);
    }
}

pub(super) fn draw_vitals(frame: &mut Frame<'_>, area: Rect, state: &State) {
    let inner = panel::open(frame, area, panel::block("Activity"));
    let vitals = match panel::info(state) {
        Ok(info) => vitals(info, state),
        Err(reason) => return panel::explain(frame, inner, &reason),
    };
    // The longer names are on the right.
    let halves = Layout::horizontal([Constraint::Fill(8), Constraint::Fill(9)]).spacing(2);
    let cells = inner.rows().flat_map(|row| halves.areas::<2>(row));
    for ((name, value), cell) in vitals.into_iter().zip(cells) {
        let value = Line::from(format!(" {}", units::or_dash(value))).bold().right_aligned();
        let room = cell.width.saturating_sub(value.width() as u16);
        frame.render_widget(panel::fit(&name, room.into()).dim(), Rect { width: room, ..cell });
        frame.render_widget(value, Rect { x: cell.x + room, width: cell.width - room, ..cell });
    }
}

/// Two to a row, the most telling first.
fn vitals(info: &Info, state: &State) -> [(String, Option<String>); 12] {
    let of_rates = |read: fn(&Rates) -> Option<f64>| read(&state.activity.as_ref()?.rates);
    let rate = |read| of_rates(read).map(units::count);
    let gauge = |field| info.count(field).map(|it| units::count(it as f64));
    let keyspace = |figure| Some(units::count(info.keyspace(figure, state.database) as f64));
    let keys = state.database.map_or("keys".to_owned(), |it| format!("keys, db {it}"));
    [
        (keys.as_str(), keyspace("keys")),
        ("hit rate", of_rates(|it| it.hit_share).map(units::percent)),
        ("clients", gauge("connected_clients")),
        ("p50", of_rates(|it| it.p50_us.map(|us| us as f64)).map(units::micros)),
        ("errors/s", rate(|it| it.errors)),
        ("CPU", of_rates(|it| it.busy_cores).map(units::percent)),
        ("evicted/s", rate(|it| it.evicted)),
        ("cold reads/s", rate(|it| it.cold_reads)),
        ("expired/s", rate(|it| it.expired)),
        ("with expiry", keyspace("expires")),
        ("connects/s", rate(|it| it.connections)),
        ("blocked", gauge("blocked_clients")),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}
