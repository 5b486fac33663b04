//! Ids and entries of streams in replies.

use ferrokit_protocol::Reply;
use ferrokit_redis::streams::{EntryRef, Idleness, StreamEntry, StreamId};

/// Writes the parts of a stream.
pub(super) trait StreamReply {
    fn stream_id(&mut self, id: StreamId);

    fn stream_entry(&mut self, entry: EntryRef<'_>);

    fn idle_stream_entry(&mut self, entry: EntryRef<'_>, idleness: Idleness);

    fn stream_entry_or_null(&mut self, entry: Option<&StreamEntry>);
}

impl StreamReply for Reply {
    fn stream_id(&mut self, id: StreamId) {
        self.bulk(id.text(&mut [0; StreamId::TEXT_BYTES_MAX]));
    }

    fn stream_entry(&mut self, entry: EntryRef<'_>) {
        self.array(2);
        write_entry(self, entry.id, entry.fields());
    }

    fn idle_stream_entry(&mut self, entry: EntryRef<'_>, idleness: Idleness) {
        self.array(4);
        write_entry(self, entry.id, entry.fields());
        self.integer(idleness.idle_ms.cast_signed());
        self.integer(idleness.deliveries.cast_signed());
    }

    fn stream_entry_or_null(&mut self, entry: Option<&StreamEntry>) {
        let Some(StreamEntry { id, fields }) = entry else { return self.null() };
        self.array(2);
        write_entry(self, *id, fields.iter().map(|it| (it.0.as_slice(), it.1.as_slice())));
    }
}

fn write_entry<'a>(
    reply: &mut Reply,
    id: StreamId,
    fields: impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])>,
) {
    reply.stream_id(id);
    reply.array(fields.len() * 2);
    for (name, value) in fields {
        reply.bulk(name);
        reply.bulk(value);
    }
}
