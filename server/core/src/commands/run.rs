//! [`Run`]: consecutive requests of one command, which one operation of the engine serves.
//!
//! For reads, the engine overlaps their cache misses and device reads. Writes also share one record
//! of its log. Each request is admitted by itself. The handler then gets one request with the
//! arguments of all.

use std::ops::Range;

use ferrokit_protocol::{Arguments, Command};
use ferrokit_redis::db::{PLAIN_BYTES_MAX, PLAIN_PUTS_MAX};

use super::admission::{self, Admitted};
use super::context::{Origin, Request};
use super::entry::CommandEntry;
use super::services::Services;
use super::session::Session;
use super::{large_commands, metering};

/// The requests that are collected so far.
#[derive(Default)]
pub(crate) struct Run {
    /// The number of their command, and the admission of the last request.
    admitted: Option<(u16, Admitted)>,
    /// A name and the further arguments, as places in the connection's input.
    arguments: Arguments,
    len: usize,
    /// The number of arguments of each request.
    arity: usize,
    /// `None` for reads.
    writes: Option<Writes>,
}

/// The size of a run's batch.
#[derive(Clone, Copy, Default)]
struct Writes {
    puts: usize,
    bytes: usize,
}

impl Run {
    /// How many requests there are.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Whether the requests change nothing, so that they may run twice.
    #[inline]
    pub(crate) fn only_reads(&self) -> bool {
        self.writes.is_none()
    }

    /// Adds the request that lies in `bytes` of the input, if it can be part of the run.
    #[inline]
    pub(crate) fn try_add(
        &mut self,
        services: &Services,
        session: &Session,
        entry: &CommandEntry,
        request: &Arguments,
        input: &[u8],
        bytes: Range<usize>,
    ) -> bool {
        if !entry.takes_runs() {
            return false;
        }
        let args = request.command(input.get(bytes.start..).unwrap_or_default());
        let is_alike = |(number, _): &(u16, _)| *number == entry.number && self.arity == args.len();
        // An inline request has no places in the input.
        let fits = self.admitted.as_ref().is_none_or(is_alike)
            && request.place(0).is_some()
            && u32::try_from(bytes.end).is_ok()
            && !needs_single_commands(services, session)
            && !session.has_rule_for(entry, args)
            && (self.len > 0 || !large_commands::needs_single_commands(services));
        if !fits {
            return false;
        }
        let mut writes = None;
        if let Some(count_puts) = entry.count_puts {
            let may_join =
                self.len > 0 || is_repeated(request, input, &bytes) && may_put_together(services);
            let puts = if may_join { count_puts(args) } else { None };
            writes = puts.and_then(|puts| self.writes_with(puts, bytes.len()));
            // A move of its slot may hold a write back.
            if writes.is_none() || admission::is_undecided(services, session, Ok(entry), args) {
                return false;
            }
        }
        let asked = Request { entry, args, origin: Origin::Run(1) };
        let Ok(admitted) = admission::admit(services, session, asked) else { return false };
        if self.len == 0 {
            // A handler of runs knows its name, so an empty argument stands in for it.
            self.arguments.reset();
            self.arguments.push_place(0, 0);
        }
        for (start, len) in (1..args.len()).filter_map(|index| request.place(index)) {
            self.arguments.push_place(bytes.start + start, len);
        }
        self.admitted = Some((entry.number, admitted));
        self.arity = args.len();
        self.writes = writes;
        self.len += 1;
        true
    }

    /// The size of the batch with one more request. `None` if that does not fit.
    #[inline]
    fn writes_with(&self, puts: usize, bytes: usize) -> Option<Writes> {
        let before = self.writes.filter(|_| self.len > 0).unwrap_or_default();
        let puts = before.puts + puts;
        let bytes = before.bytes + bytes;
        (puts <= PLAIN_PUTS_MAX && bytes <= PLAIN_BYTES_MAX).then_some(Writes { puts, bytes })
    }

    /// Forgets the requests.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.len = 0;
        self.admitted = None;
    }

    /// Empties the run. Returns the number of its command, and its requests as one.
    pub(crate) fn take<'a>(&'a mut self, input: &'a [u8]) -> Option<(u16, Command<'a>, Admitted)> {
        self.len = 0;
        let (number, admitted) = self.admitted.take()?;
        Some((number, self.arguments.command(input), admitted))
    }
}

/// Whether the next request begins as this one does, up to the end of its name. A write that stays
/// alone needs no batch, and outside a run it prefetches for the requests after it.
#[inline]
fn is_repeated(request: &Arguments, input: &[u8], bytes: &Range<usize>) -> bool {
    let name_end = request.place(0).map_or(0, |(start, len)| start + len);
    let beginning = |start: usize| input.get(start..start + name_end);
    beginning(bytes.end).is_some_and(|next| Some(next) == beginning(bytes.start))
}

/// Whether no single write needs an eviction, a read or a time of its own.
pub(super) fn may_put_together(services: &Services) -> bool {
    services.persistence.is_within_data_limit()
        && !services.store().tells_of_former_values()
        && !metering::is_exact_time_asked(services)
}

/// Whether something has to happen before or after each command of the session.
#[inline]
pub(super) fn needs_single_commands(services: &Services, session: &Session) -> bool {
    !session.modes.is_empty()
        || session.transacting.is_some()
        || services.clients.monitors.any()
        || services.clients.pause.may_be_on()
}
