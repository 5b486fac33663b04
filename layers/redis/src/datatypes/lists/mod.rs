//! Commands on lists: LPUSH, LPOP, LRANGE, LMOVE and others. A list is a `Deque`.

mod described;
pub(crate) mod in_head;
mod join;

use std::ops::{ControlFlow, Range};

use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;

use self::in_head::{pop_in_head, push_in_head};
pub use self::join::ListEdit;
use crate::collection::{Collection, Deque, End};
use crate::db::{Db, VisitBytes};
use crate::layout::changes::Item;
use crate::layout::element::Element;
use crate::layout::header::Encoding;
use crate::layout::value::Type;
use crate::listeners::events::{Event, EventClass};
use crate::store::Store;
use crate::store::settings::EncodingLimit;

/// The occurrences that LREM finds before it removes them.
const REMOVED_AT_ONCE: usize = 4096;

/// Which occurrences of an element LPOS returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListSearch {
    /// Where the search begins.
    pub from: End,
    /// Occurrences that are passed over.
    pub skipped: usize,
    /// The most occurrences to return.
    pub found_max: usize,
    /// The most elements to look at.
    pub compared_max: usize,
}

impl ListSearch {
    /// Finds the first `count` occurrences from an end.
    pub const fn first(count: usize, from: End) -> Self {
        Self { from, skipped: 0, found_max: count, compared_max: usize::MAX }
    }
}

/// Returns the ranks from `start` to `stop` in a sequence of `len`. Both are included, and negative
/// ones count from the end.
pub(crate) fn ranks_between(start: i64, stop: i64, len: usize) -> Range<usize> {
    let rank = |index: i64, after: i64| {
        let index = if index < 0 { index + len as i64 } else { index };
        index.saturating_add(after).clamp(0, len as i64) as usize
    };
    rank(start, 0)..rank(stop, 1).max(rank(start, 0))
}

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// LPUSH and RPUSH, or with `only_if_present` their forms with X: returns the new length.
    pub async fn list_push(
        &mut self,
        key: &[u8],
        end: End,
        elements: &[&[u8]],
        only_if_present: bool,
    ) -> Result<usize> {
        if let [element] = elements
            && !self.is_combining()
            && let Some(len) = push_in_head(self, key, end, element).await?
        {
            return Ok(len);
        }
        let mut list = self.write_collection(key, Type::List).await?;
        if elements.is_empty() || only_if_present && !list.exists() {
            return Ok(Deque::len(&list));
        }
        push_all(&mut list, end, elements).await?;
        let len = Deque::len(&list);
        commit(&mut list, if end == End::Front { "lpush" } else { "rpush" }).await?;
        Ok(len)
    }

    /// LPOP and RPOP: visits and removes up to `count` elements, and returns how many. `None` if
    /// the key is absent.
    pub async fn list_pop(
        &mut self,
        key: &[u8],
        end: End,
        count: usize,
        visit: &mut VisitBytes<'_>,
    ) -> Result<Option<usize>> {
        if count == 1
            && !self.is_combining()
            && let Some(element) = pop_in_head(self, key, end).await?
        {
            visit(&element);
            return Ok(Some(1));
        }
        let mut list = self.write_collection(key, Type::List).await?;
        if !list.exists() || count == 0 {
            return Ok(list.exists().then_some(0));
        }
        list.describe_by_reading(|list| described::pop(list, end, count)).await?;
        let popped = Deque::pop(&mut list, end, count, visit).await?;
        commit(&mut list, if end == End::Front { "lpop" } else { "rpop" }).await?;
        Ok(Some(popped))
    }

    /// LMPOP: pops from the first key that exists. Returns its index and the elements.
    pub async fn list_pop_first(
        &mut self,
        keys: &[&[u8]],
        end: End,
        count: usize,
    ) -> Result<Option<(usize, Vec<Vec<u8>>)>> {
        let mut scope = self.begin_if_several(keys).await;
        let mut popped = Vec::new();
        let mut memory = Holding::default();
        for (index, key) in keys.iter().enumerate() {
            let mut keep = |element: &[u8]| popped.push(memory.copy(element));
            if self.within(&mut scope).list_pop(key, end, count, &mut keep).await?.is_some() {
                self.commit(scope).await?;
                return Ok(Some((index, popped)));
            }
            self.store.pause().await;
        }
        Ok(None)
    }

    /// LMOVE: moves one element from an end of a list to an end of a list, and returns it.
    pub async fn list_move(
        &mut self,
        from: (&[u8], End),
        to: (&[u8], End),
    ) -> Result<Option<Vec<u8>>> {
        let mut scope = self.begin(self.key_set([from.0, to.0])).await;
        let mut db = self.within(&mut scope);
        let element = {
            let mut source = db.write_collection(from.0, Type::List).await?;
            let Some(rank) = from.1.ranks(1, Deque::len(&source)).next() else { return Ok(None) };
            Deque::at(&mut source, rank).await?.value.to_vec()
        };
        // The push comes first, so that a list that is rotated never becomes empty.
        db.list_push(to.0, to.1, &[&element], false).await?;
        let popped = db.list_pop(from.0, from.1, 1, &mut |_| {}).await;
        db.all_or_nothing(popped)?;
        // As in Redis, a move counts as one change.
        db.tally.changes = db.tally.changes.saturating_sub(1);
        self.commit(scope).await?;
        Ok(Some(element))
    }

    /// LLEN.
    pub async fn list_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(Deque::len_in(&self.read_header(key, Type::List).await?))
    }

    /// LRANGE and LINDEX: visits the elements from `start` to `stop`, and returns how many. Both
    /// are included, and negative ones count from the end.
    pub async fn list_range(
        &mut self,
        key: &[u8],
        start: i64,
        stop: i64,
        mut visit: impl FnMut(&[u8]) + Send,
    ) -> Result<usize> {
        let mut list = self.read_collection(key, Type::List).await?;
        let ranks = ranks_between(start, stop, Deque::len(&list));
        let mut visit = |element: Element<'_>| {
            visit(element.value);
            ControlFlow::Continue(())
        };
        Deque::visit(&mut list, ranks.clone(), End::Front, &mut visit).await?;
        Ok(ranks.len())
    }

    /// LSET. Fails if the key or the index does not exist.
    pub async fn list_set(&mut self, key: &[u8], index: i64, element: &[u8]) -> Result<()> {
        let mut list = self.write_collection(key, Type::List).await?;
        let ranks = ranks_between(index, index, Deque::len(&list));
        if ranks.is_empty() {
            return Err(if list.exists() {
                Refusal::text("ERR index out of range")
            } else {
                Refusal::NO_SUCH_KEY
            });
        }
        list.describe_by_reading(|list| described::set(list, ranks.start, element)).await?;
        // Redis makes room as if the old element stayed.
        choose_encoding(&mut list, Some(element));
        Deque::remove_range(&mut list, ranks.clone()).await?;
        Deque::insert(&mut list, ranks.start, element).await?;
        commit(&mut list, "lset").await
    }

    /// LINSERT: inserts at one side of the first `pivot`. Returns the new length, which is 0 if the
    /// key is absent. `None` if the list has no such element.
    pub async fn list_insert(
        &mut self,
        key: &[u8],
        side: End,
        pivot: &[u8],
        element: &[u8],
    ) -> Result<Option<usize>> {
        let mut list = self.write_collection(key, Type::List).await?;
        let Some(rank) = find(&mut list, pivot, ListSearch::first(1, End::Front)).await?.pop()
        else {
            return Ok((!list.exists()).then_some(0));
        };
        let rank = rank + usize::from(side == End::Back);
        Deque::insert(&mut list, rank, element).await?;
        described::insert(&mut list, (side, pivot), rank, element);
        let len = Deque::len(&list);
        commit(&mut list, "linsert").await?;
        Ok(Some(len))
    }

    /// LPOS: returns the indexes of an element, in the order of the search.
    pub async fn list_find(
        &mut self,
        key: &[u8],
        element: &[u8],
        search: ListSearch,
    ) -> Result<Vec<usize>> {
        find(&mut *self.read_collection(key, Type::List).await?, element, search).await
    }

    /// LREM: removes the occurrences that a search finds, and returns how many.
    pub async fn list_remove(
        &mut self,
        key: &[u8],
        element: &[u8],
        search: ListSearch,
    ) -> Result<usize> {
        let mut list = self.write_collection(key, Type::List).await?;
        let mut unsearched = search.from.ranks(search.compared_max, Deque::len(&list));
        let mut removed = 0;
        loop {
            let skipped = if removed == 0 { search.skipped } else { 0 };
            let found_max = (search.found_max - removed).min(REMOVED_AT_ONCE);
            let part = ListSearch { skipped, found_max, ..search };
            let mut ranks = find_within(&mut list, unsearched.clone(), element, part).await?;
            let Some(&last) = ranks.last() else { break };
            unsearched = match search.from {
                End::Front => last + 1 - ranks.len()..unsearched.end - ranks.len(),
                End::Back => unsearched.start..last,
            };
            ranks.sort_unstable();
            remove_ascending(&mut list, &ranks).await?;
            removed += ranks.len();
            if ranks.len() < found_max || removed == search.found_max {
                break;
            }
        }
        if removed > 0 {
            described::remove(&mut list, element, search, removed);
            commit(&mut list, "lrem").await?;
        }
        Ok(removed)
    }

    /// LTRIM: keeps what [`list_range`](Self::list_range) would visit.
    pub async fn list_trim(&mut self, key: &[u8], start: i64, stop: i64) -> Result<()> {
        let mut list = self.write_collection(key, Type::List).await?;
        let kept = ranks_between(start, stop, Deque::len(&list));
        list.describe_by_reading(|list| described::trim(list, kept.clone())).await?;
        Deque::remove_range(&mut list, kept.end..usize::MAX).await?;
        Deque::remove_range(&mut list, 0..kept.start).await?;
        commit(&mut list, "ltrim").await
    }
}

/// Pushes elements one after the other.
pub(crate) async fn push_all(
    list: &mut Collection<'_>,
    end: End,
    elements: &[&[u8]],
) -> Result<()> {
    let command = if end == End::Front { "lpush" } else { "rpush" };
    for (done, element) in elements.iter().enumerate() {
        Deque::push(list, end, Element::new(&[], element)).await?;
        list.describe(command, &[], &[Item::Pushed(element)]);
        list.pace(done).await;
    }
    choose_encoding(list, None);
    Ok(())
}

async fn commit(list: &mut Collection<'_>, event: &'static str) -> Result<()> {
    choose_encoding(list, None);
    list.notify(Event::new(EventClass::LIST, event));
    list.commit().await
}

fn choose_encoding(list: &mut Collection<'_>, coming: Option<&[u8]>) {
    let len = Deque::len(list) + usize::from(coming.is_some());
    let bytes = Deque::bytes(list) + coming.map_or(0, <[u8]>::len);
    list.set_encoding(list_encoding(list.store(), list.encoding(), len, bytes));
}

/// As in Redis, a list is a listpack up to the limit, and again when it has shrunk to half of it.
pub(crate) fn list_encoding(store: &Store, old: Encoding, len: usize, bytes: usize) -> Encoding {
    const LISTPACK_OVERHEAD_BYTES: usize = 7;
    let (elements_max, bytes_max) = match store.encoding_limit(EncodingLimit::ListSize) {
        limit @ 0.. => (limit.max(1) as usize, 8192),
        limit => (usize::MAX, 2048 << limit.unsigned_abs().min(5)),
    };
    let share = if old == Encoding::Large { 2 } else { 1 };
    let is_small =
        len <= elements_max / share && bytes + LISTPACK_OVERHEAD_BYTES <= bytes_max / share;
    if is_small { Encoding::Listpack } else { Encoding::Large }
}

async fn remove_ascending(list: &mut Collection<'_>, ranks: &[usize]) -> Result<()> {
    for (done, run) in ranks.chunk_by(|a, b| a + 1 == *b).rev().enumerate() {
        Deque::remove_range(list, run[0]..run[0] + run.len()).await?;
        described::remove_ranks(list, run);
        list.bound_memory().await?;
        list.pace(done).await;
    }
    Ok(())
}

async fn find(list: &mut Collection<'_>, wanted: &[u8], search: ListSearch) -> Result<Vec<usize>> {
    let ranks = search.from.ranks(search.compared_max, Deque::len(list));
    find_within(list, ranks, wanted, search).await
}

async fn find_within(
    list: &mut Collection<'_>,
    ranks: Range<usize>,
    wanted: &[u8],
    mut search: ListSearch,
) -> Result<Vec<usize>> {
    if search.found_max == 0 {
        return Ok(Vec::new());
    }
    let from = search.from;
    let mut left = ranks.clone();
    let mut found = Vec::new();
    let mut memory = Holding::default();
    let mut compare = |element: Element<'_>| {
        let rank = if from == End::Front { left.next() } else { left.next_back() };
        if element.value == wanted {
            found.extend(rank.filter(|_| search.skipped == 0));
            // Without memory, the command ends at its next pause.
            _ = memory.raise_to(found.capacity() * size_of::<usize>());
            search.skipped = search.skipped.saturating_sub(1);
        }
        if found.len() < search.found_max {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    };
    Deque::visit_starts(list, ranks, from, wanted.len(), &mut compare).await?;
    Ok(found)
}
