//! Draws the state. It uses only the terminal's own sixteen colours, which suit light and dark.

mod bars;
mod charts;
mod layout;
mod listing;
mod panel;
mod summary;
mod tables;
mod units;

use std::time::Instant;

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::Style;
use ratatui::widgets::{Paragraph, Wrap};

use self::layout::Part;
use super::poller::Source;
use super::state::{Health, State, Tab};

const COLUMNS_MIN: u16 = 72;
const ROWS_MIN: u16 = 16;

/// Returns the sources of what is visible.
pub(super) fn draw(frame: &mut Frame<'_>, state: &mut State, now: Instant) -> Vec<Source> {
    let mut sources = vec![Source::Info];
    let area = frame.area();
    if area.width < COLUMNS_MIN || area.height < ROWS_MIN {
        let text = format!("top needs a window of {COLUMNS_MIN}×{ROWS_MIN}. Press q to quit.");
        frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: true }), area);
        return sources;
    }
    let health = state.health(now);
    let is_stale = matches!(health, Health::Silent(_) | Health::Lost(_));
    let alert = bars::alert(state, &health, area.width);
    let line = Constraint::Length(1);
    let alert_rows = Constraint::Length(alert.is_some().into());
    let [title, tabs, below_tabs, body, keys] =
        Layout::vertical([line, line, alert_rows, Constraint::Fill(1), line]).areas(area);
    bars::draw_title(frame, title, state, &health);
    frame.render_widget(bars::tabs(state.tab, area.width), tabs);
    frame.render_widget(alert, below_tabs);
    frame.render_widget(bars::keys(state), keys);
    for (part, area) in layout::parts(state.tab, body) {
        sources.extend(draw_part(frame, area, part, state));
    }
    if is_stale {
        frame.buffer_mut().set_style(body, Style::new().dim());
    }
    sources
}

/// Returns the source that it needs besides `INFO`.
fn draw_part(frame: &mut Frame<'_>, area: Rect, part: Part, state: &mut State) -> Option<Source> {
    let (listing, source) = match part {
        Part::Chart(chart) => {
            charts::draw(frame, area, chart, state);
            return None;
        }
        Part::Tiers => {
            summary::draw_tiers(frame, area, state);
            return None;
        }
        Part::Vitals => {
            summary::draw_vitals(frame, area, state);
            return None;
        }
        Part::Commands => (tables::commands(state), None),
        Part::HotKeys => (tables::hot_keys(state), Some(Source::HotKeys)),
        Part::Clients => (tables::clients(state), Some(Source::Clients)),
        Part::SlowLog => (tables::slow_log(state), Some(Source::SlowLog)),
        Part::Topology if tables::may_be_cluster(state) => {
            (tables::shards(state), Some(Source::Nodes))
        }
        Part::Topology => (tables::replication(state), None),
        Part::Operations => (tables::operations(state), Some(Source::Operations)),
    };
    if state.tab == Tab::Overview {
        listing.draw(frame, area, &mut 0);
    } else {
        state.page_rows = listing.draw(frame, area, &mut state.scroll);
    }
    source
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::client::decoded;
    use crate::top::figures::{
        Activity, Clients, HotKeys, Info, Node, Operation, Sample, SlowCommand,
    };
    use crate::top::poller::Update;

    /// A server that puts an escape sequence into every string, and the largest into every number.
    fn hostile_state() -> State {
        let now = Instant::now();
        let fill =
            |text: &str| text.replace('§', "\x1b[2J\u{202e}鍵").replace('N', &i64::MAX.to_string());
        let info = fill(
            "ferrokit_version:§\nengine:§\nrole:§\nuptime_in_seconds:N\ncluster_enabled:1\n\
             total_commands_processed:N\nused_cpu_user:1e308\nused_cpu_sys:1e308\nused_memory:N\n\
             total_net_input_bytes:1e308\ntotal_net_output_bytes:1e308\ndb0:keys=N\ndb1:keys=N\n\
             mem_requests:N\nmem_requests_max:N\n\
             writes_refused_causes:§\nwrites_refused_reason:§\ncmdstat_§:calls=N,usec=N",
        );
        let sample = |text: &str| Sample {
            taken: now,
            info: Info::parse(text.as_bytes()),
            commands: Info::parse(text.as_bytes()),
            histograms: Ok(Default::default()),
            own_calls: Default::default(),
        };
        let zeros = info.replace("1e308", "0").replace(&fill("N"), "0");
        let hot_keys = fill("*1 %2 +collection-start-time-unix-ms :N +by-cpu-time-us %1 +§ :N");
        let clients = Clients::parse(fill("id=§ addr=§ name=§ cmd=§ age=N tot-mem=N").as_bytes());
        let operations = fill(
            "*1 %8 +id :N +addr +§ +user +§ +tenant +§ +command +§ +arguments +§ \
             +milliseconds :N +memory :N",
        );
        let mut state = State::default();
        let updates = vec![
            Update::Activity(Activity::between(&sample(&zeros), &sample(&info))),
            Update::Info(Ok(sample(&info).info)),
            Update::HotKeys(Ok(HotKeys::parse(&decoded(&hot_keys), None))),
            Update::Clients(Ok((clients, Default::default()))),
            Update::SlowLog(Ok(SlowCommand::list(&decoded(&fill("*1 *6 :N :N :N *1 +§ +§ +§"))))),
            Update::Nodes(Ok(Node::list(fill("§ § § - 0 0 0 § 0-65535").as_bytes()))),
            Update::Operations(Ok(Operation::list(&decoded(&operations)))),
        ];
        state.apply(updates, now);
        state
    }

    fn screen(state: &mut State, columns: u16, rows: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(columns, rows)).unwrap();
        terminal.draw(|frame| drop(draw(frame, state, Instant::now()))).unwrap();
        terminal.backend().buffer().content().iter().map(|cell| cell.symbol()).collect()
    }

    #[test]
    fn every_tab_escapes_a_hostile_server_at_every_size() {
        let mut state = hostile_state();
        for tab in Tab::ALL {
            state.tab = tab;
            for (columns, rows) in [(72, 16), (80, 24), (80, 60), (140, 16), (160, 50)] {
                state.scroll = usize::MAX;
                let screen = screen(&mut state, columns, rows);
                // ratatui drops a control character, and would leave the rest of its sequence.
                assert_eq!(screen.matches("[2J").count(), screen.matches(r"\x1b[2J").count());
                assert!(screen.contains(r"\x1b[2J") && !screen.contains('\u{202e}'), "{screen}");
            }
        }
    }

    fn state_with_info(text: &str) -> State {
        let mut state = State::default();
        state.apply(vec![Update::Info(Ok(Info::parse(text.as_bytes())))], Instant::now());
        state
    }

    #[test]
    fn a_running_command_is_shown_with_its_owner_and_its_cost() {
        let reply = decoded(
            "*1 %8 +id :7 +addr +h:1 +user +ada +tenant +shop +command +xinfo|stream \
             +arguments +a|b·FULL +milliseconds :2500 +memory :2048",
        );
        let mut state = state_with_info("mem_requests:4096\nmem_requests_max:1048576");
        state.apply(vec![Update::Operations(Ok(Operation::list(&reply)))], Instant::now());
        state.tab = Tab::Active;
        let words = Vec::from_iter(screen(&mut state, 80, 24).split_whitespace().map(String::from));
        let screen = words.join(" ");
        assert!(
            screen.contains("7 h:1 ada shop 2.50 s 2.00 KiB xinfo stream a|b FULL"),
            "{screen}"
        );
        assert!(screen.contains("requests hold 4.00 KiB of 1.00 MiB"), "{screen}");
    }

    #[test]
    fn the_memory_of_requests_is_shown_if_the_server_tells_it() {
        let overview = |info| screen(&mut state_with_info(info), COLUMNS_MIN, ROWS_MIN);
        assert!(overview("mem_requests:4096\nmem_own_requests:9").contains("requests 4.00 KiB"));
        assert!(overview("mem_own_requests:9").contains("requests 9 B"));
        assert!(!overview("used_memory:1").contains("requests"));
    }

    #[test]
    fn the_last_tab_has_room_in_every_window() {
        for columns in COLUMNS_MIN..=82 {
            let screen = screen(&mut State::default(), columns, ROWS_MIN);
            assert!(screen.contains("7 Active"), "{screen}");
        }
    }

    #[test]
    fn a_small_window_says_what_it_needs() {
        assert!(screen(&mut hostile_state(), 71, 1).starts_with("top needs a window of 72×16."));
    }
}
