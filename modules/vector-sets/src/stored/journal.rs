//! The nodes that the latest writes have changed. With it, a cache that has not seen those writes,
//! as on a replica, keeps all other nodes.
//!
//! The last entry belongs to the current version. Each has the stamp from before its write.

use std::ops::ControlFlow;

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{End, Result};
use ferrokit_primitives::Fields;

use super::{Version, nodes_in};
use crate::refusals::damaged;

const MAX_ENTRIES: usize = 1024;
/// Behind an eighth as many writes as a set has elements, most of its nodes have changed.
const ELEMENTS_PER_ENTRY: usize = 8;

/// Notes a write to a set of version `before`.
pub(crate) async fn append(
    value: &mut ValueWriter<'_>,
    before: Version,
    nodes: impl Iterator<Item = u32>,
) -> Result<()> {
    let kept = (value.tree_len() / ELEMENTS_PER_ENTRY).min(MAX_ENTRIES);
    let mut entry = before.stamp.to_le_bytes().to_vec();
    nodes.for_each(|node| entry.extend(node.to_le_bytes()));
    value.deque_push(End::Back, &entry).await?;
    while value.deque_len() > kept {
        value.deque_pop(End::Front).await?;
    }
    Ok(())
}

#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) before: Version,
    pub(crate) nodes: Vec<u32>,
}

/// The writes that have led to the current version from the last one that `is_known`, oldest first.
/// They are empty if there is no such version.
pub(crate) async fn writes_since(
    value: &mut ValueReader<'_>,
    current: Version,
    is_known: &(dyn Fn(Version) -> bool + Sync),
) -> Result<Vec<Write>> {
    let mut writes = Vec::new();
    let mut outcome = Ok(false);
    let mut visit = |entry: &[u8]| {
        let mut fields = Fields(entry);
        let number = current.number.checked_sub(writes.len() as u64 + 1);
        let (Some(number), Some(stamp)) = (number, fields.u64()) else {
            outcome = Err(damaged());
            return ControlFlow::Break(());
        };
        let before = Version { number, stamp };
        writes.push(Write { before, nodes: nodes_in(fields.0).collect() });
        if !is_known(before) {
            return ControlFlow::Continue(());
        }
        outcome = Ok(true);
        ControlFlow::Break(())
    };
    value.deque_visit(0..value.deque_len(), End::Back, &mut visit).await?;
    writes.reverse();
    Ok(if outcome? { writes } else { Vec::new() })
}
