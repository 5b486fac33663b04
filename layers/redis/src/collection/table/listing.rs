//! Lists the elements of a [`Table`]: all, step by step, or at random.

use std::ops::ControlFlow;

use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;
use foldhash::HashSet;
use smallvec::SmallVec;

use super::Table;
use super::buckets::{bucket_of, mask_of};
use super::outside::resolve;
use crate::algorithms::sampling::{Draws, Sample};
use crate::collection::Collection;
use crate::drafts::Place;
use crate::layout::element::{Element, elements};
use crate::layout::pages::{PageKind, PageNumber};

/// A table that is not empty has an element in a random bucket about one time in five, or more.
const RANDOM_TRIES_MAX: usize = 1000;

type Visit<'a> = dyn FnMut(Element<'_>) + Send + 'a;
/// Receives random elements. It can end a request for more than it is able to hold.
type VisitRandom<'a> = dyn FnMut(Element<'_>) -> ControlFlow<()> + Send + 'a;

/// Whether a visitor needs the long values, which cost a read each. Skipped ones are empty.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LongValues {
    Read,
    Skipped,
}

impl Table {
    /// Visits each element once.
    pub(crate) async fn for_each(
        self,
        collection: &mut Collection<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<()> {
        self.scan(collection, 0, usize::MAX, visit).await.map(drop)
    }

    /// Visits whole buckets from a cursor on, until it has met `count` elements. Returns the next
    /// cursor; 0 is the start and the end.
    ///
    /// A cursor is a hash that counts up in its reversed bits. In that order each bucket covers one
    /// interval, whatever is split or merged. So a scan misses no element that stays.
    pub(crate) async fn scan(
        self,
        collection: &mut Collection<'_>,
        cursor: u64,
        count: usize,
        visit: &mut Visit<'_>,
    ) -> Result<u64> {
        self.scan_some_values(collection, cursor, count, &|_| true, visit).await
    }

    /// Like [`scan`](Self::scan), but a value may be empty unless its key `wants_value`.
    pub(crate) fn scan_some_values(
        self,
        collection: &mut Collection<'_>,
        cursor: u64,
        count: usize,
        wants_value: &(dyn Fn(&[u8]) -> bool + Sync),
        visit: &mut Visit<'_>,
    ) -> impl Future<Output = Result<u64>> {
        compiled_once(async move {
            let buckets = self.section(collection).shape;
            let mut cursor = cursor as u32;
            let mut visited = 0;
            for step in 0.. {
                let place = self.bucket(collection, cursor).await?;
                let mut start = 0;
                loop {
                    // Most elements lie in their bucket, and need no future.
                    let bytes = collection.draft.bytes(place);
                    let rest = elements(bytes).starting_at(start);
                    for (range, element) in rest.take_while(|(_, it)| !it.is_outside) {
                        visit(element);
                        start = range.end;
                        visited += 1;
                    }
                    if start >= bytes.len() {
                        break;
                    }
                    let (next, element) = resolve(collection, place, start, wants_value).await?;
                    visit(element);
                    start = next;
                    visited += 1;
                }
                cursor = (cursor | !mask_of(cursor, buckets))
                    .reverse_bits()
                    .wrapping_add(1)
                    .reverse_bits();
                if cursor == 0 || visited >= count {
                    break;
                }
                collection.pace(step).await;
            }
            Ok(cursor.into())
        })
    }

    /// Returns a random element of a table that has one.
    pub(crate) async fn random<'a>(
        self,
        collection: &'a mut Collection<'_>,
    ) -> Result<Element<'a>> {
        self.pick(collection, LongValues::Read).await
    }

    /// Like [`random`](Self::random), but it may skip a long value.
    pub(crate) async fn pick<'a>(
        self,
        collection: &'a mut Collection<'_>,
        values: LongValues,
    ) -> Result<Element<'a>> {
        let mut draws = Draws::new(collection.random());
        self.pick_by(collection, values, &mut draws).await
    }

    async fn pick_by<'a>(
        self,
        collection: &'a mut Collection<'_>,
        values: LongValues,
        draws: &mut Draws,
    ) -> Result<Element<'a>> {
        for _ in 0..RANDOM_TRIES_MAX {
            let random = draws.draw();
            // By a random hash, since a bucket that is not split yet has twice the elements.
            let place = self.bucket(collection, random as u32).await?;
            let bytes = collection.draft.bytes(place);
            if !bytes.is_empty() {
                let start = start_of_random(bytes, (random >> 32) as u32);
                let wants_value = |_: &[u8]| values == LongValues::Read;
                return Ok(resolve(collection, place, start, &wants_value).await?.1);
            }
        }
        Err(collection.damaged())
    }

    /// Visits up to `count` different random elements. If it is negative, visits exactly that many,
    /// which may repeat.
    pub(crate) async fn sample(
        self,
        collection: &mut Collection<'_>,
        count: i64,
        visit: &mut VisitRandom<'_>,
    ) -> Result<()> {
        self.sample_with(collection, count, LongValues::Read, visit).await
    }

    /// Like [`sample`](Self::sample), but it may skip the long values.
    pub(crate) async fn sample_with(
        self,
        collection: &mut Collection<'_>,
        count: i64,
        values: LongValues,
        visit: &mut VisitRandom<'_>,
    ) -> Result<()> {
        let mut wanted = count.unsigned_abs() as usize;
        let len = self.len(collection);
        let mut draws = Draws::new(collection.random());
        // Most random picks would be repeats.
        if len == 0 || count > 0 && wanted > len / 3 {
            let mut sample = Sample::new(draws, wanted, len);
            let mut flow = ControlFlow::Continue(());
            let mut select = |element: Element<'_>| {
                if flow.is_continue() && sample.takes_next() {
                    flow = visit(element);
                }
            };
            let wants_value = |_: &[u8]| values == LongValues::Read;
            let scan = self.scan_some_values(collection, 0, usize::MAX, &wants_value, &mut select);
            return scan.await.map(drop);
        }
        let mut seen = HashSet::default();
        let mut memory = Holding::default();
        while wanted > 0 {
            let element = self.pick_by(collection, values, &mut draws).await?;
            if count <= 1 || !seen.contains(element.key) && seen.insert(memory.copy(element.key)) {
                wanted = if visit(element).is_break() { 0 } else { wanted - 1 };
            }
            collection.pace(wanted).await;
        }
        Ok(())
    }

    async fn bucket(self, collection: &mut Collection<'_>, hash: u32) -> Result<Place> {
        collection.draft.trim();
        match self.section(collection).shape {
            0 => Ok(Place::Section(self.0)),
            buckets => {
                collection.load(PageNumber(PageKind::Bucket, bucket_of(hash, buckets))).await
            }
        }
    }
}

/// Returns where one of the elements of a page begins. All are equally likely.
fn start_of_random(bytes: &[u8], random: u32) -> usize {
    let mut starts = SmallVec::<[usize; 128]>::new();
    elements(bytes).for_each(|(range, _)| starts.push(range.start));
    let index = (u64::from(random) * starts.len() as u64) >> 32;
    starts.get(index as usize).copied().unwrap_or(0)
}
