//! Sets and sorted sets. A member of a set has an empty value, and a score is a text.

use async_trait::async_trait;
use ferrokit_redis::changes::Item;
use ferrokit_redis::score::{parse_score, push_score};
use ferrokit_redis::sorted_sets::AddConditions;
use ferrokit_redis::{Db, Result};

use super::{Operation, Scanned, Update, View, Written, no_merge};
use crate::crdt::Bytes;
use crate::crdt::wire::damaged;

pub(super) const SCANNED_AT_ONCE: usize = 128;

#[derive(Clone, Copy)]
pub(super) enum Table {
    Set,
    SortedSet,
}

#[async_trait]
impl View for Table {
    async fn capture(&mut self, written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
        for change in written.changes {
            match change.command {
                "sadd" | "srem" | "zadd" | "zrem" => {}
                other => return Err(no_merge(written.key, &other.to_uppercase())),
            }
            let mut increment = None;
            for item in change.items() {
                match item {
                    Item::Increment(found) => increment = Some(found),
                    Item::Scored(name, value) | Item::Unchanged(name, value) => {
                        out.push(Operation::storing(name, value, increment.take()));
                    }
                    Item::Added(name) => out.push(Operation::storing(name, &[], None)),
                    Item::Removed(name) => {
                        out.push(Operation::Remove { name: Bytes::from_slice(name) });
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Bytes>> {
        let mut value = None;
        let names = &[name];
        match self {
            Self::Set => db.set_contains(key, names, &mut |it| value = it.then(Bytes::new)).await?,
            Self::SortedSet => {
                db.sorted_set_scores(key, names, &mut |it| value = it.map(text_of)).await?;
            }
        }
        Ok(value)
    }

    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], cursor: &[u8]) -> Result<Scanned> {
        let cursor = cursor_in(cursor);
        let mut elements = Vec::new();
        let mut keep = |name: &[u8], value: &[u8]| {
            elements.push((Bytes::from_slice(name), Bytes::from_slice(value)));
        };
        let count = SCANNED_AT_ONCE;
        let next = match self {
            Self::Set => db.set_scan(key, cursor, count, &mut |name| keep(name, &[])).await?,
            Self::SortedSet => {
                let mut visit = |name: &[u8], score, _| keep(name, &text_of(score));
                db.sorted_set_scan(key, cursor, count, &mut visit).await?
            }
        };
        Ok(Scanned { elements, next: cursor_of(next) })
    }

    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>> {
        let mut added = Vec::new();
        let mut removed = Vec::new();
        for Update { name, value } in updates {
            match value {
                Some(value) => added.push((&**name, &**value)),
                None => removed.push(&**name),
            }
        }
        // In this order, the key is not empty in between.
        if !added.is_empty() {
            self.add(db, key, &added).await?;
        }
        if !removed.is_empty() {
            Box::pin(self.remove(db, key, &removed)).await?;
        }
        Ok(Vec::new())
    }
}

impl Table {
    async fn add(self, db: &mut Db<'_>, key: &[u8], elements: &[(&[u8], &[u8])]) -> Result<()> {
        match self {
            Self::Set => {
                let members: Vec<_> = elements.iter().map(|(name, _)| *name).collect();
                db.set_add(key, &members).await.map(drop)
            }
            Self::SortedSet => {
                let mut members = Vec::with_capacity(elements.len());
                for (name, score) in elements {
                    members.push((*name, parse_score(score).ok_or_else(|| damaged("a score"))?));
                }
                db.sorted_set_add(key, &members, AddConditions::default()).await.map(drop)
            }
        }
    }

    async fn remove(self, db: &mut Db<'_>, key: &[u8], names: &[&[u8]]) -> Result<usize> {
        match self {
            Self::Set => db.set_remove(key, names).await,
            Self::SortedSet => db.sorted_set_remove(key, names).await,
        }
    }
}

/// The cursor of a table in that of a view.
pub(super) fn cursor_in(cursor: &[u8]) -> u64 {
    cursor.try_into().map_or(0, u64::from_le_bytes)
}

/// The inverse of [`cursor_in`]. `None` at the end of the table.
pub(super) fn cursor_of(next: u64) -> Option<Bytes> {
    (next != 0).then(|| Bytes::from_slice(&next.to_le_bytes()))
}

fn text_of(score: f64) -> Bytes {
    let mut text = Vec::new();
    push_score(&mut text, score);
    text.into()
}
