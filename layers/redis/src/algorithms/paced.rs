//! A sort that gives way, and the way to run such an algorithm without pauses.

use std::cmp::Ordering;
use std::mem::take;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use ferrokit_primitives::pace::{Pacer, give_way};
use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;

/// So many items are sorted without a pause.
const RUN_LEN: usize = 1024;
const MERGED_PER_TURN: usize = 4096;

/// Like [`slice::sort_by`], but it gives way. If its future is dropped, the items are lost.
///
/// # Errors
/// The server has no memory for a second list.
pub async fn sort_by<T>(items: &mut Vec<T>, compare: impl Fn(&T, &T) -> Ordering) -> Result<()> {
    if items.len() <= RUN_LEN {
        items.sort_by(&compare);
        return Ok(());
    }
    let _second_list = Holding::of(size_of_val(items.as_slice()))?;
    let mut runs = Vec::new();
    let mut unsorted = take(items).into_iter();
    while !unsorted.as_slice().is_empty() {
        let mut run = Vec::from_iter(unsorted.by_ref().take(RUN_LEN));
        run.sort_by(&compare);
        runs.push(run);
        give_way().await;
    }
    drop(unsorted);
    while runs.len() > 1 {
        let mut unmerged = take(&mut runs).into_iter();
        while let Some(left) = unmerged.next() {
            runs.push(merge(left, unmerged.next().unwrap_or_default(), &compare).await);
        }
    }
    *items = runs.pop().unwrap_or_default();
    Ok(())
}

/// Of equal items, those of `left` come first.
async fn merge<T>(left: Vec<T>, right: Vec<T>, compare: &impl Fn(&T, &T) -> Ordering) -> Vec<T> {
    let mut merged = Vec::with_capacity(left.len() + right.len());
    let mut left = left.into_iter();
    let mut right = right.into_iter();
    let mut pacer = Pacer::<MERGED_PER_TURN>::default();
    while let (Some(a), Some(b)) = (left.as_slice().first(), right.as_slice().first()) {
        let next = if compare(a, b).is_le() { left.next() } else { right.next() };
        merged.extend(next);
        pacer.spend(1).await;
    }
    merged.extend(left.chain(right));
    give_way().await;
    merged
}

/// Runs an algorithm that awaits nothing but its pauses, and leaves those out.
pub(crate) fn at_once<T>(algorithm: impl Future<Output = T>) -> T {
    let mut algorithm = pin!(algorithm);
    loop {
        if let Poll::Ready(output) =
            algorithm.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return output;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_any_number_of_runs_are_sorted_like_the_standard_stable_sort() {
        for len in [0, RUN_LEN, RUN_LEN + 1, 3 * RUN_LEN, 5 * RUN_LEN + 7] {
            let mut items = Vec::from_iter((0..len).map(|place| (place * 7919 % 100, place)));
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| *key);
            at_once(sort_by(&mut items, |a, b| a.0.cmp(&b.0))).unwrap();
            assert_eq!(items, expected);
        }
    }
}
