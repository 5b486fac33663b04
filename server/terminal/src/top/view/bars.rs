//! The lines above and below the panels.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::Stylize;
use ratatui::text::{Line, Span};

use super::panel::{ACCENT, fit};
use super::units;
use crate::top::figures::{Info, warnings};
use crate::top::state::{Health, State, Tab};

/// A narrower window has no room for the whole names of all tabs.
const TAB_NAMES_COLUMNS: u16 = 80;

pub(super) fn draw_title(frame: &mut Frame<'_>, area: Rect, state: &State, health: &Health<'_>) {
    let status = match health {
        Health::Live => " ● live ".green(),
        Health::Paused => " ○ paused ".yellow(),
        Health::Silent(_) => " ○ waiting ".yellow(),
        Health::Lost(_) => " ○ reconnecting ".red(),
    };
    let widths = [Constraint::Fill(1), Constraint::Length(status.width() as u16)];
    let [left, right] = Layout::horizontal(widths).areas(area);
    let product = state.known_info().and_then(Info::product);
    let mut title = Line::from_iter(product.map(|it| format!(" {it} ").fg(ACCENT).bold()));
    title.push_span(format!(" {}", state.address).bold());
    for fact in state.known_info().into_iter().flat_map(facts) {
        let fact = Span::from(fact);
        if title.width() + 3 + fact.width() <= usize::from(left.width) {
            title.extend([" · ".dim(), fact]);
        }
    }
    frame.render_widget(title, left);
    frame.render_widget(status, right);
}

fn facts(info: &Info) -> impl Iterator<Item = String> {
    let role = info.text("role").map(|role| match role {
        "master" => "primary",
        "slave" => "replica",
        other => other,
    });
    let uptime = info.count("uptime_in_seconds").map(|secs| format!("up {}", units::span(secs)));
    [role.map(String::from), info.text("engine").map(String::from), uptime].into_iter().flatten()
}

pub(super) fn tabs(current: Tab, columns: u16) -> Line<'static> {
    let is_narrow = columns < TAB_NAMES_COLUMNS;
    let spans = (1..).zip(Tab::ALL).flat_map(|(number, tab): (u8, _)| {
        let name = match tab {
            Tab::Overview => "Overview ",
            Tab::Commands => "Commands ",
            Tab::HotKeys if is_narrow => "Hot ",
            Tab::HotKeys => "Hot keys ",
            Tab::Clients => "Clients ",
            Tab::SlowLog if is_narrow => "Slow ",
            Tab::SlowLog => "Slow log ",
            Tab::Topology => "Topology ",
            Tab::Active => "Active ",
        };
        let [number, name] = [Span::from(format!(" {number} ")), Span::from(name)];
        match tab == current {
            true => [number, name].map(|span| span.fg(ACCENT).reversed().bold()),
            false => [number.dim(), name],
        }
    });
    spans.collect()
}

/// What is wrong with the connection, or else with the server.
pub(super) fn alert(state: &State, health: &Health<'_>, columns: u16) -> Option<Line<'static>> {
    let text = match health {
        Health::Lost(reason) => {
            let (first, rest) = reason.split_at_checked(1)?;
            format!("{}{rest}.", first.to_uppercase())
        }
        Health::Silent(time) => {
            format!("The server has not answered for {}.", units::span(time.as_secs()))
        }
        Health::Live | Health::Paused => warnings(state.known_info()?).join(" "),
    };
    (!text.is_empty()).then(|| Line::from(fit(&format!(" ! {text}"), columns.into())).red().bold())
}

/// The keys that work on this tab, or the answer to the latest key.
pub(super) fn keys(state: &State) -> Line<'static> {
    if let Some(notice) = &state.notice {
        return Line::from(format!(" {notice}")).yellow().bold();
    }
    let keys = [
        ("q", "quit", true),
        ("←→", "tabs", true),
        ("↑↓", "scroll", state.tab != Tab::Overview),
        ("p", if state.is_paused { "resume" } else { "pause" }, true),
        ("o", "order", matches!(state.tab, Tab::Overview | Tab::Commands | Tab::HotKeys)),
        ("s", "sample keys", matches!(state.tab, Tab::Overview | Tab::HotKeys)),
    ];
    let shown = keys.into_iter().filter(|(.., applies)| *applies);
    shown.flat_map(|(key, it, _)| [format!(" {key} ").bold(), format!("{it} ").dim()]).collect()
}
