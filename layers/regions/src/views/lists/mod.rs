//! A list as a map from [positions](position) to values. Its [index] lies beside it.
//!
//! `docs/sequences.md` has the reasons.

mod capture;
mod index;
mod node;
mod position;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use ferrokit_engine::WriteBatch;
use ferrokit_redis::lists::ListEdit;
use ferrokit_redis::{Db, Result, Store};
use xxhash_rust::xxh3::xxh3_64;

use self::capture::Capture;
pub(super) use self::index::Index;
use self::position::Position;
use super::side::{READ_AT_ONCE, Side, malformed, scan_has_room};
use super::{Operation, Scanned, Update, View, Written};
use crate::crdt::Bytes;

#[derive(Default)]
pub(super) struct ListView {
    index: Option<Index>,
}

impl ListView {
    async fn index(&mut self, db: &mut Db<'_>, key: &[u8]) -> Result<&mut Index> {
        let index = match self.index.take() {
            Some(index) => index,
            None => open_index(db, key).await?,
        };
        Ok(self.index.insert(index))
    }
}

/// Another name for an element that a list had before it was shared, right behind its present one.
/// All stores give the same value the same name.
pub(crate) fn displaced_list_name(name: &[u8], value: &[u8]) -> Option<Bytes> {
    let &[offset, 0] = Position::of_name(name)?.words() else { return None };
    Some(Position::of_words([offset, 0, 1, xxh3_64(value)].into())?.name())
}

async fn open_index(db: &mut Db<'_>, key: &[u8]) -> Result<Index> {
    let side = Side::of(db, key);
    let len = db.list_len(key).await?;
    // What an expired list has left is not read, and the first write replaces it.
    let stored = if len > 0 { Index::read(db.store(), &side).await? } else { None };
    match stored {
        Some(index) if index.len() == len => Ok(index),
        Some(_) => Err(side.damaged()),
        None => Ok(Index::implicit(side, len)),
    }
}

#[async_trait]
impl View for ListView {
    async fn capture(&mut self, mut written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
        let Written { key, local, .. } = written;
        let store = written.before.store();
        if written.is_new {
            self.clear(&mut written.before, key).await?;
        } else if self.index.is_none() {
            // The command has found the list, which may have expired since.
            self.index = Index::read(store, &Side::of(&written.before, key)).await?;
        }
        let index = self.index(&mut written.before, key).await?;
        let mut capture = Capture { store, local, key, index, out };
        for change in written.changes {
            capture.change(change).await?;
        }
        Ok(())
    }

    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Bytes>> {
        let position = Position::of_name(name).ok_or_else(|| malformed(key))?;
        let (rank, is_found) = self.index(db, key).await?.rank(db.store(), &position).await?;
        Ok(if is_found { read(db, key, rank, 1).await?.pop() } else { None })
    }

    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], cursor: &[u8]) -> Result<Scanned> {
        let store = db.store();
        let index = self.index(db, key).await?;
        let mut rank = match Position::of_name(cursor) {
            Some(first) => index.rank(store, &first).await?.0,
            None => 0,
        };
        let mut scanned = Scanned::default();
        while scan_has_room(&scanned) {
            let values = read(db, key, rank, READ_AT_ONCE).await?;
            let is_last = values.len() < READ_AT_ONCE;
            for value in values {
                scanned.elements.push((index.at(store, rank).await?.name(), value));
                rank += 1;
            }
            if is_last || rank == index.len() {
                return Ok(scanned);
            }
        }
        scanned.next = Some(index.at(store, rank).await?.name());
        Ok(scanned)
    }

    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>> {
        let store = db.store();
        let index = self.index(db, key).await?;
        let mut stored = Vec::new();
        let mut removed = Vec::new();
        for update in updates {
            let position = Position::of_name(&update.name).ok_or_else(|| malformed(key))?;
            match update.value.as_deref() {
                Some(value) => stored.push((position, value)),
                None => removed.push(position),
            }
        }
        // Removals come last, so that the copy of a feed's reader is never empty on the way.
        let mut edits = store_all(store, index, stored).await?;
        edits.extend(remove_all(store, index, &removed).await?.into_iter().map(ListEdit::Remove));
        db.list_join(key, &edits).await?;
        Ok(Vec::new())
    }

    async fn clear(&mut self, db: &mut Db<'_>, key: &[u8]) -> Result<()> {
        self.index = Some(Index::empty(Side::of(db, key)));
        Ok(())
    }

    fn save(&mut self, batch: &mut WriteBatch) {
        self.index.iter_mut().for_each(|index| index.save(batch));
    }
}

/// Goes from the inside to the ends, so that as many insertions as possible are pushes.
async fn store_all<'a>(
    store: &Store,
    index: &mut Index,
    mut elements: Vec<(Position, &'a [u8])>,
) -> Result<Vec<ListEdit<'a>>> {
    elements.sort();
    if index.len() > 0 {
        let first = index.at(store, 0).await?;
        let in_front = elements.partition_point(|(position, _)| *position < first);
        elements[..in_front].reverse();
    }
    let mut edits = Vec::with_capacity(elements.len());
    for (position, value) in elements {
        let (rank, is_found) = index.rank(store, &position).await?;
        if is_found {
            edits.push(ListEdit::Set(rank, value));
        } else {
            index.insert(store, rank, position).await?;
            edits.push(ListEdit::Insert(rank, value));
        }
    }
    Ok(edits)
}

/// Goes from the ends to the inside, and returns the rank of each element at its removal.
async fn remove_all(
    store: &Store,
    index: &mut Index,
    positions: &[Position],
) -> Result<Vec<usize>> {
    let mut ranks = Vec::with_capacity(positions.len());
    for position in positions {
        let (rank, is_found) = index.rank(store, position).await?;
        ranks.extend(is_found.then_some(rank));
    }
    ranks.sort_unstable();
    let in_front = ranks.iter().enumerate().take_while(|(count, rank)| count == *rank).count();
    ranks[..in_front].fill(0);
    ranks.reverse();
    for rank in &ranks {
        index.remove(store, *rank).await?;
    }
    Ok(ranks)
}

async fn read(db: &mut Db<'_>, key: &[u8], rank: usize, count: usize) -> Result<Vec<Bytes>> {
    let mut values = Vec::with_capacity(count);
    let keep = |value: &[u8]| values.push(Bytes::from_slice(value));
    db.list_range(key, rank as i64, (rank + count - 1) as i64, keep).await?;
    Ok(values)
}
