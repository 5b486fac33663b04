//! [`Writer`]: changes the samples of one series. It knows nothing of rules.

use std::ops::RangeInclusive;

use ferrokit_module::Result;
use ferrokit_module::changes::Steps;
use ferrokit_module::store::Store;
use ferrokit_module::types::ValueWriter;

use super::cursor::Series;
use super::state::State;
use super::tree::{ranks_of, starts_up_to, visit_chunks};
use super::{LABELS, steps};
use crate::chunk::{Chunk, encode_evenly};
use crate::errors::DAMAGED;
use crate::labels::Labels;
use crate::options::{DuplicatePolicy, Options, Settings};
use crate::sample::Sample;

/// A series whose key is locked.
pub(crate) struct Writer<'c> {
    pub(crate) value: ValueWriter<'c>,
    pub(crate) state: State,
}

/// What a late sample has done.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Upsert {
    Inserted,
    Replaced { old: f64, new: f64 },
    Unchanged,
}

/// What happens to a chunk of which only some samples are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edges {
    Kept,
    Rewritten,
}

impl<'c> Writer<'c> {
    /// Fails if the key is absent.
    pub(crate) fn open(value: ValueWriter<'c>) -> Result<Self> {
        Ok(Self { state: State::of(&value)?, value })
    }

    /// Makes a series of an empty value.
    pub(crate) async fn create(
        value: ValueWriter<'c>,
        defaults: Settings,
        options: &Options,
    ) -> Result<Self> {
        let settings = options.applied_to(defaults)?;
        let labels = options.labels.as_ref();
        let mut writer = Self { value, state: State::new(settings) };
        writer.set_labels(labels).await?;
        writer.describe(|out| steps::configure(out, "ts.create", settings, labels));
        Ok(writer)
    }

    /// Describes a change for feeds. The commit passes it on even if no byte differs.
    #[inline]
    pub(crate) fn describe(&mut self, add: impl FnOnce(&mut Steps)) {
        if self.value.is_described() {
            self.value.describe(add);
            self.value.mark_modified();
        }
    }

    pub(crate) async fn commit(mut self, event: &'static str) -> Result<()> {
        self.value.set_state(&self.state.encode());
        self.value.commit(event).await
    }

    pub(crate) fn series<'a>(&'a mut self, store: &'a Store) -> Series<'a, 'c> {
        Series { store, value: &mut self.value, state: &self.state, preview: None }
    }

    /// `None` keeps the labels.
    pub(crate) async fn set_labels(&mut self, labels: Option<&Labels>) -> Result<()> {
        match labels.map(Labels::stored) {
            None => Ok(()),
            Some([]) => self.value.table_remove(LABELS).await.map(drop),
            Some(stored) => self.value.table_put(LABELS, stored).await.map(drop),
        }
    }

    /// Adds a sample that is later than all others.
    pub(crate) async fn append(&mut self, sample: Sample) -> Result<()> {
        self.state.append(&mut self.value, sample).await?;
        if self.state.header.has_expired_chunk() {
            self.remove_sealed(&(0..=self.state.header.cutoff() - 1), Edges::Kept).await?;
        }
        Ok(())
    }

    /// Adds a sample that is earlier than the newest one.
    pub(crate) async fn upsert(
        &mut self,
        sample: Sample,
        policy: DuplicatePolicy,
    ) -> Result<Upsert> {
        let is_open = self.state.is_behind_tree(sample.timestamp);
        let mut samples = match is_open {
            true => self.state.open_samples()?,
            false => {
                let rank = starts_up_to(&mut self.value, sample.timestamp).await?;
                self.sealed_samples(rank.saturating_sub(1)).await?
            }
        };
        let old_start = samples.first().map(|first| first.timestamp);
        let old_count = samples.len();
        let upsert = merge(&mut samples, sample, policy)?;
        match old_start.filter(|_| !is_open) {
            _ if upsert == Upsert::Unchanged => {}
            Some(start) => self.replace_sealed(start, old_count, &samples).await?,
            None => self.replace_open(&samples).await?,
        }
        Ok(upsert)
    }

    /// Removes the samples of a window, and returns their number.
    pub(crate) async fn remove(&mut self, window: &RangeInclusive<u64>) -> Result<u64> {
        let mut removed = 0;
        if !self.state.is_behind_tree(*window.start()) {
            removed += self.remove_sealed(window, Edges::Rewritten).await?;
        }
        let mut samples = self.state.open_samples()?;
        samples.extend(self.state.header.newest);
        let count = samples.len();
        samples.retain(|sample| !window.contains(&sample.timestamp));
        if samples.len() == count {
            return Ok(removed);
        }
        removed += (count - samples.len()) as u64;
        if samples.is_empty() && self.value.tree_len() > 0 {
            samples = self.sealed_samples(self.value.tree_len() - 1).await?;
            let start = samples.first().ok_or(DAMAGED)?.timestamp;
            self.replace_sealed(start, samples.len(), &[]).await?;
        }
        self.state.header.newest = samples.pop();
        self.replace_open(&samples).await?;
        Ok(removed)
    }

    /// Removes all expired samples. Otherwise they would return if the cutoff moved back.
    pub(crate) async fn purge(&mut self) -> Result<()> {
        match self.state.header.cutoff() {
            0 => Ok(()),
            cutoff => self.remove(&(0..=cutoff - 1)).await.map(drop),
        }
    }

    async fn replace_open(&mut self, samples: &[Sample]) -> Result<()> {
        self.state.open.clear();
        for sample in samples {
            if !self.state.open.push(*sample, &self.state.header.settings) {
                self.state.push(&mut self.value, *sample).await?;
            }
        }
        Ok(())
    }

    async fn sealed_samples(&mut self, rank: usize) -> Result<Vec<Sample>> {
        let encoding = self.state.header.settings.encoding;
        let mut samples = Vec::new();
        let mut decode = |chunk: Chunk<'_>| chunk.decode(encoding, &mut samples).map(drop);
        visit_chunks(&mut self.value, rank..rank + 1, &mut decode).await?;
        Ok(samples)
    }

    /// Replaces the chunk that starts at `start` and has `count` samples.
    async fn replace_sealed(&mut self, start: u64, count: usize, samples: &[Sample]) -> Result<()> {
        if samples.first().is_none_or(|first| first.timestamp != start) {
            self.value.tree_remove(&start.to_be_bytes()).await?;
        }
        for chunk in encode_evenly(samples, &self.state.header.settings) {
            let chunk = chunk.as_chunk();
            self.value.tree_put(&chunk.start.to_be_bytes(), &chunk.value()).await?;
        }
        let header = &mut self.state.header;
        header.sealed_samples += samples.len() as u64;
        header.sealed_samples = header.sealed_samples.saturating_sub(count as u64);
        if start <= header.oldest_end {
            self.find_oldest_end().await?;
        }
        Ok(())
    }

    /// Returns the number of removed samples.
    async fn remove_sealed(&mut self, window: &RangeInclusive<u64>, edges: Edges) -> Result<u64> {
        let encoding = self.state.header.settings.encoding;
        let ranks = ranks_of(&mut self.value, window).await?;
        let mut whole = ranks.start..ranks.start;
        let mut removed = 0;
        let mut partial = Vec::new();
        let mut sort = |chunk: Chunk<'_>| {
            if chunk.start < *window.start() {
                whole = whole.start + 1..whole.end + 1;
            } else if chunk.end <= *window.end() {
                whole.end += 1;
                removed += u64::from(chunk.count);
                return Ok(());
            }
            if edges == Edges::Rewritten && chunk.end >= *window.start() {
                let mut samples = Vec::new();
                chunk.decode(encoding, &mut samples)?;
                partial.push((chunk.start, samples));
            }
            Ok(())
        };
        visit_chunks(&mut self.value, ranks, &mut sort).await?;
        if !whole.is_empty() {
            self.value.tree_remove_range(whole).await?;
            let header = &mut self.state.header;
            header.sealed_samples = header.sealed_samples.saturating_sub(removed);
            self.find_oldest_end().await?;
        }
        for (start, mut samples) in partial {
            let count = samples.len();
            samples.retain(|sample| !window.contains(&sample.timestamp));
            if samples.len() < count {
                removed += (count - samples.len()) as u64;
                self.replace_sealed(start, count, &samples).await?;
            }
        }
        Ok(removed)
    }

    async fn find_oldest_end(&mut self) -> Result<()> {
        let oldest_end = &mut self.state.header.oldest_end;
        *oldest_end = u64::MAX;
        let mut note = |chunk: Chunk<'_>| {
            *oldest_end = chunk.end;
            Ok(())
        };
        visit_chunks(&mut self.value, 0..1, &mut note).await
    }
}

fn merge(samples: &mut Vec<Sample>, sample: Sample, policy: DuplicatePolicy) -> Result<Upsert> {
    match samples.binary_search_by_key(&sample.timestamp, |it| it.timestamp) {
        Ok(index) => {
            let value = policy.resolve(samples[index].value, sample.value)?;
            let old = std::mem::replace(&mut samples[index].value, value);
            Ok(if old.to_bits() == value.to_bits() {
                Upsert::Unchanged
            } else {
                Upsert::Replaced { old, new: value }
            })
        }
        Err(index) => {
            samples.insert(index, sample);
            Ok(Upsert::Inserted)
        }
    }
}
