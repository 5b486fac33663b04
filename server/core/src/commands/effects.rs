//! [`Effect`]: what a command does to statistics, monitors and logs.

use std::borrow::Cow;

use ferrokit_lua::LogLevel;

use super::services::Services;
use super::session::Session;
use super::{metering, permission};
use crate::access::audit::Event;
use crate::access::denials::Denial;
use crate::commands::redaction::REDACTED;
use crate::statistics::TimedCalls;

/// Numbers are those of commands in the registry.
pub enum Effect {
    /// A script's command has run. If it was slow, it has the arguments that the slow log shows.
    Ran(TimedCalls, Option<Vec<Vec<u8>>>),
    /// A handler has refused its command with this error.
    Failed(u16, Cow<'static, str>),
    /// A request was refused before it ran.
    Rejected(Option<u16>, Cow<'static, str>, Option<Box<Denial>>),
    Audit(Event),
    MonitorLine(String),
    Log(LogLevel, String),
}

impl Effect {
    pub fn apply(self, services: &Services, session: &Session) {
        let stats = &services.statistics.workers[session.worker];
        match self {
            Self::Ran(taken, shown) => {
                stats.commands.add(1);
                metering::count(services, session, taken);
                if let Some(arguments) = shown {
                    metering::note_shown(services, session, taken, arguments);
                }
            }
            Self::Failed(number, text) => {
                stats.count_errors(&text, 1);
                stats.of(number).failed.add(1);
            }
            Self::Rejected(number, text, denial) => {
                stats.count_errors(&text, 1);
                if let Some(denial) = denial {
                    permission::record(services, session, *denial);
                }
                if let Some(number) = number {
                    stats.of(number).rejected.add(1);
                }
            }
            Self::Audit(event) => session.audit(services, || event),
            Self::MonitorLine(line) => services.clients.monitors.send(&line),
            Self::Log(level, _) if session.redacts() => crate::scripts::log(level, REDACTED),
            Self::Log(level, message) => crate::scripts::log(level, &message),
        }
    }

    fn bytes(&self) -> usize {
        let held = match self {
            Self::Ran(_, shown) => {
                shown.iter().flatten().map(|it| size_of_val(it) + it.len()).sum()
            }
            Self::Failed(_, text) | Self::Rejected(_, text, None) => text.len(),
            Self::Rejected(_, text, Some(denial)) => text.len() + denial.object.len(),
            // A script that runs such a command locks all keys, and so holds nothing back.
            Self::Audit(_) => 0,
            Self::MonitorLine(text) | Self::Log(_, text) => text.len(),
        };
        size_of::<Self>() + held
    }
}

/// The effects of a script. They are held back while it may have to run again.
#[derive(Default)]
pub struct Effects {
    held: Vec<Effect>,
    bytes: usize,
}

impl Effects {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn shrink_to(&mut self, effects: usize) {
        self.held.shrink_to(effects);
    }

    pub fn push(&mut self, effect: Effect) {
        self.bytes += effect.bytes();
        self.held.push(effect);
    }

    pub fn apply(&mut self, services: &Services, session: &Session) {
        self.bytes = 0;
        self.held.drain(..).for_each(|effect| effect.apply(services, session));
    }
}
