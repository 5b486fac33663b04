//! Compares a stream: its ids and counters, its entries, groups, consumers and pending entries.
//!
//! The times of deliveries and of consumers are left out, because a replica sets some by itself.

use ferrokit_engine::Result;
use ferrokit_redis::streams::StreamId;

use super::keys::CHUNK_ELEMENTS;
use super::pair::{Difference, Pair};
use super::peer::Value;

/// A server that is too old for one of these, or does not know its value, answers with nothing.
const STREAM_FIELDS: [&str; 3] = ["last-generated-id", "max-deleted-entry-id", "entries-added"];
const GROUP_FIELDS: [&str; 2] = ["last-delivered-id", "pending"];

impl Pair<'_> {
    pub(super) fn compare_stream(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        self.send(&[b"XINFO", b"STREAM", key]);
        self.send(&[b"XINFO", b"GROUPS", key]);
        self.flush()?;
        let streams = self.receive()?;
        let groups = self.receive()?;
        let names = groups.each_ref().map(|it| it.items().iter().map(name_of).collect::<Vec<_>>());
        let mut difference = compare_fields(&STREAM_FIELDS, streams.each_ref(), "the stream")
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
        let consumers = self.ask(&[b"XINFO", b"CONSUMERS", key, name])?;
        // The entries that XNACK has released belong to the empty name, which Redis does not list.
        let names = consumers.each_ref().map(|listed| {
            listed.items().iter().map(name_of).filter(|it| !it.is_empty()).collect::<Vec<_>>()
        });
        let counters: &[&str] = if self.compares_entries_read { &["entries-read"] } else { &[] };
        let difference = compare_fields(&GROUP_FIELDS, groups, &group)
            .or_else(|| compare_fields(counters, groups, &group))
            .or_else(|| Difference::between(&format!("the consumers of {group} differ"), names));
        if difference.is_some() {
            return Ok(difference);
        }
        // The id, the consumer and the count of deliveries.
        let columns = [0, 1, 3];
        let what = format!("the pending entries of {group} differ");
        self.compare_by_id(&[b"XPENDING", key, name], &[], &columns, &what)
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

fn compare_fields(names: &[&str], described: [&Value; 2], owner: &str) -> Option<Difference> {
    names.iter().find_map(|name| {
        let values = described.map(|it| it.field(name));
        if values.contains(&&Value::Null) {
            return None;
        }
        Difference::between(&format!("{name} of {owner} differs"), values)
    })
}
