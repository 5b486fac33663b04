//! `top`: a live view of one server.
//!
//! Three threads send events: one reads keys, one waits for signals, and one polls the server. The
//! main thread applies them to the [`State`] and draws it. It never waits for the server, so the keys
//! work while the server hangs.

#![expect(clippy::disallowed_methods, reason = "rates and ages are those of the real clock")]

mod figures;
mod link;
mod poller;
mod screen;
mod state;
mod view;

use std::io::{self, IsTerminal};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use ratatui::crossterm::event::{self, KeyEvent};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;

use self::poller::{Poller, Remote, Update};
use self::screen::Screen;
use self::state::{Effect, State};
use crate::arguments::Arguments;
use crate::client::Options;
use crate::error::{Error, Result};

const HELP: &str = "\
Shows what a server does: rates, latency, tiers, commands, hot keys, clients,
the slow log, replicas and shards.

Usage: ferrokit-server top [OPTION...]

Options:
  -i SECONDS           the time between two samples (default: 1)
  --help               shows this text
";

const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
/// The screen is drawn this often without an event, so that it can tell of a silent server.
const REDRAW_PERIOD: Duration = Duration::from_secs(1);
const EVENTS_MAX: usize = 64;

enum Event {
    Key(KeyEvent),
    Resize,
    InputFailed(io::Error),
    Signal(i32),
    Polled(Vec<Update>),
}

pub(crate) fn run(mut arguments: Arguments) -> Result<ExitCode> {
    let mut options = Options::default();
    let mut interval = DEFAULT_INTERVAL;
    while let Some(option) = arguments.next_option() {
        match option.as_str() {
            "--help" => return crate::show_help(HELP),
            "-i" => interval = arguments.seconds()?,
            other => options.take(other, &mut arguments)?,
        }
    }
    if !arguments.rest().is_empty() {
        return Err(Error::usage("it takes only options"));
    }
    if !io::stdout().is_terminal() {
        return Err(Error::usage("it needs a terminal; a script can use `cli INFO`"));
    }
    let target = options.into_target()?;
    let state = State::new(target.address.to_string(), target.database, interval);
    show(Poller::connect(target, interval)?, state).map_err(Error::Terminal)
}

fn show(poller: Poller, state: State) -> io::Result<ExitCode> {
    let (sender, events) = mpsc::sync_channel(EVENTS_MAX);
    forward_signals(sender.clone())?;
    let mut screen = Screen::enter()?;
    forward_input(sender.clone())?;
    let remote = poller.spawn(move |updates| sender.send(Event::Polled(updates)).is_ok())?;
    react(&mut screen, state, &events, &remote)
}

fn react(
    screen: &mut Screen,
    mut state: State,
    events: &Receiver<Event>,
    remote: &Remote,
) -> io::Result<ExitCode> {
    loop {
        let mut sources = Vec::new();
        screen.draw(|frame| sources = view::draw(frame, &mut state, Instant::now()))?;
        remote.watch(if state.is_paused { Vec::new() } else { sources });
        // All waiting events share one drawing.
        let first = events.recv_timeout(REDRAW_PERIOD).ok();
        for event in first.into_iter().chain(events.try_iter().take(EVENTS_MAX)) {
            if let ControlFlow::Break(code) = handle(event, screen, &mut state, remote)? {
                return Ok(code);
            }
        }
    }
}

fn handle(
    event: Event,
    screen: &mut Screen,
    state: &mut State,
    remote: &Remote,
) -> io::Result<ControlFlow<ExitCode>> {
    match event {
        Event::Key(key) => match state.press(key, Instant::now()) {
            Some(Effect::Quit) => return Ok(ControlFlow::Break(ExitCode::SUCCESS)),
            Some(Effect::Repaint) => screen.repaint()?,
            Some(Effect::SampleKeys(sampling)) => remote.sample_keys(sampling),
            None => {}
        },
        Event::Resize => {}
        Event::InputFailed(error) => return Err(error),
        // The code by which a shell reports that signal.
        Event::Signal(signal) => return Ok(ControlFlow::Break(ExitCode::from(128 + signal as u8))),
        Event::Polled(updates) => state.apply(updates, Instant::now()),
    }
    Ok(ControlFlow::Continue(()))
}

fn forward_signals(sender: SyncSender<Event>) -> io::Result<()> {
    let mut signals = Signals::new([SIGHUP, SIGINT, SIGQUIT, SIGTERM])?;
    let forward = move || signals.forever().try_for_each(|it| sender.send(Event::Signal(it)).ok());
    thread::Builder::new().name("signals".into()).spawn(forward).map(drop)
}

fn forward_input(sender: SyncSender<Event>) -> io::Result<()> {
    let forward = move || {
        loop {
            let event = match event::read() {
                Ok(event::Event::Key(key)) => Event::Key(key),
                Ok(event::Event::Resize(..)) => Event::Resize,
                Ok(_) => continue,
                Err(error) => Event::InputFailed(error),
            };
            if sender.send(event).is_err() {
                return;
            }
        }
    };
    thread::Builder::new().name("input".into()).spawn(forward).map(drop)
}
