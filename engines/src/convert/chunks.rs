//! Reads a keyspace in chunks of bounded size.

use ferrokit_engine::{Entry, KeyspaceId, KvEngine, ReadOptions, Result, SweepCursor, UnixMillis};
use ferrokit_storage::Host;

/// A chunk has at most so many bytes of values, or a single entry.
const CHUNK_BYTES: usize = 4 << 20;
pub(super) const CHUNK_ENTRIES: usize = 1024;

/// A copy of an entry.
pub(crate) struct Item {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    pub(crate) expire_at: Option<UnixMillis>,
}

impl Item {
    fn new(key: &[u8], entry: Entry<'_>) -> Self {
        Self { key: key.to_vec(), value: entry.value.to_vec(), expire_at: entry.expire_at }
    }

    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// Passes all entries of a keyspace to `handle`. A chunk may be empty.
pub(super) fn for_each_chunk(
    host: &Host,
    engine: &dyn KvEngine,
    keyspace: KeyspaceId,
    mut handle: impl FnMut(&[Item]) -> Result<()>,
) -> Result<()> {
    let options = ReadOptions::default();
    let mut budget = 1;
    let mut next = Some(SweepCursor::start());
    while let Some(cursor) = next {
        let mut items = Vec::new();
        let mut bytes = 0;
        // A visitor cannot stop a sweep. So the values that do not fit are read again, one by one.
        let mut left_out = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            bytes += entry.value.len();
            match items.is_empty() || bytes <= CHUNK_BYTES {
                true => items.push(Item::new(key, entry)),
                false => left_out.push(key.to_vec()),
            }
        };
        next = host.wait(engine.sweep(keyspace, &cursor, budget, &options, &mut visit))?.next;
        budget = match bytes > CHUNK_BYTES / 2 {
            true => budget.div_ceil(2),
            false => (budget * 2).min(CHUNK_ENTRIES),
        };
        handle(&items)?;
        for key in left_out {
            items.clear();
            let mut visit = |entry: Entry<'_>| items.push(Item::new(&key, entry));
            host.wait(engine.get_with(keyspace, &key, &options, &mut visit))?;
            handle(&items)?;
        }
    }
    Ok(())
}
