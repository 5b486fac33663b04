//! [`Step`]: one move of a position, with what becomes of the entries that it passes.

use ferrokit_redis::streams::{Backlog, GroupPosition, StreamEntry, StreamId};
use ferrokit_sinks::Message;

use crate::pipelines::definition::{Definition, Target};
use crate::pipelines::{sources, targets};

/// Half of what Kafka takes in one request by default, since JSON adds to it.
pub(super) const BATCH_BYTES: usize = 512 << 10;
/// The field whose value is the key of a message.
const KEY_FIELD: &[u8] = b"key";

/// One batch on its way. All its entries have the ids of the source.
pub(super) struct Step {
    /// The position that it was read at. `None` if the source lacks the group, and gets it now.
    pub(super) from: Option<StreamId>,
    start: GroupPosition,
    /// Entries that were removed unread.
    pub(super) lost: u64,
    /// The entries that it passes.
    pub(super) originals: Vec<StreamEntry>,
    /// For the destination.
    pub(super) results: Vec<StreamEntry>,
    pub(super) dead_letters: Vec<StreamEntry>,
    /// The names and values of these two.
    pub(super) bytes: usize,
}

impl Step {
    /// A step that passes no entry yet. Without a backlog, it creates the group.
    pub(super) fn new(backlog: Option<&Backlog>) -> Self {
        Self {
            from: backlog.map(|backlog| backlog.position),
            start: backlog.map_or(sources::ORIGIN, sources::start_of),
            lost: backlog.map_or(0, |backlog| backlog.lost),
            originals: Vec::new(),
            results: Vec::new(),
            dead_letters: Vec::new(),
            bytes: 0,
        }
    }

    /// The position after it.
    pub(super) fn end(&self) -> GroupPosition {
        GroupPosition {
            last_id: self.originals.last().map(|entry| entry.id).or(self.start.last_id),
            entries_read: self.start.entries_read.map(|read| read + self.originals.len() as u64),
        }
    }

    pub(super) fn add_result(&mut self, result: StreamEntry) {
        self.bytes += bytes_of(&result.fields);
        self.results.push(result);
    }

    /// A dead letter has the original entry, so that it can be sent again by another function.
    pub(super) fn add_dead_letter(&mut self, context: [&[u8]; 3], entry: &StreamEntry) {
        let [pipeline, source, error] = context;
        let id = entry.id.to_string();
        let context =
            [("pipeline", pipeline), ("source", source), ("id", id.as_bytes()), ("error", error)];
        let mut fields = Vec::from(context.map(|(name, value)| (name.into(), value.to_vec())));
        for (name, value) in &entry.fields {
            fields.push(([b"entry.".as_slice(), name].concat(), value.clone()));
        }
        let letter = StreamEntry { id: entry.id, fields };
        self.bytes += bytes_of(&letter.fields);
        self.dead_letters.push(letter);
    }

    /// The streams that get entries, each with those.
    pub(super) fn writes<'s>(
        &'s self,
        definition: &'s Definition,
    ) -> impl Iterator<Item = (&'s Target, &'s [StreamEntry])> {
        let results = definition.stream().map(|target| (target, &self.results[..]));
        let letters = definition.dead_letters.as_ref().map(|it| (it, &self.dead_letters[..]));
        results.into_iter().chain(letters).filter(|(_, entries)| !entries.is_empty())
    }

    /// The results for a sink. One that has no key takes that of its original.
    pub(super) fn messages(&self, pipeline: &str, source: &[u8]) -> Vec<Message> {
        let origin = targets::origin_of(source);
        let mut originals = self.originals.iter();
        let message = |result: &StreamEntry| {
            let original = originals.find(|original| original.id == result.id);
            Message {
                id: format!("{pipeline}/{origin}/{}", result.id),
                key: key_of(result).or_else(|| key_of(original?)),
                fields: result.fields.clone(),
            }
        };
        self.results.iter().map(message).collect()
    }
}

fn key_of(entry: &StreamEntry) -> Option<Vec<u8>> {
    entry.fields.iter().find(|(name, _)| name == KEY_FIELD).map(|(_, value)| value.clone())
}

pub(super) fn bytes_of(fields: &[(Vec<u8>, Vec<u8>)]) -> usize {
    fields.iter().map(|(name, value)| name.len() + value.len()).sum()
}
