//! [`Step`]: one move of a position, with what becomes of the entries that it passes.

use ferrokit_redis::streams::{Backlog, GroupPosition, StreamEntry, StreamId};
use ferrokit_sinks::Message;

use crate::pipelines::definition::{Definition, Target};
use crate::pipelines::histories::Histories;
use crate::pipelines::sources;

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
    /// Its one entry concerns all keys of a feed, so every partition of the sink gets it.
    pub(super) is_for_all: bool,
    /// The message of a deletion has no fields.
    pub(super) has_tombstones: bool,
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
            is_for_all: false,
            has_tombstones: false,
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
    pub(super) fn messages(
        &self,
        pipeline: &str,
        source: &[u8],
        histories: &Histories,
    ) -> Vec<Message> {
        let mut originals = self.originals.iter();
        let message = |result: &StreamEntry| {
            let original = originals.find(|original| original.id == result.id);
            let id = format!("{pipeline}/{}/{}", histories.origin_of(source, result.id), result.id);
            let key = match self.is_for_all {
                // The compaction of a topic must not replace it.
                true => Some(id.clone().into_bytes()),
                false => key_of(result).or_else(|| key_of(original?)),
            };
            let is_deletion = original.and_then(|it| field_of(it, b"op")) == Some(b"d");
            let is_tombstone = self.has_tombstones && is_deletion;
            Message {
                id,
                key,
                fields: if is_tombstone { Vec::new() } else { result.fields.clone() },
            }
        };
        self.results.iter().map(message).collect()
    }
}

/// Whether an entry of a feed is a flush or a marker, and names no key.
pub(super) fn concerns_all_keys(entry: &StreamEntry) -> bool {
    let has =
        |name: &[u8], value: &[u8]| entry.fields.iter().any(|it| it.0 == name && it.1 == value);
    has(KEY_FIELD, b"") && (has(b"op", b"t") || has(b"op", b"m"))
}

fn key_of(entry: &StreamEntry) -> Option<Vec<u8>> {
    field_of(entry, KEY_FIELD).map(Vec::from)
}

pub(super) fn field_of<'e>(entry: &'e StreamEntry, name: &[u8]) -> Option<&'e [u8]> {
    entry.fields.iter().find(|it| it.0 == name).map(|(_, value)| value.as_slice())
}

pub(super) fn bytes_of(fields: &[(Vec<u8>, Vec<u8>)]) -> usize {
    fields.iter().map(|(name, value)| name.len() + value.len()).sum()
}
