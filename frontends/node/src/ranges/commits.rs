//! A stream of commits at the node that serves it. Each round asks the leaders of all its ranges for
//! their records up to one timestamp, follows the parents of their segments, and joins the parts.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::decode;
use ferrokit_proto::v1::Reason;
use futures_util::stream::{FuturesUnordered, TryStreamExt};
use tokio::time::sleep;
use tonic::{Result, Status};

use super::context::Context;
use super::wire::request::Call;
use super::wire::{JournalPage, JournalRead, Request, Span};
use crate::journal::{Batch, Entry, Excerpt, not_kept};
use crate::lock;

const READS_AT_A_TIME: usize = 8;
/// The pause after a round that has found commits. It doubles with each round that finds none.
const PAUSE: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A stream asks for no more than a thousand ranges a second, unless it is behind.
const PAUSE_PER_RANGE: Duration = Duration::from_millis(1);
const WIDE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Where records are to be read.
enum Source {
    /// The current segments of the ranges with these keys.
    Ranges(Span),
    /// An earlier segment, and the key at which it lies.
    Parent(u64, Bytes),
}

impl Context {
    pub(super) async fn collect_commits(&self, excerpt: &Excerpt) -> Result<Batch> {
        let span = Span::of(excerpt.keyspace, &(&excerpt.range).into());
        let ranges = lock(&self.routes).spans_over(&span);
        let mut sources: VecDeque<_> =
            ranges.iter().map(|range| Source::Ranges(range.within(&span))).collect();
        let mut parents = BTreeSet::new();
        let mut batch = Batch::new(excerpt);
        let mut reads = FuturesUnordered::new();
        loop {
            while reads.len() < READS_AT_A_TIME
                && let Some(source) = sources.pop_front()
            {
                // A full batch asks the later sources for less.
                let until = batch.through();
                let read = JournalRead {
                    span: Some(span.clone()),
                    after: excerpt.after,
                    until,
                    segment: 0,
                };
                reads.push(self.read_source(source, read));
            }
            let Some((page, rest)) = reads.try_next().await? else { return Ok(batch) };
            sources.extend(rest.map(Source::Ranges));
            for parent in page.parents.iter().filter(|parent| parents.insert(parent.id)) {
                sources.push_back(Source::Parent(parent.id, parent.span().start.clone()));
            }
            batch.add(entries_of(&page)?, page.through)?;
        }
    }

    /// Leaders keep nothing for streams, so a stream that has reached the present asks again.
    pub(super) async fn pause_between_polls(&self, span: &Span, misses: u32) {
        let ranges = lock(&self.routes).spans_over(span).len() as u32;
        let backoff = PAUSE.saturating_mul(2u32.saturating_pow(misses)).min(PAUSE_MAX);
        sleep(backoff.max(PAUSE_PER_RANGE * ranges).min(WIDE_PAUSE_MAX)).await;
    }

    /// Also returns the keys of the source that lie in further ranges.
    async fn read_source(
        &self,
        source: Source,
        read: JournalRead,
    ) -> Result<(JournalPage, Option<Span>)> {
        let after = read.after;
        let request = match &source {
            Source::Ranges(span) => Request::new(&span.start, Call::ReadJournal(read)),
            Source::Parent(segment, key) => {
                Request::new(key, Call::ReadJournal(JournalRead { segment: *segment, ..read }))
            }
        };
        let answer = self.send(&request).await.map_err(Status::from).map_err(|status| {
            // The code of a status does not travel between nodes.
            if Reason::of(&status) == Reason::TooOld { not_kept(after) } else { status }
        })?;
        let (page, range) = answer.value.zip(answer.range).ok_or_else(malformed)?;
        let rest = match source {
            Source::Ranges(span) => Some(Span::new(&range.span().end, &span.end)),
            Source::Parent(..) => None,
        };
        Ok((decode(page).map_err(|_| malformed())?, rest.filter(|rest| !rest.is_empty())))
    }
}

fn entries_of(page: &JournalPage) -> Result<Vec<Entry>> {
    let mut entries = Vec::with_capacity(page.entries.len());
    for entry in &page.entries {
        // A slice would keep the whole page in memory, even if the batch drops the rest.
        let effects = decode(Bytes::copy_from_slice(&entry.effects)).map_err(|_| malformed())?;
        entries.push(Entry { timestamp: entry.timestamp, time_ms: entry.time_ms, effects });
    }
    Ok(entries)
}

fn malformed() -> Status {
    Status::internal("a range has sent a malformed page of its journal")
}
