//! [`State`]: all that the screen shows, and how keys and the poller change it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::figures::{
    Activity, Clients, HotKeys, Info, Node, Operation, Rates, Reading, SlowCommand,
};
use super::poller::{Sampling, Update};

/// More than the widest chart has columns.
const HISTORY_MAX: usize = 512;
/// A server counts as silent when a sample is this late.
const LATENESS_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    #[default]
    Overview,
    Commands,
    HotKeys,
    Clients,
    SlowLog,
    Topology,
    Active,
}

impl Tab {
    pub(super) const ALL: [Self; 7] = [
        Self::Overview,
        Self::Commands,
        Self::HotKeys,
        Self::Clients,
        Self::SlowLog,
        Self::Topology,
        Self::Active,
    ];

    fn ahead(self, steps: usize) -> Self {
        Self::ALL[(self as usize + steps) % Self::ALL.len()]
    }
}

/// What a key asks of the world outside the state.
pub(super) enum Effect {
    Quit,
    Repaint,
    SampleKeys(Sampling),
}

#[derive(PartialEq, Eq)]
pub(super) enum Health<'s> {
    Live,
    Paused,
    Silent(Duration),
    Lost(&'s str),
}

/// A reading is `None` until the server has first been asked for it.
#[derive(Default)]
pub(super) struct State {
    pub(super) address: String,
    /// The database whose keys are counted. `None` is all.
    pub(super) database: Option<u32>,
    pub(super) interval: Duration,

    pub(super) tab: Tab,
    /// The first visible row. The view keeps it within the table.
    pub(super) scroll: usize,
    /// How many rows the table of the tab has room for.
    pub(super) page_rows: usize,
    pub(super) is_paused: bool,
    /// Whether commands and hot keys are in their second order: by time, and by traffic.
    pub(super) has_other_order: bool,
    /// The answer to the latest key.
    pub(super) notice: Option<String>,
    /// The run of another client that the notice asks about.
    questioned_run: Option<u64>,

    pub(super) info: Option<Reading<Info>>,
    pub(super) activity: Option<Activity>,
    /// The latest first. `None` marks an outage.
    pub(super) history: VecDeque<Option<Rates>>,
    pub(super) hot_keys: Option<Reading<Option<HotKeys>>>,
    pub(super) clients: Option<Reading<(Clients, Duration)>>,
    pub(super) slow_log: Option<Reading<Vec<SlowCommand>>>,
    pub(super) nodes: Option<Reading<Vec<Node>>>,
    pub(super) operations: Option<Reading<Vec<Operation>>>,
    heard: Option<Instant>,
    loss: Option<String>,
}

impl State {
    pub(super) fn new(address: String, database: Option<u32>, interval: Duration) -> Self {
        Self { address, database, interval, heard: Some(Instant::now()), ..Self::default() }
    }

    pub(super) fn known_info(&self) -> Option<&Info> {
        self.info.as_ref()?.as_ref().ok()
    }

    pub(super) fn health(&self, now: Instant) -> Health<'_> {
        let silence = self.heard.map(|heard| now - heard).unwrap_or_default();
        match &self.loss {
            _ if self.is_paused => Health::Paused,
            Some(reason) => Health::Lost(reason),
            None if silence > self.interval + LATENESS_MAX => Health::Silent(silence),
            None => Health::Live,
        }
    }

    pub(super) fn apply(&mut self, updates: Vec<Update>, now: Instant) {
        self.heard = Some(now);
        self.loss = None;
        for update in updates {
            match update {
                Update::Info(reading) => self.info = Some(reading),
                Update::Activity(activity) => {
                    self.history.push_front(Some(activity.rates));
                    self.activity = Some(activity);
                }
                Update::HotKeys(reading) => self.hot_keys = Some(reading),
                Update::Clients(reading) => self.clients = Some(reading),
                Update::SlowLog(reading) => self.slow_log = Some(reading),
                Update::Nodes(reading) => self.nodes = Some(reading),
                Update::Operations(reading) => self.operations = Some(reading),
                Update::SamplingRefused(reason) => self.notice = Some(reason),
                Update::SamplingWouldReplace(run) => {
                    let question =
                        "A new run discards these results of another client. Press y to start it.";
                    self.notice = Some(question.to_owned());
                    self.questioned_run = Some(run);
                }
                Update::Lost(reason) => {
                    self.history.push_front(None);
                    self.loss = Some(reason);
                }
            }
        }
        self.history.truncate(HISTORY_MAX);
    }

    pub(super) fn press(&mut self, key: KeyEvent, now: Instant) -> Option<Effect> {
        let questioned_run = self.questioned_run.take();
        self.notice = None;
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return match key.code {
                KeyCode::Char('c') => Some(Effect::Quit),
                KeyCode::Char('l') => Some(Effect::Repaint),
                _ => None,
            };
        }
        match key.code {
            KeyCode::Char('q') => return Some(Effect::Quit),
            KeyCode::Char('s') => return self.sample_keys(None, now),
            KeyCode::Char('y') if questioned_run.is_some() => {
                return self.sample_keys(questioned_run, now);
            }
            KeyCode::Char(digit @ '1'..='7') => {
                self.open(Tab::Overview.ahead(digit as usize - '1' as usize));
            }
            KeyCode::Tab | KeyCode::Right => self.open(self.tab.ahead(1)),
            KeyCode::BackTab | KeyCode::Left => self.open(self.tab.ahead(Tab::ALL.len() - 1)),
            KeyCode::Down | KeyCode::Char('j') => self.scroll = self.scroll.saturating_add(1),
            KeyCode::Up | KeyCode::Char('k') => self.scroll = self.scroll.saturating_sub(1),
            KeyCode::PageDown => self.scroll = self.scroll.saturating_add(self.page_rows),
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(self.page_rows),
            KeyCode::Home => self.scroll = 0,
            KeyCode::End => self.scroll = usize::MAX,
            KeyCode::Char('o') => self.has_other_order = !self.has_other_order,
            KeyCode::Char('p' | ' ') => {
                self.is_paused = !self.is_paused;
                self.heard = Some(now);
            }
            _ => {}
        }
        None
    }

    fn open(&mut self, tab: Tab) {
        self.tab = tab;
        self.scroll = 0;
    }

    fn sample_keys(&mut self, replaces: Option<u64>, now: Instant) -> Option<Effect> {
        self.open(Tab::HotKeys);
        if self.health(now) != Health::Live {
            self.notice = Some("Sampling needs a live view of the server.".to_owned());
            return None;
        }
        Some(Effect::SampleKeys(Sampling { replaces }))
    }
}
