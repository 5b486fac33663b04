//! Up to which time the changes of each writer have reached the other regions.

use std::collections::BTreeMap;

use super::Round;
use super::wire::wire_fields;
use crate::crdt::{Time, Writer};

/// Each start of a primary adds a writer.
const WRITERS_MAX: usize = 4096;

/// A time for each writer. A change that it does not cover is *late*.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heard {
    times: BTreeMap<Writer, Time>,
    /// The latest time of the writers that were dropped. It holds for all that are not listed.
    floor: Time,
}

wire_fields!(Heard: times, floor);

impl Heard {
    /// Returns the time up to which all changes of a writer were heard.
    pub fn time_of(&self, writer: Writer) -> Time {
        self.times.get(&writer).copied().unwrap_or(self.floor)
    }

    /// Returns whether a change was heard. A base always was.
    pub fn covers(&self, writer: Writer, time: Time) -> bool {
        writer == Writer(0) || time <= self.time_of(writer)
    }

    /// Records that all changes of a writer up to `time` were heard.
    pub fn raise(&mut self, writer: Writer, time: Time) {
        let known = self.times.entry(writer).or_default();
        *known = time.max(*known);
        if self.times.len() > WRITERS_MAX {
            self.drop_oldest();
        }
    }

    /// Adds what another store has heard.
    pub fn join(&mut self, other: &Self) {
        self.floor = self.floor.max(other.floor);
        other.times.iter().for_each(|(writer, time)| self.raise(*writer, *time));
    }

    /// Returns the part that `earlier` lacks.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let mut news = self.clone();
        news.times.retain(|writer, time| earlier.times.get(writer).is_none_or(|old| old < time));
        news
    }

    fn drop_oldest(&mut self) {
        let oldest = self.times.iter().map(|(writer, time)| (*time, *writer)).min();
        if let Some((time, writer)) = oldest {
            self.times.remove(&writer);
            self.floor = self.floor.max(time);
        }
    }
}

/// Turns the times that one store has seen into times that all stores have heard.
///
/// A time waits for 7 to 14 rounds. By then its writer has sent a later mark to all, or it is gone
/// and the others have merged what they had of it. Its changes are not yet known then, so a copy
/// that takes them for late in the meantime only repeats them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Hearing {
    pub(crate) heard: Heard,
    /// Seen since `since`.
    pub(crate) seen: Heard,
    /// Seen before `since`.
    waiting: Heard,
    since: Round,
}

wire_fields!(Hearing: heard, seen, waiting, since);

impl Hearing {
    /// Follows the store into a round.
    pub(crate) fn advance(&mut self, round: Round) {
        // A store that lags can go through fewer rounds than these without being heard itself.
        if self.since.is_outdated_by(round) {
            self.heard.join(&self.waiting);
            self.waiting = std::mem::take(&mut self.seen);
            self.since = round;
        }
    }

    /// Counts all that was seen as heard, because all other stores will copy it.
    pub(crate) fn hear_all(&mut self) {
        self.heard.join(&self.waiting);
        self.heard.join(&self.seen);
    }

    /// Takes what the sources of a copy have heard. All else has to wait again.
    pub(crate) fn restart(&mut self, heard: Heard, round: Round) {
        self.hear_all();
        let seen = self.heard.since(&heard);
        *self = Self { heard, seen, waiting: Heard::default(), since: round };
    }

    /// Takes over the times of a shard whose keys move here.
    pub(crate) fn inherit(&mut self, other: &Self) {
        self.heard.join(&other.heard);
        self.seen.join(&other.waiting);
        self.seen.join(&other.seen);
    }
}
