//! Nodes: the runs of entries that Redis would keep in one listpack.
//!
//! Approximate trimming removes whole nodes. They have nothing to do with pages: each entry just
//! carries the number of its node.

use ferrokit_protocol::integer::parse_integer;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::layout::stream_id::StreamId;
use crate::store::Store;
use crate::store::settings::EncodingLimit;

/// The most bytes of a node, and so of an entry.
pub(super) const NODE_BYTES_MAX: u64 = 1 << 30;
/// A listpack's header and end, and three small integers with which a node begins.
const EMPTY_NODE_BYTES: u64 = 13;

/// The node to which entries are appended. Its sizes include deleted entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LastNode {
    pub(super) number: u64,
    /// 0 if the next entry has to begin a node.
    pub(super) entries: u64,
    pub(super) bytes: u64,
    pub(super) first_id: StreamId,
    /// Stands for the field names of the first entry, which Redis does not repeat.
    pub(super) names_hash: u64,
}

impl LastNode {
    /// Whether an entry whose fields have this many bytes still belongs to this node.
    pub(super) fn has_room(&self, store: &Store, field_bytes: u64) -> bool {
        let limit = |limit| match store.encoding_limit(limit) {
            value @ 1.. => value.unsigned_abs(),
            _ => u64::MAX,
        };
        let bytes_max = limit(EncodingLimit::StreamNodeBytes).min(NODE_BYTES_MAX);
        (1..limit(EncodingLimit::StreamNodeEntries)).contains(&self.entries)
            && self.bytes.saturating_add(field_bytes) < bytes_max
    }

    /// Counts an entry, with the bytes that it has in Redis.
    pub(super) fn add(&mut self, id: StreamId, fields: &[(&[u8], &[u8])]) {
        let count = fields.len() as i64;
        let names_hash = fields.iter().fold(0, |hash, (name, _)| xxh3_64_with_seed(name, hash));
        let names =
            || integer_bytes(count) + fields.iter().map(|it| string_bytes(it.0)).sum::<u64>();
        if self.entries == 0 {
            let number = self.number.wrapping_add(1);
            let bytes = EMPTY_NODE_BYTES + names();
            *self = Self { number, entries: 0, bytes, first_id: id, names_hash };
        }
        // An entry has flags, its distance from the first id, its strings, and a count of these.
        self.bytes += integer_bytes(0)
            + integer_bytes(id.millis.wrapping_sub(self.first_id.millis).cast_signed())
            + integer_bytes(id.sequence.wrapping_sub(self.first_id.sequence).cast_signed())
            + fields.iter().map(|it| string_bytes(it.1)).sum::<u64>();
        self.bytes += if names_hash == self.names_hash {
            integer_bytes(count + 3)
        } else {
            names() + integer_bytes(2 * count + 4)
        };
        // The node's own count may need another byte.
        self.bytes += integer_bytes(self.entries as i64 + 1) - integer_bytes(self.entries as i64);
        self.entries += 1;
    }
}

/// The size of an integer in a listpack.
fn integer_bytes(number: i64) -> u64 {
    if (0..128).contains(&number) {
        return 2;
    }
    match i64::BITS + 1 - number.max(!number).leading_zeros() {
        ..=13 => 3,
        bits @ 14..=32 => 2 + u64::from(bits.div_ceil(8)),
        _ => 10,
    }
}

/// The size of a string in a listpack.
fn string_bytes(string: &[u8]) -> u64 {
    let with_header: u64 = match string.len() as u64 {
        len @ ..64 => len + 1,
        len @ 64..4096 => len + 2,
        len => len + 5,
    };
    parse_integer(string)
        .map_or(with_header + u64::from(with_header.ilog2() / 7 + 1), integer_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_those_of_a_listpack() {
        let numbers = [127, 128, -1, -4096, 4096, 32768, 1 << 23, 1 << 31, i64::MIN];
        assert_eq!(numbers.map(integer_bytes), [2, 3, 3, 3, 4, 5, 6, 10, 10]);
        let sizes = [0, 63, 64, 126, 4096].map(|len| string_bytes(&vec![b'x'; len]));
        assert_eq!(sizes, [2, 65, 67, 130, 4103]);
    }

    #[test]
    fn the_names_of_the_first_entry_count_once() {
        let mut node = LastNode::default();
        let sizes = ["a", "a", "b"].map(|name| {
            node.add(StreamId::new(1, node.entries), &[(name.as_bytes(), b"v".as_slice())]);
            node.bytes
        });
        assert_eq!(sizes, [29, 40, 56]);
    }
}
