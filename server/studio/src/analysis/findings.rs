//! [`Findings`]: the largest keys, and sums by prefix and by type, in bounded memory.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use ferrokit_protocol::Reply;

const SHOWN_MAX: usize = 100;
/// Beyond this the smaller half is forgotten, and the sums of prefixes are lower bounds.
const PREFIXES_MAX: usize = 20_000;
const PREFIX_SEGMENTS_MAX: usize = 3;
const PREFIX_BYTES_MAX: usize = 256;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sum {
    bytes: u64,
    keys: u64,
}

impl Sum {
    fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.keys += 1;
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SizedKey {
    bytes: u64,
    key: Vec<u8>,
    kind: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Findings {
    all: Sum,
    largest: BinaryHeap<Reverse<SizedKey>>,
    prefixes: HashMap<Vec<u8>, Sum>,
    has_forgotten_prefixes: bool,
    types: HashMap<Vec<u8>, Sum>,
}

impl Findings {
    /// The pairs that [`write`](Self::write) adds to a map.
    pub(super) const FIELDS: usize = 6;

    pub(super) fn add(&mut self, key: &[u8], kind: &[u8], bytes: u64) {
        self.all.add(bytes);
        self.types.entry(kind.to_vec()).or_default().add(bytes);
        self.prefixes.entry(prefix_of(key).to_vec()).or_default().add(bytes);
        if self.prefixes.len() > PREFIXES_MAX {
            let kept = ranked(&self.prefixes).into_iter().take(PREFIXES_MAX / 2);
            self.prefixes = kept.map(|(sum, prefix)| (prefix.to_vec(), sum)).collect();
            self.has_forgotten_prefixes = true;
        }
        let least = self.largest.peek().filter(|_| self.largest.len() == SHOWN_MAX);
        // A scan may return a key twice.
        if least.is_none_or(|least| bytes > least.0.bytes)
            && self.largest.iter().all(|known| known.0.key != key)
        {
            self.largest.push(Reverse(SizedKey { bytes, key: key.to_vec(), kind: kind.to_vec() }));
        }
        if self.largest.len() > SHOWN_MAX {
            self.largest.pop();
        }
    }

    pub(super) fn write(&self, reply: &mut Reply) {
        let is_partial = self.has_forgotten_prefixes.into();
        for (name, number) in
            [("keys", self.all.keys), ("bytes", self.all.bytes), ("partial", is_partial)]
        {
            reply.status(name);
            reply.unsigned(number);
        }
        let mut largest = Vec::from_iter(&self.largest);
        largest.sort_unstable();
        reply.status("largest");
        reply.array(largest.len());
        for Reverse(SizedKey { bytes, key, kind }) in largest {
            reply.array(3);
            reply.bulk(key);
            reply.unsigned(*bytes);
            reply.bulk(kind);
        }
        for (name, sums) in [("prefixes", &self.prefixes), ("types", &self.types)] {
            reply.status(name);
            reply.array(sums.len().min(SHOWN_MAX));
            for (Sum { bytes, keys }, name) in ranked(sums).into_iter().take(SHOWN_MAX) {
                reply.array(3);
                reply.bulk(name);
                reply.unsigned(bytes);
                reply.unsigned(keys);
            }
        }
    }
}

/// The largest first.
fn ranked(sums: &HashMap<Vec<u8>, Sum>) -> Vec<(Sum, &[u8])> {
    let mut ranked = Vec::from_iter(sums.iter().map(|(name, sum)| (*sum, name.as_slice())));
    ranked.sort_unstable_by_key(|it| Reverse(*it));
    ranked
}

/// The first segment, and the next ones until one has a digit, which is taken for an id.
fn prefix_of(key: &[u8]) -> &[u8] {
    let start = key.get(..PREFIX_BYTES_MAX).unwrap_or(key);
    let segments = start.split_inclusive(|byte| *byte == b':').take(PREFIX_SEGMENTS_MAX);
    let is_name = |(index, segment): &(usize, &[u8])| {
        segment.ends_with(b":") && (*index == 0 || !segment.iter().any(u8::is_ascii_digit))
    };
    let len = segments.enumerate().take_while(is_name).map(|(_, segment)| segment.len()).sum();
    start.get(..len).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_an_id() {
        let cases =
            [("plain", ""), ("user:7:cart", "user:"), ("v2:a:b", "v2:a:"), ("a:b:c:d:e", "a:b:c:")];
        for (key, prefix) in cases {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes(), "{key}");
        }
    }

    #[test]
    fn the_largest_stay_while_memory_is_bounded() {
        let mut findings = Findings::default();
        (0..2).for_each(|_| findings.add(b"large:1", b"hash", 1_000_000));
        for number in 0..2 * PREFIXES_MAX {
            findings.add(format!("{number}:key").as_bytes(), b"string", number as u64);
        }
        assert!(findings.prefixes.len() <= PREFIXES_MAX && findings.has_forgotten_prefixes);
        assert_eq!(ranked(&findings.prefixes)[0].1, b"large:");
        let sizes = Vec::from_iter(findings.largest.into_sorted_vec().iter().map(|it| it.0.bytes));
        assert_eq!((sizes.len(), &sizes[..2]), (SHOWN_MAX, &[1_000_000, 39_999][..]));
    }
}
