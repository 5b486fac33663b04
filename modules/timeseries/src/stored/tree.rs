//! Reads the sealed chunks of a series, which lie in its tree under their first timestamps.

use std::ops::{ControlFlow, Range, RangeInclusive};

use ferrokit_module::types::ValueReader;
use ferrokit_module::{End, Result};

use crate::chunk::Chunk;
use crate::errors::DAMAGED;

/// The ranks of the chunks that may have samples of a window: those that start in it, and the one
/// before.
pub(crate) async fn ranks_of(
    value: &mut ValueReader<'_>,
    window: &RangeInclusive<u64>,
) -> Result<Range<usize>> {
    let first = match *window.start() {
        0 => 0,
        start => starts_up_to(value, start).await?.saturating_sub(1),
    };
    Ok(first..starts_up_to(value, *window.end()).await?)
}

/// The number of chunks that start at a time or before it.
pub(crate) async fn starts_up_to(value: &mut ValueReader<'_>, timestamp: u64) -> Result<usize> {
    value.tree_rank(&timestamp.saturating_add(1).to_be_bytes()).await
}

/// Visits the chunks with these ranks in ascending order, until the visitor fails.
pub(crate) async fn visit_chunks(
    value: &mut ValueReader<'_>,
    ranks: Range<usize>,
    visit: &mut (dyn FnMut(Chunk<'_>) -> Result<()> + Send),
) -> Result<()> {
    let mut outcome = Ok(());
    let mut visit_entry = |key: &[u8], bytes: &[u8]| {
        outcome = Chunk::parse(key, bytes).ok_or(DAMAGED).and_then(&mut *visit);
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    value.tree_visit(ranks, End::Front, &mut visit_entry).await?;
    outcome
}
