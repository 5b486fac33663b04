//! [`Cursor`]: walks through the samples of a series, one chunk at a time.

use std::ops::{Range, RangeInclusive};

use ferrokit_module::store::Store;
use ferrokit_module::types::ValueReader;
use ferrokit_module::{End, Result, pace};

use super::state::State;
use super::tree::{ranks_of, visit_chunks};
use crate::aggregate::{Bucket, Summary};
use crate::chunk::Chunk;
use crate::sample::Sample;

/// Decoding so many samples counts as one unit of [work](pace).
const SAMPLES_PER_WORK: usize = 32;

/// A series that is open for reading.
pub(crate) struct Series<'a, 'c> {
    pub(crate) store: &'a Store,
    pub(crate) value: &'a mut ValueReader<'c>,
    pub(crate) state: &'a State,
    /// A sample behind the newest one, which is not stored.
    pub(crate) preview: Option<Sample>,
}

/// Conditions on samples.
#[derive(Clone, Copy, Default)]
pub(crate) struct Selection<'a> {
    /// Ascending.
    pub(crate) timestamps: Option<&'a [u64]>,
    pub(crate) values: Option<&'a RangeInclusive<f64>>,
}

/// A position among the samples of a window that have not expired.
#[derive(Clone)]
pub(crate) struct Cursor<'a> {
    window: RangeInclusive<u64>,
    selection: Selection<'a>,
    from: End,
    /// The sealed chunks that are left. `None` until the tree is needed.
    ranks: Option<Range<usize>>,
    has_read_state: bool,
    /// The rest of a chunk. The next sample is the last.
    samples: Vec<Sample>,
}

impl Selection<'_> {
    pub(crate) fn is_all(&self) -> bool {
        self.timestamps.is_none() && self.values.is_none()
    }

    fn admits(&self, sample: &Sample) -> bool {
        self.timestamps.is_none_or(|all| all.binary_search(&sample.timestamp).is_ok())
            && self.values.is_none_or(|values| values.contains(&sample.value))
    }

    fn may_admit_some_of(&self, chunk: &Chunk<'_>) -> bool {
        self.timestamps.is_none_or(|all| {
            let first = all.partition_point(|it| *it < chunk.start);
            all.get(first).is_some_and(|it| *it <= chunk.end)
        })
    }
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(
        series: &Series<'_, '_>,
        window: RangeInclusive<u64>,
        selection: Selection<'a>,
        from: End,
    ) -> Self {
        let mut start = series.state.header.cutoff().max(*window.start());
        let mut end = *window.end();
        if let Some(timestamps) = selection.timestamps {
            start = start.max(timestamps.first().copied().unwrap_or(u64::MAX));
            end = end.min(timestamps.last().copied().unwrap_or(0));
        }
        let needs_tree = start <= end && !series.state.is_behind_tree(start);
        Self {
            window: start..=end,
            selection,
            from,
            ranks: (!needs_tree).then_some(0..0),
            has_read_state: false,
            samples: Vec::new(),
        }
    }

    /// The next sample, which stays the next.
    pub(crate) async fn peek(&mut self, series: &mut Series<'_, '_>) -> Result<Option<Sample>> {
        while self.samples.is_empty() && self.read_more(series).await? {}
        Ok(self.samples.last().copied())
    }

    /// Takes the next sample, if its chunk has been read and it meets a condition.
    #[inline]
    pub(crate) fn take_if(&mut self, condition: impl FnOnce(&Sample) -> bool) -> Option<Sample> {
        self.samples.pop_if(|sample| condition(sample))
    }

    /// Takes the next samples, as far as they lie in a bucket.
    pub(crate) async fn summarize(
        &mut self,
        series: &mut Series<'_, '_>,
        bucket: Bucket,
    ) -> Result<Summary> {
        let mut summary = Summary::default();
        while self.peek(series).await?.is_some_and(|next| bucket.contains(next.timestamp)) {
            while let Some(sample) = self.take_if(|it| bucket.contains(it.timestamp)) {
                summary.add(sample);
            }
        }
        Ok(summary)
    }

    /// The next sample that is not NaN.
    pub(crate) async fn find_number(
        mut self,
        series: &mut Series<'_, '_>,
    ) -> Result<Option<Sample>> {
        loop {
            match self.peek(series).await? {
                Some(sample) if !sample.is_number() => self.samples.retain(Sample::is_number),
                found => return Ok(found),
            }
        }
    }

    /// Returns `false` at the end.
    async fn read_more(&mut self, series: &mut Series<'_, '_>) -> Result<bool> {
        let has_read = match self.from {
            End::Front => self.read_chunk(series).await? || self.read_state(series)?,
            End::Back => self.read_state(series)? || self.read_chunk(series).await?,
        };
        pace::note_work(self.samples.len() / SAMPLES_PER_WORK);
        self.samples.retain(|it| self.window.contains(&it.timestamp) && self.selection.admits(it));
        if self.from == End::Front {
            self.samples.reverse();
        }
        series.store.pause().await;
        Ok(has_read)
    }

    fn read_state(&mut self, series: &Series<'_, '_>) -> Result<bool> {
        if std::mem::replace(&mut self.has_read_state, true) {
            return Ok(false);
        }
        self.decode(series.state.open.as_chunk(), series.state)?;
        self.samples.extend(series.state.header.newest);
        self.samples.extend(series.preview);
        Ok(true)
    }

    async fn read_chunk(&mut self, series: &mut Series<'_, '_>) -> Result<bool> {
        let ranks = match &mut self.ranks {
            Some(ranks) => ranks,
            unknown => unknown.insert(ranks_of(series.value, &self.window).await?),
        };
        let rank = if self.from == End::Front { ranks.next() } else { ranks.next_back() };
        let Some(rank) = rank else { return Ok(false) };
        let state = series.state;
        visit_chunks(series.value, rank..rank + 1, &mut |chunk| self.decode(chunk, state)).await?;
        Ok(true)
    }

    fn decode(&mut self, chunk: Chunk<'_>, state: &State) -> Result<()> {
        let overlaps = chunk.start <= *self.window.end() && chunk.end >= *self.window.start();
        if overlaps && self.selection.may_admit_some_of(&chunk) {
            chunk.decode(state.header.settings.encoding, &mut self.samples)?;
        }
        Ok(())
    }
}

impl Series<'_, '_> {
    /// The last number before a time.
    pub(crate) async fn number_before(&mut self, timestamp: u64) -> Result<Option<Sample>> {
        let Some(end) = timestamp.checked_sub(1) else { return Ok(None) };
        Cursor::new(self, 0..=end, Selection::default(), End::Back).find_number(self).await
    }

    /// The first number from a time on.
    pub(crate) async fn number_from(&mut self, timestamp: u64) -> Result<Option<Sample>> {
        let window = timestamp..=u64::MAX;
        Cursor::new(self, window, Selection::default(), End::Front).find_number(self).await
    }

    /// The sample at an end of a window.
    pub(crate) async fn outermost(
        &mut self,
        window: RangeInclusive<u64>,
        selection: Selection<'_>,
        end: End,
    ) -> Result<Option<Sample>> {
        Cursor::new(self, window, selection, end).peek(self).await
    }
}
