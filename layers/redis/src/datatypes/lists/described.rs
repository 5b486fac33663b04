//! Describes the commands on a list. Its elements have no names, so each is repeated as it was given.

use std::ops::{ControlFlow, Range};

use ferrokit_protocol::refusal::Result;

use super::ListSearch;
use crate::collection::{Collection, Deque, End};
use crate::concurrency::Boxed;
use crate::layout::changes::{Item, STEP_ELEMENTS_MAX};
use crate::layout::element::Element;

/// Precedes LPOP or RPOP.
pub(super) fn pop<'a>(list: &'a mut Collection<'_>, end: End, count: usize) -> Boxed<'a, ()> {
    Box::pin(async move {
        let ranks = end.ranks(count, Deque::len(list));
        let command = if end == End::Front { "lpop" } else { "rpop" };
        let count = ranks.len().to_string();
        describe(list, command, &[Item::Argument(count.as_bytes())], [ranks, 0..0]).await
    })
}

/// Precedes LSET.
pub(super) fn set<'a>(
    list: &'a mut Collection<'_>,
    rank: usize,
    element: &'a [u8],
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let index = rank.to_string();
        describe(list, "lset", &[Item::Put(index.as_bytes(), element)], [rank..rank + 1, 0..0])
            .await
    })
}

/// Precedes LTRIM.
pub(super) fn trim<'a>(list: &'a mut Collection<'_>, kept: Range<usize>) -> Boxed<'a, ()> {
    Box::pin(async move {
        let len = Deque::len(list);
        if kept.len() == len {
            return Ok(());
        }
        let bounds = if kept.is_empty() { [1, 0] } else { [kept.start, kept.end - 1] };
        let bounds = bounds.map(|rank| rank.to_string());
        let arguments = bounds.each_ref().map(|rank| Item::Argument(rank.as_bytes()));
        describe(list, "ltrim", &arguments, [0..kept.start, kept.end..len]).await
    })
}

/// Follows LINSERT, which has given the element this rank.
pub(super) fn insert(
    list: &mut Collection<'_>,
    (side, pivot): (End, &[u8]),
    rank: usize,
    element: &[u8],
) {
    list.describe_with(|out| {
        let side: &[u8] = if side == End::Front { b"BEFORE" } else { b"AFTER" };
        let index = rank.to_string();
        let index = Item::Note(b"index", index.as_bytes());
        let items = [Item::Argument(side), Item::Argument(pivot), Item::Value(element), index];
        out.add_alone("linsert", &items);
    });
}

/// Follows LREM. No command repeats a search that skips occurrences, so that gives the whole list.
pub(super) fn remove(
    list: &mut Collection<'_>,
    element: &[u8],
    search: ListSearch,
    removed: usize,
) {
    if search.skipped > 0 {
        list.describe_whole();
    }
    list.describe_with(|out| {
        let sign = if search.from == End::Front { "" } else { "-" };
        let count = format!("{sign}{removed}");
        out.add_alone("lrem", &[Item::Argument(count.as_bytes()), Item::Argument(element)]);
    });
}

/// Tells the replicator which ascending ranks LREM has removed, from the last to the first.
pub(super) fn remove_ranks(list: &mut Collection<'_>, ranks: &[usize]) {
    list.describe_for_merge(|out| {
        for rank in ranks.iter().rev() {
            out.add("lrem", &[], &[Item::Hidden(b"index", rank.to_string().as_bytes())]);
        }
    });
}

/// Describes a command, with the elements of these ranks as the old ones if those are wanted.
async fn describe(
    list: &mut Collection<'_>,
    command: &str,
    items: &[Item<'_>],
    replaced: [Range<usize>; 2],
) -> Result<()> {
    let Old { elements, is_omitted } =
        list.read_old(|list| Box::pin(read_old(list, replaced))).await?;
    let omitted = is_omitted.then_some(Item::BEFORE_OMITTED);
    let old = elements.iter().map(|(index, element)| Item::Before(index.as_bytes(), element));
    let items: Vec<_> = items.iter().copied().chain(old).chain(omitted).collect();
    list.describe_command(command, &items);
    Ok(())
}

#[derive(Default)]
struct Old {
    /// Each with its index.
    elements: Vec<(String, Vec<u8>)>,
    is_omitted: bool,
}

async fn read_old(list: &mut Collection<'_>, replaced: [Range<usize>; 2]) -> Result<Old> {
    let is_omitted = replaced.iter().map(Range::len).sum::<usize>() > STEP_ELEMENTS_MAX;
    let mut elements = Vec::new();
    if is_omitted {
        return Ok(Old { elements, is_omitted });
    }
    for mut ranks in replaced {
        let visited = ranks.clone();
        let mut keep = |element: Element<'_>| {
            elements.extend(ranks.next().map(|rank| (rank.to_string(), element.value.to_vec())));
            ControlFlow::Continue(())
        };
        Deque::visit(list, visited, End::Front, &mut keep).await?;
    }
    Ok(Old { elements, is_omitted })
}
