//! Performs a [`Step`] on a series and its rules, and finds what the destinations must get.

use std::ops::RangeInclusive;

use ferrokit_module::store::Store;
use ferrokit_module::{End, Result, require};
use ferrokit_primitives::sort;

use super::change::{Step, is_repetition};
use crate::aggregate::{Aggregator, Bucket, Neighbours, Summary};
use crate::errors::BUCKET_EXPIRED;
use crate::options::{DuplicatePolicy, Ignore};
use crate::sample::Sample;
use crate::stored::{Cursor, Rule, Selection, Series, Upsert, Writer, steps};

/// A change of a destination.
pub(super) enum Downsampled {
    Put(Sample),
    Remove(RangeInclusive<u64>),
}

/// A step that is being performed.
pub(super) struct Performance<'a, 'c> {
    pub(super) store: &'a Store,
    pub(super) writer: &'a mut Writer<'c>,
    /// The changes of destinations, each with the index of its rule. Those of a rule are adjacent.
    pub(super) downsampled: Vec<(usize, Downsampled)>,
    /// Whether a rule writes. Feeds then also get a sample that the series has already, because the
    /// rule of a copy may have missed the start of the bucket.
    pub(super) is_by_rule: bool,
}

impl Performance<'_, '_> {
    /// Returns the result of the change.
    pub(super) async fn perform(&mut self, step: Step) -> Result<u64> {
        // The removal of expired samples needs no step.
        self.writer.value.describe_nothing();
        match step {
            Step::Ignore(timestamp) => {
                if let Some(newest) = self.writer.state.header.newest.filter(|_| self.is_by_rule) {
                    self.describe(newest, Some(newest.value));
                }
                Ok(timestamp)
            }
            Step::Append(sample) => self.append(sample).await.map(|()| sample.timestamp),
            Step::ReplaceNewest(sample) => self.replace(sample).await.map(|()| sample.timestamp),
            Step::Upsert(sample, policy) => {
                self.upsert(sample, policy).await.map(|()| sample.timestamp)
            }
            Step::Delete { from, to } => self.delete(from, to).await,
        }
    }

    /// Describes a sample, before it becomes the newest one.
    #[inline]
    fn describe(&mut self, sample: Sample, old: Option<f64>) {
        let header = self.writer.state.header;
        let old = old.filter(|_| self.writer.value.wants_old_values());
        self.writer.describe(|out| {
            let ignore = header.settings.ignore;
            // Another policy of the request has let it pass.
            let would_be_ignored = ignore != Ignore::default()
                && header.newest.is_some_and(|newest| is_repetition(&header, newest, sample));
            if would_be_ignored {
                steps::set_ignore(out, Ignore::default());
            }
            steps::put(out, sample, old);
            if would_be_ignored {
                steps::set_ignore(out, ignore);
            }
        });
    }

    fn rules(&mut self) -> &mut Vec<Rule> {
        &mut self.writer.state.links.rules
    }

    async fn append(&mut self, sample: Sample) -> Result<()> {
        self.describe(sample, None);
        if let Some(newest) = self.writer.state.header.newest {
            for (index, rule) in self.writer.state.links.rules.iter_mut().enumerate() {
                let closed = rule.advance(newest, sample);
                self.downsampled.extend(closed.map(|it| (index, Downsampled::Put(it))));
            }
        }
        self.writer.append(sample).await
    }

    async fn replace(&mut self, sample: Sample) -> Result<()> {
        self.describe(sample, self.writer.state.header.newest.map(|old| old.value));
        self.writer.state.header.newest = Some(sample);
        for index in 0..self.rules().len() {
            if !self.rules()[index].ignores_replacement(sample) {
                self.recompute_around(index, sample.timestamp..=sample.timestamp).await?;
            }
        }
        Ok(())
    }

    async fn upsert(&mut self, sample: Sample, policy: DuplicatePolicy) -> Result<()> {
        let upsert = self.writer.upsert(sample, policy).await?;
        match upsert {
            Upsert::Inserted => self.describe(sample, None),
            Upsert::Replaced { old, new } => {
                self.describe(Sample { value: new, ..sample }, Some(old))
            }
            Upsert::Unchanged if self.is_by_rule => self.describe(sample, Some(sample.value)),
            Upsert::Unchanged => {}
        }
        let header = self.writer.state.header;
        for index in 0..self.rules().len() {
            let rule = &mut self.rules()[index];
            match upsert {
                Upsert::Unchanged => {}
                Upsert::Inserted if !Step::Upsert(sample, policy).may_reach(rule, &header) => {
                    rule.summary.add(sample);
                }
                _ => self.recompute_around(index, sample.timestamp..=sample.timestamp).await?,
            }
        }
        Ok(())
    }

    async fn delete(&mut self, from: u64, to: u64) -> Result<u64> {
        let header = self.writer.state.header;
        let Some(newest) = header.newest else { return Ok(0) };
        let to = to.min(newest.timestamp);
        if from > to {
            return Ok(0);
        }
        let is_whole = |rule: &Rule| rule.buckets.of(from).start >= header.cutoff();
        require(self.rules().iter().all(is_whole), BUCKET_EXPIRED)?;
        if to == newest.timestamp {
            self.writer.purge().await?;
        }
        let removed = self.writer.remove(&(from.max(header.cutoff())..=to)).await?;
        if removed == 0 {
            return Ok(0);
        }
        let omits_old_values = self.writer.value.wants_old_values();
        self.writer.describe(|out| steps::remove(out, &(from..=to), omits_old_values));
        for index in 0..self.rules().len() {
            let buckets = self.rules()[index].buckets;
            let starts = buckets.of(from).start..=buckets.of(to).start;
            self.downsampled.push((index, Downsampled::Remove(starts)));
            self.recompute_around(index, from..=to).await?;
            if to == newest.timestamp {
                self.reopen(index).await?;
            }
        }
        Ok(removed)
    }

    /// Follows the removal of the newest sample: an earlier bucket may be the open one again.
    async fn reopen(&mut self, index: usize) -> Result<()> {
        let newest = self.writer.state.header.newest;
        let open = self.rules()[index].buckets.of(newest.map_or(0, |it| it.timestamp));
        if newest.is_some() {
            self.downsampled.push((index, Downsampled::Remove(open.start..=open.start)));
        }
        self.recompute_open(index, open).await
    }

    /// Recomputes the buckets at both ends of a window whose samples have changed.
    async fn recompute_around(&mut self, index: usize, window: RangeInclusive<u64>) -> Result<()> {
        let Rule { buckets, aggregator, .. } = self.rules()[index];
        let mut changed = vec![buckets.of(*window.start()), buckets.of(*window.end())];
        if aggregator == Aggregator::Twa {
            let cutoff = self.writer.state.header.cutoff();
            let mut series = self.writer.series(self.store);
            let before = series.number_before(*window.start()).await?;
            let after = series.number_from(window.end() + 1).await?;
            // If no number follows, the open bucket has to remember another one before it.
            let next = after.or(series.state.header.newest);
            let neighbours = before.into_iter().chain(next).map(|it| buckets.of(it.timestamp));
            // A bucket that has partly expired is better left as it is.
            changed.extend(neighbours.filter(|bucket| bucket.start >= cutoff));
        }
        sort::by_key(&mut changed, |bucket| bucket.start);
        changed.dedup();
        let Some(newest) = self.writer.state.header.newest else { return Ok(()) };
        for bucket in changed {
            if bucket.contains(newest.timestamp) {
                self.recompute_open(index, bucket).await?;
            } else if bucket.end <= newest.timestamp {
                self.recompute_closed(index, bucket).await?;
            }
        }
        Ok(())
    }

    async fn recompute_open(&mut self, index: usize, bucket: Bucket) -> Result<()> {
        let end = self.writer.state.header.newest.map_or(0, |newest| newest.timestamp);
        let is_weighted = self.rules()[index].aggregator == Aggregator::Twa;
        let mut series = self.writer.series(self.store);
        let summary = summarize(&mut series, Bucket { end, ..bucket }).await?;
        let before = if is_weighted { series.number_before(bucket.start).await? } else { None };
        let rule = &mut self.rules()[index];
        rule.summary = summary;
        rule.before = before;
        rule.since = 0;
        Ok(())
    }

    async fn recompute_closed(&mut self, index: usize, bucket: Bucket) -> Result<()> {
        let mut series = self.writer.series(self.store);
        let rule = &series.state.links.rules[index];
        let summary = summarize(&mut series, bucket).await?;
        let mut around = Neighbours::default();
        if rule.aggregator == Aggregator::Twa {
            around.before = series.number_before(bucket.start).await?;
            around.after = series.number_from(bucket.end).await?;
        }
        let change = match rule.downsample(bucket, &summary, around) {
            Some(sample) => Downsampled::Put(sample),
            None => Downsampled::Remove(bucket.start..=bucket.start),
        };
        self.downsampled.push((index, change));
        Ok(())
    }
}

async fn summarize(series: &mut Series<'_, '_>, bucket: Bucket) -> Result<Summary> {
    if bucket.start >= bucket.end {
        return Ok(Summary::default());
    }
    let mut cursor = Cursor::new(series, bucket.timestamps(), Selection::default(), End::Front);
    cursor.summarize(series, bucket).await
}
