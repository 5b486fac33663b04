//! The top `k` items, as a binary heap with the lowest count at its root.
//!
//! The tree of the value has the entries by their positions, and the table has the position of each
//! item. An empty position counts 0 and is not stored. So an addition costs O(log k).

use std::ops::ControlFlow;

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{End, Result};

use crate::errors::DAMAGED;
use crate::fields::Fields;

/// The keys of positions begin with this, which no key of a block of counters does.
const ITEM_PREFIX: &[u8] = b"i";

/// An item among the top `k`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The item.
    pub item: Vec<u8>,
    /// How often it has come, or less.
    pub count: u32,
}

/// Gives an item its place, if its count is at least the lowest one. Returns the item that has left.
pub(super) async fn offer(
    value: &mut ValueWriter<'_>,
    k: u32,
    item: &[u8],
    count: u32,
) -> Result<Option<Vec<u8>>> {
    if count < count_at(value, 0).await? {
        return Ok(None);
    }
    let entry = Entry { item: item.to_vec(), count };
    if let Some(position) = position_of(value, item).await? {
        // Other items may have worn its counters down since.
        if count >= count_at(value, position).await? {
            sink(value, k, position, &entry).await?;
        }
        return Ok(None);
    }
    let expelled = entry_at(value, 0).await?.map(|entry| entry.item);
    if let Some(item) = &expelled {
        value.table_remove(&key_of(item)).await?;
    }
    sink(value, k, 0, &entry).await?;
    Ok(expelled)
}

pub(super) async fn position_of(value: &mut ValueReader<'_>, item: &[u8]) -> Result<Option<u32>> {
    let position = value.table_get(&key_of(item)).await?;
    position.map(|bytes| Fields(bytes).u32().ok_or(DAMAGED)).transpose()
}

/// All entries, in the order of their positions.
pub(super) async fn entries(value: &mut ValueReader<'_>) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut collect = |_: &[u8], bytes: &[u8]| {
        entries.push(parse(bytes));
        ControlFlow::Continue(())
    };
    value.tree_visit(0..value.tree_len(), End::Front, &mut collect).await?;
    entries.into_iter().collect()
}

/// Fills a position.
pub(super) async fn put(value: &mut ValueWriter<'_>, position: u32, entry: &Entry) -> Result<()> {
    let bytes = [&entry.count.to_le_bytes(), entry.item.as_slice()].concat();
    value.tree_put(&position.to_be_bytes(), &bytes).await?;
    value.table_put(&key_of(&entry.item), &position.to_le_bytes()).await.map(drop)
}

/// Stores an entry at a position or below, in place of what is there. It passes a first child of the
/// same count, so that Redis and this module push out the same item.
async fn sink(value: &mut ValueWriter<'_>, k: u32, start: u32, entry: &Entry) -> Result<()> {
    let mut position = start;
    while let Some((child, count)) = lower_child(value, k, position).await? {
        if count > entry.count || count == entry.count && position != start {
            break;
        }
        match entry_at(value, child).await? {
            Some(rising) => put(value, position, &rising).await?,
            None => _ = value.tree_remove(&position.to_be_bytes()).await?,
        }
        position = child;
    }
    put(value, position, entry).await
}

/// The position and the count of the child with the lower count.
async fn lower_child(
    value: &mut ValueReader<'_>,
    k: u32,
    parent: u32,
) -> Result<Option<(u32, u32)>> {
    let left = parent.saturating_mul(2).saturating_add(1);
    let mut lower = None;
    for child in left..k.min(left.saturating_add(2)) {
        let count = count_at(value, child).await?;
        if lower.is_none_or(|(_, lowest)| count < lowest) {
            lower = Some((child, count));
        }
    }
    Ok(lower)
}

async fn count_at(value: &mut ValueReader<'_>, position: u32) -> Result<u32> {
    let bytes = value.tree_get(&position.to_be_bytes()).await?;
    bytes.map_or(Ok(0), |bytes| Fields(bytes).u32().ok_or(DAMAGED))
}

async fn entry_at(value: &mut ValueReader<'_>, position: u32) -> Result<Option<Entry>> {
    value.tree_get(&position.to_be_bytes()).await?.map(parse).transpose()
}

fn parse(bytes: &[u8]) -> Result<Entry> {
    let mut fields = Fields(bytes);
    let count = fields.u32().ok_or(DAMAGED)?;
    Ok(Entry { item: fields.0.to_vec(), count })
}

fn key_of(item: &[u8]) -> Vec<u8> {
    [ITEM_PREFIX, item].concat()
}
