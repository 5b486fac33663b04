//! [`Run`]: consecutive reads of one key each, which are answered by one batched read.
//!
//! So the engine overlaps their cache misses and device reads. Each request is admitted by itself.
//! The handler then gets one request with the command's name and all keys.

use ferrokit_protocol::{Arguments, Command};

use super::admission::{self, Admitted};
use super::context::{Origin, Request};
use super::entry::{CommandEntry, Treatment};
use super::services::Services;
use super::session::Session;

/// The requests that are collected so far.
#[derive(Default)]
pub(crate) struct Run {
    /// The number of their command, and the admission of the last request.
    admitted: Option<(u16, Admitted)>,
    /// The name and the keys, as places in the connection's input.
    arguments: Arguments,
    len: usize,
}

impl Run {
    /// How many requests there are.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds the request at `offset` of the input, if it can be part of the run. Otherwise it has to
    /// be executed by itself, after the run.
    #[inline]
    pub(crate) fn try_add(
        &mut self,
        services: &Services,
        session: &Session,
        entry: &CommandEntry,
        request: &Arguments,
        input: &[u8],
        offset: usize,
    ) -> bool {
        let fits = entry.treatment.contains(Treatment::RUNS_TOGETHER)
            && self.admitted.as_ref().is_none_or(|(number, _)| *number == entry.number)
            && !needs_single_commands(services, session);
        if !fits {
            return false;
        }
        let Some((start, len)) = request.place(1) else { return false };
        let args = request.command(input.get(offset..).unwrap_or_default());
        let request = Request { entry, args, origin: Origin::Run };
        let Ok(admitted) = admission::admit(services, session, request) else { return false };
        if self.len == 0 {
            // A handler of runs knows its name, so an empty argument stands in for it.
            self.arguments.reset();
            self.arguments.push_place(0, 0);
        }
        if !self.arguments.push_place(offset + start, len) {
            return false;
        }
        self.admitted = Some((entry.number, admitted));
        self.len += 1;
        true
    }

    /// Forgets the requests.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.len = 0;
        self.admitted = None;
    }

    /// Empties the run. Returns the number of its command, and its requests as one.
    pub(super) fn take<'a>(&'a mut self, input: &'a [u8]) -> Option<(u16, Command<'a>, Admitted)> {
        self.len = 0;
        let (number, admitted) = self.admitted.take()?;
        Some((number, self.arguments.command(input), admitted))
    }
}

/// Whether something has to happen before or after each command of the session.
#[inline]
pub(super) fn needs_single_commands(services: &Services, session: &Session) -> bool {
    !session.modes.is_empty()
        || session.transacting.is_some()
        || services.clients.monitors.any()
        || services.clients.pause.may_be_on()
}
