//! The elements and the cursor of an open array.

use std::ops::{ControlFlow, Range, RangeInclusive};

use ferrokit_protocol::refusal::Result;

use super::{Indexes, VisitElements, VisitSlots};
use crate::collection::sections::{STATE, TREE};
use crate::collection::{Collection, End};
use crate::concurrency::Boxed;
use crate::layout::changes::Item;
use crate::layout::element::Element;

const INDEX_BYTES: usize = 8;

pub(crate) fn count(array: &Collection<'_>) -> usize {
    TREE.len(array)
}

pub(crate) fn cursor(array: &Collection<'_>) -> Result<u64> {
    match array.note(STATE) {
        [] => Ok(0),
        note => note.try_into().map(u64::from_le_bytes).map_err(|_| array.damaged()),
    }
}

pub(crate) fn set_cursor(array: &mut Collection<'_>, cursor: u64) {
    array.describe_with(|out| {
        out.add_alone("arseek", &[Item::Argument(cursor.to_string().as_bytes())])
    });
    let bytes = cursor.to_le_bytes();
    array.set_note(STATE, if cursor == 0 { &[] } else { &bytes });
}

/// Returns the highest index of an element, plus 1.
pub(super) async fn len(array: &mut Collection<'_>) -> Result<u64> {
    match count(array).checked_sub(1) {
        Some(last) => Ok(index_at(array, last).await?.saturating_add(1)),
        None => Ok(0),
    }
}

/// Returns the index of the element with a rank, without reading a long value.
pub(super) async fn index_at(array: &mut Collection<'_>, rank: usize) -> Result<u64> {
    let mut index = None;
    let mut keep = |element: Element<'_>| {
        index = index_of(element);
        ControlFlow::Continue(())
    };
    TREE.visit_starts(array, rank..rank + 1, End::Front, INDEX_BYTES, &mut keep).await?;
    index.ok_or_else(|| array.damaged())
}

/// Returns the ranks of the elements with these indexes.
pub(super) async fn ranks(
    array: &mut Collection<'_>,
    indexes: RangeInclusive<u64>,
) -> Result<Range<usize>> {
    let (start, _) = TREE.rank(array, &indexes.start().to_be_bytes()).await?;
    let (below_end, has_end) = TREE.rank(array, &indexes.end().to_be_bytes()).await?;
    Ok(start..below_end + usize::from(has_end))
}

pub(super) async fn get<'a>(array: &'a mut Collection<'_>, index: u64) -> Result<Option<&'a [u8]>> {
    TREE.get(array, &index.to_be_bytes()).await
}

/// Returns whether the index had no element.
pub(super) async fn put(array: &mut Collection<'_>, index: u64, value: &[u8]) -> Result<bool> {
    array.describe_by_reading(|array| describe(array, index, Some(value))).await?;
    TREE.put(array, &index.to_be_bytes(), value).await
}

/// Returns whether the index had an element.
pub(super) async fn remove(array: &mut Collection<'_>, index: u64) -> Result<bool> {
    array.describe_by_reading(|array| describe(array, index, None)).await?;
    TREE.remove(array, &index.to_be_bytes()).await
}

async fn copy(array: &mut Collection<'_>, index: u64) -> Result<Option<Vec<u8>>> {
    Ok(get(array, index).await?.map(<[u8]>::to_vec))
}

/// Describes that an index gets a value, or loses its element.
#[cold]
fn describe<'a>(
    array: &'a mut Collection<'_>,
    index: u64,
    value: Option<&'a [u8]>,
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let old = match value {
            Some(_) => array.read_old(|array| Box::pin(copy(array, index))).await?,
            None => copy(array, index).await?,
        };
        let index = index.to_string();
        let named_old = (index.as_bytes(), old.as_deref());
        match value {
            Some(value) => {
                array.describe_element("armset", Item::Put(index.as_bytes(), value), named_old)
            }
            None if old.is_some() => {
                array.describe_element("ardel", Item::Removed(index.as_bytes()), named_old)
            }
            None => {}
        }
        Ok(())
    })
}

/// Returns how many elements the indexes had.
pub(super) async fn remove_range(
    array: &mut Collection<'_>,
    indexes: RangeInclusive<u64>,
) -> Result<usize> {
    let ranks = ranks(array, indexes.clone()).await?;
    let removed = ranks.len();
    if removed > 0 {
        array.describe_with(|out| {
            let bounds = [indexes.start(), indexes.end()].map(u64::to_string);
            out.add_alone("ardelrange", &bounds.each_ref().map(|it| Item::Argument(it.as_bytes())));
        });
    }
    array.describe_nothing();
    TREE.remove_range(array, ranks).await?;
    Ok(removed)
}

/// Adds elements whose indexes ascend, and are above all others.
pub(crate) async fn append(array: &mut Collection<'_>, elements: &[(u64, &[u8])]) -> Result<()> {
    let pairs: Vec<_> = elements.iter().map(|&(index, it)| (index.to_be_bytes(), it)).collect();
    TREE.append_all(array, pairs.into_iter()).await
}

pub(crate) async fn visit(
    array: &mut Collection<'_>,
    indexes: Indexes,
    visit: &mut VisitElements<'_>,
) -> Result<()> {
    let ranks = ranks(array, indexes.ascending()).await?;
    let mut is_sound = true;
    let mut pass = |element: Element<'_>| {
        let index = index_of(element).filter(|index| indexes.ascending().contains(index));
        is_sound = index.is_some();
        index.map_or(ControlFlow::Break(()), |index| visit(index, element.value))
    };
    TREE.visit(array, ranks, indexes.first_end(), &mut pass).await?;
    if is_sound { Ok(()) } else { Err(array.damaged()) }
}

/// Visits each of the indexes, also those without an element.
pub(super) async fn visit_slots(
    array: &mut Collection<'_>,
    indexes: Indexes,
    visit_slot: &mut VisitSlots<'_>,
) -> Result<()> {
    let mut visited = 0;
    let mut fill_gap = |index: u64, value: &[u8]| {
        let distance = index.abs_diff(indexes.start);
        (visited..distance).for_each(|_| visit_slot(None));
        visit_slot(Some(value));
        visited = distance + 1;
        ControlFlow::Continue(())
    };
    visit(array, indexes, &mut fill_gap).await?;
    (visited..=indexes.end.abs_diff(indexes.start)).for_each(|_| visit_slot(None));
    Ok(())
}

fn index_of(element: Element<'_>) -> Option<u64> {
    element.key.try_into().ok().map(u64::from_be_bytes)
}
