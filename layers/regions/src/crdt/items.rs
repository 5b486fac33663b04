//! [`Items`]: what JSON.ARRAPPEND has added to an array.

use super::wire::{Reader, put_bytes, put_number};
use super::{Bytes, Time};

/// For each commit its time, and its JSON texts with commas between them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Items(Vec<(Time, Bytes)>);

impl Items {
    pub(super) fn new(time: Time, texts: &[&[u8]]) -> Self {
        Self(vec![(time, Bytes::from_vec(texts.join(&b',')))])
    }

    /// Both in the order of their times.
    pub(super) fn union(&self, other: &Self) -> Self {
        let mut all = [self.0.as_slice(), &other.0].concat();
        all.sort_by_key(|(time, _)| *time);
        Self(all)
    }

    pub(super) fn since(&self, earlier: &Self) -> Self {
        Self(self.0.get(earlier.0.len()..).unwrap_or_default().to_vec())
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|(_, texts)| texts.len() + 1).sum()
    }

    /// The array with all items in the order of their times, or `None` if the value is no array.
    pub(super) fn apply_all(value: Option<&[u8]>, all: &[&Self]) -> Option<Bytes> {
        let open = value.unwrap_or(b"[]").strip_suffix(b"]")?;
        let mut array = Bytes::from_slice(open);
        let mut commits: Vec<_> = all.iter().flat_map(|items| &items.0).collect();
        commits.sort_by_key(|(time, _)| *time);
        for (_, texts) in commits {
            if array.len() > 1 {
                array.push(b',');
            }
            array.extend_from_slice(texts);
        }
        array.push(b']');
        Some(array)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, self.0.len() as u64);
        let mut previous = Time(0);
        for (time, texts) in &self.0 {
            put_number(out, time.0 - previous.0);
            put_bytes(out, texts);
            previous = *time;
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let mut items = Self::default();
        let mut time = Time(0);
        for _ in 0..reader.number()? {
            time.0 = time.0.checked_add(reader.number()?)?;
            items.0.push((time, Bytes::from_slice(reader.bytes()?)));
        }
        Some(items)
    }
}
