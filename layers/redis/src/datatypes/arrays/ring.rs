//! An array as a ring buffer. Its newest element lies before the cursor, and the older ones precede
//! that, going on from index 0 to the last element.

use std::ops::{ControlFlow, Range};

use ferrokit_protocol::refusal::Result;

use super::{Indexes, elements};
use crate::collection::sections::TREE;
use crate::collection::{ADDED_AT_ONCE, Collection};
use crate::layout::element::Element;

/// A resize copies no further value while it holds so many bytes of them.
const COPIED_BYTES_MAX: usize = 64 << 10;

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
    let older = match newer.len() as u64 == behind_newest {
        true => run_before(array, len, kept_max - behind_newest).await?,
        false => 0..0,
    };
    Box::pin(keep_only(array, [older, newer])).await?;
    Ok(elements::count(array) as u64)
}

/// Returns the ranks of up to `count_max` elements without a gap that lie right before an index.
async fn run_before(array: &mut Collection<'_>, end: u64, count_max: u64) -> Result<Range<usize>> {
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
    Ok(end_rank - known as usize..end_rank)
}

/// Rewrites an array with the elements that have these ranks. Their indexes then count from 0.
async fn keep_only(array: &mut Collection<'_>, parts: [Range<usize>; 2]) -> Result<()> {
    let mut former = array.begin_rewrite();
    for mut ranks in parts {
        while !ranks.is_empty() {
            let mut bytes = Vec::new();
            let mut places = Vec::new();
            let mut copy = |element: Element<'_>| {
                places.push(bytes.len()..bytes.len() + element.value.len());
                bytes.extend_from_slice(element.value);
                match places.len() < ADDED_AT_ONCE && bytes.len() < COPIED_BYTES_MAX {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            };
            array.visit_former(&mut former, TREE, ranks.clone(), &mut copy).await?;
            if places.is_empty() {
                return Err(array.damaged());
            }
            ranks.start += places.len();
            let values = places.into_iter().map(|place| &bytes[place]);
            let moved: Vec<_> = (elements::count(array) as u64..).zip(values).collect();
            elements::append(array, &moved).await?;
            array.write_ahead().await?;
            array.store().pause().await;
        }
    }
    Ok(())
}
