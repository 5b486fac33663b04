//! Finds the times at which flushes began.

use ferrokit_engine::{Change, Delta, KeyspaceId, Result, UnixMillis};

use crate::catalog::Catalog;
use crate::names::{Name, SegmentName};
use crate::objects::Objects;
use crate::segment::{SegmentReader, is_flush};

/// So many flushes are listed, and so many segments with a flush are read for them.
const FLUSHES_MAX: usize = 20;
/// Steps that follow each other within this time are one flush.
const FLUSH_MS: u64 = 100;

/// Returns the beginnings of the last flushes, and adds the unreadable segments to `problems`.
pub(crate) fn latest(
    objects: &Objects,
    catalog: &Catalog,
    is_intent: fn(KeyspaceId, &[u8]) -> bool,
    problems: &mut Vec<String>,
) -> Vec<UnixMillis> {
    let mut search = Search { is_intent, intents: Vec::new(), last_step: None, begun: Vec::new() };
    for adjacent in segments_to_read(catalog).chunk_by(is_followed_by) {
        // The end of an intent may lie in a segment that is not read.
        search.intents.clear();
        for segment in adjacent {
            if let Err(error) = search.read(objects, catalog, Name::Segment(*segment)) {
                problems.push(error.to_string());
                search.intents.clear();
            }
        }
    }
    search.begun.split_off(search.begun.len().saturating_sub(FLUSHES_MAX))
}

/// The last segments with a flush, and the one before each, which may end with its intent.
fn segments_to_read(catalog: &Catalog) -> Vec<SegmentName> {
    let all = Vec::from_iter(catalog.timelines.values().flat_map(|timeline| &timeline.segments));
    let flushing = (0..all.len()).rev().filter(|at| all[*at].has_flush).take(FLUSHES_MAX);
    let mut indexes = Vec::from_iter(flushing.flat_map(|at| [at, at.saturating_sub(1)]));
    indexes.dedup();
    indexes.into_iter().rev().map(|at| *all[at]).collect()
}

fn is_followed_by(earlier: &SegmentName, later: &SegmentName) -> bool {
    earlier.to == later.from
}

struct Search {
    is_intent: fn(KeyspaceId, &[u8]) -> bool,
    /// The keyspaces that have an intent.
    intents: Vec<KeyspaceId>,
    last_step: Option<UnixMillis>,
    begun: Vec<UnixMillis>,
}

impl Search {
    fn read(&mut self, objects: &Objects, catalog: &Catalog, name: Name) -> Result<()> {
        let bytes = objects.get(catalog, name)?;
        let mut reader = SegmentReader::new(&bytes);
        let mut deltas = Vec::new();
        while !reader.is_at_end() {
            let record = reader.next(&mut deltas);
            let record = record.ok_or_else(|| objects.damaged(name, "a record is malformed"))?;
            self.take(record.time, &deltas);
        }
        Ok(())
    }

    fn take(&mut self, time: UnixMillis, deltas: &[Delta<'_>]) {
        let is_under_way = !self.intents.is_empty();
        let mut is_step = is_flush(deltas);
        for delta in deltas {
            match *delta {
                Delta::Change(Change::Put { keyspace, key, .. })
                    if (self.is_intent)(keyspace, key) =>
                {
                    self.intents.push(keyspace);
                    is_step = true;
                }
                Delta::Change(Change::Delete { keyspace, key })
                    if (self.is_intent)(keyspace, key) =>
                {
                    self.intents.retain(|it| *it != keyspace);
                }
                _ => {}
            }
        }
        if is_step {
            let follows = self.last_step.is_some_and(|last| last.0.abs_diff(time.0) <= FLUSH_MS);
            if !is_under_way && !follows {
                self.begun.push(time);
            }
            self.last_step = Some(time);
        }
    }
}
