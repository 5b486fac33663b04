//! Compares a stream: its ids and counters, its entries, groups, consumers and pending entries.
//!
//! The times of deliveries and of consumers are left out, because a replica sets some by itself.
//! So are the messages of idempotent producers, which each server forgets at its own moment.
//! Beside Redis, a group's bookkeeping is only remarked on, because its own replicas lack parts of it.

use ferrokit_engine::Result;
use ferrokit_redis::streams::StreamId;

use super::keys::CHUNK_ELEMENTS;
use super::pair::{Difference, Pair};
use super::peer::Value;

const STREAM_FIELDS: [&str; 5] =
    ["last-generated-id", "max-deleted-entry-id", "entries-added", "idmp-duration", "idmp-maxsize"];
const GROUP_FIELDS: [&str; 2] = ["last-delivered-id", "pending"];
/// Columns of XPENDING.
const ID: usize = 0;
const CONSUMER: usize = 1;
const DELIVERIES: usize = 3;

impl Pair<'_> {
    pub(super) fn compare_stream(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        self.send(&[b"XINFO", b"STREAM", key]);
        self.send(&[b"XINFO", b"GROUPS", key]);
        self.flush()?;
        let streams = self.receive()?;
        let groups = self.receive()?;
        let names = groups.each_ref().map(|it| it.items().iter().map(name_of).collect::<Vec<_>>());
        let mut difference =
            Difference::in_fields(&STREAM_FIELDS, streams.each_ref(), "the stream")
                .or_else(|| Difference::between("the groups differ", names));
        if difference.is_none() {
            let start: [&[u8]; 2] = [b"XRANGE", key];
            difference = self.compare_by_id(&start, &[b"COUNT"], &[0, 1], "the entries differ")?;
        }
        for (first, second) in groups[0].items().iter().zip(groups[1].items()) {
            if difference.is_some() {
                break;
            }
            difference = self.compare_group(key, [first, second])?;
        }
        Ok(difference)
    }

    fn compare_group(&mut self, key: &[u8], groups: [&Value; 2]) -> Result<Option<Difference>> {
        let name = name_of(groups[0]);
        let group = format!("the group \"{}\"", name.escape_ascii());
        if let Some(difference) = Difference::in_fields(&GROUP_FIELDS, groups, &group) {
            return Ok(Some(difference));
        }
        let pending: [&[u8]; 3] = [b"XPENDING", key, name];
        let what = format!("the pending entries of {group} differ");
        let in_counts = self.compare_by_id(&pending, &[], &[ID, CONSUMER, DELIVERIES], &what)?;
        if in_counts.is_some()
            && let Some(difference) = self.compare_by_id(&pending, &[], &[ID, CONSUMER], &what)?
        {
            return Ok(Some(difference));
        }
        let consumers = self.ask(&[b"XINFO", b"CONSUMERS", key, name])?;
        // In a file of before Redis 8.8, the entries that XNACK has released belong to the empty name.
        let names = consumers.each_ref().map(|listed| {
            listed.items().iter().map(name_of).filter(|it| !it.is_empty()).collect::<Vec<_>>()
        });
        let in_bookkeeping = Difference::in_fields(&["entries-read"], groups, &group)
            .or_else(|| Difference::between(&format!("the consumers of {group} differ"), names))
            .or(in_counts);
        if self.has_redis && in_bookkeeping.is_some() {
            self.tolerated.get_or_insert_with(|| format!("{group} of \"{}\"", key.escape_ascii()));
            return Ok(None);
        }
        Ok(in_bookkeeping)
    }

    /// Compares some columns of rows that begin with an id, chunk by chunk. Each request has `start`,
    /// a range of ids, `before_count` and a count.
    fn compare_by_id(
        &mut self,
        start: &[&[u8]],
        before_count: &[&[u8]],
        columns: &[usize],
        what: &str,
    ) -> Result<Option<Difference>> {
        let count = CHUNK_ELEMENTS.to_string();
        let mut next = Some(StreamId::MIN);
        while let Some(first_id) = next {
            let mut buffer = [0; StreamId::TEXT_BYTES_MAX];
            let range: [&[u8]; 2] = [first_id.text(&mut buffer), b"+"];
            let answers = self.ask(&[start, &range, before_count, &[count.as_bytes()]].concat())?;
            let cells = answers.each_ref().map(|answer| {
                let rows = answer.items().iter();
                rows.flat_map(|row| columns.iter().map(|it| row.at(*it))).collect::<Vec<_>>()
            });
            if let Some(difference) = Difference::between(what, cells) {
                return Ok(Some(difference));
            }
            let last_of_full_chunk = answers[0].at(CHUNK_ELEMENTS as usize - 1).at(0);
            next = StreamId::parse(last_of_full_chunk.bytes(), 0).and_then(StreamId::successor);
        }
        Ok(None)
    }
}

fn name_of(described: &Value) -> &[u8] {
    described.field("name").bytes()
}
