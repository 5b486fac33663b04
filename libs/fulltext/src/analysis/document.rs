//! An analyzed document: its keys in order, each with its positions.

use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use super::Field;
use crate::key::{self, FieldId, Kind};

/// The words of a document, ready for [`Index::insert`](crate::Index::insert).
#[derive(Clone, Debug)]
pub struct Document {
    keys: Box<[u8]>,
    /// The last one only marks the end.
    entries: Box<[Entry]>,
    positions: Box<[u32]>,
    pub(crate) fingerprint: Fingerprint,
    /// The number of words, without stop words.
    pub(crate) length: u32,
    /// The highest weighted frequency of a word.
    pub(crate) peak: f32,
    pub(crate) score: f32,
}

/// Where a key and its positions begin. They end where those of the next entry begin.
#[derive(Clone, Debug)]
struct Entry {
    key: usize,
    positions: usize,
}

impl Document {
    pub(crate) fn key_count(&self) -> usize {
        self.entries.len() - 1
    }

    pub(crate) fn position_count(&self) -> usize {
        self.positions.len()
    }

    /// The key at this index, and its positions.
    pub(crate) fn entry(&self, index: usize) -> Option<(&[u8], &[u32])> {
        let [entry, next] = self.entries.get(index..)?.first_chunk()?;
        Some((&self.keys[entry.key..next.key], &self.positions[entry.positions..next.positions]))
    }

    /// The entries in order, from the first whose key is not below `key`.
    pub(crate) fn entries_from(&self, key: &[u8]) -> impl Iterator<Item = (&[u8], &[u32])> {
        let mut first = 0;
        let mut end = self.key_count();
        while first < end {
            let middle = first.midpoint(end);
            if self.entry(middle).is_some_and(|(found, _)| found < key) {
                first = middle + 1;
            } else {
                end = middle;
            }
        }
        (first..).map_while(|index| self.entry(index))
    }

    pub(crate) fn positions(&self, key: &[u8]) -> Option<&[u32]> {
        let (found, positions) = self.entries_from(key).next()?;
        (found == key).then_some(positions)
    }

    pub(crate) fn bytes(&self) -> usize {
        let arrays = self.keys.len() + size_of_val(&*self.entries) + size_of_val(&*self.positions);
        size_of::<Self>() + arrays
    }
}

/// A Bloom filter of the keys of a document. It spares most searches of a document's entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fingerprint([u64; 16]);

impl Fingerprint {
    pub(crate) fn hash(key: &[u8]) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        hasher.finish()
    }

    pub(crate) fn may_contain(&self, hash: u64) -> bool {
        let (word, bits) = Self::place(hash);
        self.0[word] & bits == bits
    }

    fn insert(&mut self, hash: u64) {
        let (word, bits) = Self::place(hash);
        self.0[word] |= bits;
    }

    fn place(hash: u64) -> (usize, u64) {
        let bits = (1 << (hash & 63)) | (1 << ((hash >> 6) & 63)) | (1 << ((hash >> 12) & 63));
        ((hash >> 60) as usize, bits)
    }
}

/// The keys of a document in the order of its text.
#[derive(Default)]
pub(super) struct Occurrences {
    keys: Vec<u8>,
    found: Vec<(Range<usize>, u32)>,
    position: u32,
    length: u32,
}

impl Occurrences {
    pub(super) fn add(&mut self, kind: Kind, word: &str, field: FieldId) {
        let start = self.keys.len();
        key::append(&mut self.keys, kind, word, field);
        self.found.push((start..self.keys.len(), self.position));
    }

    pub(super) fn end_word(&mut self) {
        self.length = self.length.saturating_add(1);
        self.skip(1);
    }

    pub(super) fn skip(&mut self, positions: u32) {
        self.position = self.position.saturating_add(positions);
    }

    pub(super) fn into_document(mut self, fields: &[Field], score: f32) -> Document {
        let key_at = |range: &Range<usize>| &self.keys[range.clone()];
        // The sort is stable, so the positions of a key stay in order.
        self.found.sort_by(|left, right| key_at(&left.0).cmp(key_at(&right.0)));

        let mut keys = Vec::with_capacity(self.keys.len());
        let mut entries = Vec::with_capacity(self.found.len() + 1);
        let mut fingerprint = Fingerprint::default();
        let mut positions = 0;
        for run in self.found.chunk_by(|left, right| key_at(&left.0) == key_at(&right.0)) {
            let key = key_at(&run[0].0);
            entries.push(Entry { key: keys.len(), positions });
            positions += run.len();
            keys.extend_from_slice(key);
            fingerprint.insert(Fingerprint::hash(key));
        }
        entries.push(Entry { key: keys.len(), positions });
        let mut document = Document {
            keys: keys.into(),
            entries: entries.into(),
            positions: self.found.iter().map(|&(_, position)| position).collect(),
            fingerprint,
            length: self.length,
            peak: 0.0,
            score,
        };
        document.peak = peak(&document, fields);
        document
    }
}

fn peak(document: &Document, fields: &[Field]) -> f32 {
    let mut highest = 0.0_f32;
    let mut frequency = 0.0;
    let mut previous = "";
    for (key, positions) in document.entries_from(&[Kind::Word as u8]) {
        let Some((word, field)) = key::split(key) else { continue };
        if word != previous {
            previous = word;
            frequency = 0.0;
        }
        frequency += fields[usize::from(field)].weight * positions.len() as f32;
        highest = highest.max(frequency);
    }
    highest
}
