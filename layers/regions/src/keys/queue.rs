//! [`Queue`]: the keys that wait for settling or for a refresh.
//!
//! It only saves sweeps, each of which can cost as much as the whole store. A key comes once for each
//! epoch in which it has changed.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_engine::KeyspaceId;

use crate::crdt::wire::{Reader, put_bytes, put_number};
use crate::crdt::{Bytes, Element, Epoch};

/// Beyond this, an epoch needs a sweep.
const QUEUED_BYTES_MAX: usize = 64 << 20;
const CHUNK_BYTES: usize = 2 << 10;
/// Beyond this, values are refreshed only when they settle.
const REFRESH_BYTES_MAX: usize = 8 << 20;

/// A database and a key.
pub(super) type Name = (KeyspaceId, Bytes);
/// A key whose deadline or kind may be out of date, and an element whose value is.
pub(super) type Refresh = (Name, Option<Element>);

#[derive(Default)]
pub(super) struct Queue {
    epochs: BTreeMap<Epoch, Waiting>,
    bytes: usize,
    pub(super) needs_sweep: bool,
    refreshes: BTreeSet<Refresh>,
    refresh_bytes: usize,
}

#[derive(Default)]
struct Waiting {
    /// Encoded names.
    chunks: Vec<Vec<u8>>,
    has_overflowed: bool,
}

impl Queue {
    /// A queue that knows nothing of the stored shadows.
    pub(super) fn new() -> Self {
        Self { needs_sweep: true, ..Self::default() }
    }

    /// Adds a key that is due once `epoch` is settled.
    pub(super) fn push(&mut self, epoch: Epoch, database: KeyspaceId, key: &[u8]) {
        let waiting = self.epochs.entry(epoch).or_default();
        if waiting.has_overflowed || self.bytes > QUEUED_BYTES_MAX {
            waiting.has_overflowed = true;
            self.bytes -= waiting.chunks.drain(..).map(|chunk| chunk.len()).sum::<usize>();
            return;
        }
        let has_room = |chunk: &mut Vec<u8>| chunk.len() + key.len() + 4 <= CHUNK_BYTES;
        let mut chunk =
            waiting.chunks.pop_if(has_room).unwrap_or_else(|| Vec::with_capacity(CHUNK_BYTES));
        self.bytes -= chunk.len();
        put_number(&mut chunk, database.0.into());
        put_bytes(&mut chunk, key);
        self.bytes += chunk.len();
        waiting.chunks.push(chunk);
    }

    /// Takes some keys of the epochs up to `settled`.
    pub(super) fn take_due(&mut self, settled: Epoch) -> Vec<Name> {
        while let Some(mut first) = self.epochs.first_entry().filter(|it| *it.key() <= settled) {
            if let Some(chunk) = first.get_mut().chunks.pop() {
                self.bytes -= chunk.len();
                let mut reader = Reader(&chunk);
                return std::iter::from_fn(|| take_name(&mut reader)).collect();
            }
            self.needs_sweep |= first.remove().has_overflowed;
        }
        Vec::new()
    }

    pub(super) fn refresh(&mut self, database: KeyspaceId, key: &[u8], element: Option<&Element>) {
        let refresh = ((database, Bytes::from_slice(key)), element.cloned());
        let bytes = bytes_of(&refresh);
        if self.refresh_bytes < REFRESH_BYTES_MAX && self.refreshes.insert(refresh) {
            self.refresh_bytes += bytes;
        }
    }

    /// Takes all refreshes, in the order of their keys.
    pub(super) fn take_refreshes(&mut self) -> Vec<Refresh> {
        self.refresh_bytes = 0;
        std::mem::take(&mut self.refreshes).into_iter().collect()
    }
}

fn take_name(reader: &mut Reader<'_>) -> Option<Name> {
    Some((KeyspaceId(reader.number()? as u32), Bytes::from_slice(reader.bytes()?)))
}

fn bytes_of(((_, key), element): &Refresh) -> usize {
    size_of::<Refresh>() + key.len() + element.as_ref().map_or(0, |it| it.name.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_that_overflows_frees_its_keys_and_is_swept_when_it_is_due() {
        let mut queue = Queue { needs_sweep: false, ..Queue::new() };
        queue.push(Epoch(8), KeyspaceId(3), b"early");
        let long = vec![0; QUEUED_BYTES_MAX / 4];
        (0..6).for_each(|_| queue.push(Epoch(9), KeyspaceId(0), &long));
        assert_eq!(queue.take_due(Epoch(7)), []);
        assert_eq!(queue.take_due(Epoch(8)), [(KeyspaceId(3), Bytes::from_slice(b"early"))]);
        assert!(queue.take_due(Epoch(8)).is_empty() && !queue.needs_sweep && queue.bytes == 0);
        assert!(queue.take_due(Epoch(9)).is_empty() && queue.needs_sweep);
    }
}
