//! An array as a ring buffer. Its newest element lies before the cursor, and the older ones precede
//! that, going on from index 0 to the last element.

use ferrokit_protocol::refusal::Result;

use super::{Indexes, elements};
use crate::collection::Collection;

/// Returns the indexes of the `count` newest slots, the newest first. The ring may wrap once.
pub(super) async fn newest(array: &mut Collection<'_>, count: usize) -> Result<Vec<Indexes>> {
    let count = count.min(elements::count(array)) as u64;
    if count == 0 {
        return Ok(Vec::new());
    }
    let len = elements::len(array).await?;
    let behind_newest = match elements::cursor(array)? {
        0 => len,
        cursor => cursor,
    };
    let unwrapped = count.min(behind_newest);
    let mut parts = vec![Indexes { start: behind_newest - 1, end: behind_newest - unwrapped }];
    if count > unwrapped {
        parts.push(Indexes { start: len - 1, end: len.saturating_sub(count - unwrapped) });
    }
    Ok(parts)
}

/// Prepares an array for use as a ring of this size, and returns its cursor.
///
/// A ring that shrinks, or that grows after it has wrapped, keeps its newest elements up to the
/// first gap. They move to the front, the oldest first.
pub(super) async fn resize(array: &mut Collection<'_>, size: u64) -> Result<u64> {
    let len = elements::len(array).await?;
    let cursor = elements::cursor(array)?;
    let has_wrapped = (1..len).contains(&cursor);
    if size == len || size > len && !has_wrapped {
        return Ok(cursor);
    }
    let kept_max = size.min(len);
    let behind_newest = cursor.checked_sub(1).map_or(len, |newest| newest % len + 1);
    let newer = run_before(array, behind_newest, kept_max).await?;
    let older = match newer == behind_newest {
        true => run_before(array, len, kept_max - newer).await?,
        false => 0,
    };
    let newer_start = behind_newest - newer;
    let older_start = len - older;
    if newer_start > 0 {
        elements::remove_range(array, 0..=newer_start - 1).await?;
    }
    if behind_newest < older_start {
        elements::remove_range(array, behind_newest..=older_start - 1).await?;
    }
    // The older part waits behind the places that both parts will have.
    let kept = newer + older;
    shift(array, older_start, kept, older).await?;
    shift(array, newer_start, older, newer).await?;
    shift(array, kept, 0, older).await?;
    Ok(kept)
}

/// Counts the elements without a gap that lie right before an index, up to `count_max`.
async fn run_before(array: &mut Collection<'_>, end: u64, count_max: u64) -> Result<u64> {
    let end_rank = elements::ranks(array, end..=u64::MAX).await?.start;
    let mut known = 0;
    let mut possible = count_max.min(end_rank as u64);
    while known < possible {
        let tried = known + (possible - known).div_ceil(2);
        if elements::index_at(array, end_rank - tried as usize).await? == end - tried {
            known = tried;
        } else {
            possible = tried - 1;
        }
    }
    Ok(known)
}

/// Moves `count` adjacent elements to indexes that no other element has.
async fn shift(array: &mut Collection<'_>, from: u64, to: u64, count: u64) -> Result<()> {
    if from == to {
        return Ok(());
    }
    let mut value = Vec::new();
    for done in 0..count {
        let offset = if to < from { done } else { count - 1 - done };
        let Some(found) = elements::get(array, from + offset).await? else {
            return Err(array.damaged());
        };
        found.clone_into(&mut value);
        elements::remove(array, from + offset).await?;
        elements::put(array, to + offset, &value).await?;
        array.bound_memory().await?;
        array.pace(done as usize).await;
    }
    Ok(())
}
