//! [`Effects`]: what a script does to statistics, monitors and logs. They are held back while the
//! script may have to run again.

use ferrokit_lua::LogLevel;

use crate::commands::table::CommandInfo;
use crate::commands::{Context, metering};
use crate::measurements::TimedCalls;
use crate::resp::OwnedCommand;

pub(super) enum Effect {
    /// A command has run. Its request is kept if it was slow.
    Ran(TimedCalls, Option<OwnedCommand>),
    Failed(&'static CommandInfo, String),
    /// A command was refused before it ran.
    Rejected(Option<&'static CommandInfo>, String),
    MonitorLine(String),
    Log(LogLevel, String),
}

#[derive(Default)]
pub(super) struct Effects {
    held: Vec<Effect>,
    bytes: usize,
}

impl Effects {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, effect: Effect) {
        self.bytes += size_of::<Effect>();
        self.bytes += match &effect {
            Effect::Ran(_, request) => request.as_ref().map_or(0, OwnedCommand::bytes),
            Effect::Failed(_, text)
            | Effect::Rejected(_, text)
            | Effect::MonitorLine(text)
            | Effect::Log(_, text) => text.len(),
        };
        self.held.push(effect);
    }

    pub(super) fn apply(&mut self, cx: &Context<'_>) {
        let stats = cx.stats();
        self.bytes = 0;
        for effect in self.held.drain(..) {
            match effect {
                Effect::Ran(taken, request) => {
                    stats.commands.add(1);
                    let request = request.as_ref().map(OwnedCommand::as_command);
                    metering::account(cx.shared, cx.session, taken, request);
                }
                Effect::Failed(info, text) => {
                    stats.count_errors(&text, 1);
                    stats.by_command[info.index()].failed.add(1);
                }
                Effect::Rejected(info, text) => {
                    stats.count_errors(&text, 1);
                    if let Some(info) = info {
                        stats.by_command[info.index()].rejected.add(1);
                    }
                }
                Effect::MonitorLine(line) => cx.shared.monitors.send(&line),
                Effect::Log(level, message) => crate::scripts::log(level, &message),
            }
        }
    }
}
