//! [`Listing`]: what an archive can restore.

use std::fmt;

use ferrokit_engine::{KeyspaceId, Result, UnixMillis};
use ferrokit_storage::Host;

use crate::catalog::{Catalog, END_OF_TIME};
use crate::checkpoint::Manifest;
use crate::location::Archive;
use crate::names::{Name, TimelineId};
use crate::objects::Objects;
use crate::{flushes, time};

/// What an archive can restore. Its `Display` is a report for people.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The engine and its wrapper, as in a URL: `lsm`, `mvcc+hybridlog`.
    pub engine: String,
    /// The moments that can be restored, in the order of their timelines.
    pub spans: Vec<Span>,
    /// The times of the checkpoints.
    pub checkpoints: Vec<UnixMillis>,
    /// When the last 20 commands began that cleared or swapped whole databases.
    pub flushes: Vec<UnixMillis>,
    /// The objects that were found missing or damaged. Only a restore reads all that it needs.
    pub problems: Vec<String>,
    /// The number of objects.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
}

/// Moments of one timeline that can all be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Span {
    /// The timeline.
    pub timeline: TimelineId,
    /// The first moment.
    pub oldest: UnixMillis,
    /// The last moment.
    pub newest: UnixMillis,
}

impl Archive {
    /// Tells what can be restored. An archiver may be running. Blocks.
    ///
    /// # Errors
    /// `NotFound` if there is no archive, `InvalidArgument` for a wrong or missing key,
    /// `Corruption`, `VersionTooNew`, `Io`.
    pub fn list(&self, host: &Host) -> Result<Listing> {
        self.list_with_intents(host, |_, _| false)
    }

    /// Like [`list`](Self::list), for a store whose user commits a flush before it clears or swaps.
    ///
    /// `is_intent` knows the keys of such commits. The put of one begins a flush, which the user
    /// would finish in a restored store, and its deletion ends that flush.
    ///
    /// # Errors
    /// Those of `list`.
    pub fn list_with_intents(
        &self,
        host: &Host,
        is_intent: fn(KeyspaceId, &[u8]) -> bool,
    ) -> Result<Listing> {
        let (objects, catalog, owner) = self.open_existing(host)?;
        let mut listing = Listing {
            engine: owner.layers,
            spans: spans_of(&catalog),
            checkpoints: Vec::new(),
            flushes: Vec::new(),
            problems: missing_logs(&catalog),
            objects: catalog.lengths.len(),
            bytes: catalog.lengths.values().sum(),
        };
        listing.add_checkpoints(&objects, &catalog);
        listing.flushes = flushes::latest(&objects, &catalog, is_intent, &mut listing.problems);
        Ok(listing)
    }
}

impl Listing {
    fn add_checkpoints(&mut self, objects: &Objects, catalog: &Catalog) {
        for checkpoint in catalog.timelines.values().flat_map(|it| &it.checkpoints) {
            self.checkpoints.push(checkpoint.time);
            let name = Name::Checkpoint(*checkpoint);
            let problem = match Manifest::get(objects, catalog, name) {
                Ok(manifest) => {
                    let missing = manifest.chunks().find(|chunk| !catalog.has(*chunk));
                    missing.map(|chunk| format!("the object {chunk} of {name} is missing"))
                }
                Err(error) => Some(error.to_string()),
            };
            self.problems.extend(problem);
        }
    }
}

pub(crate) fn spans_of(catalog: &Catalog) -> Vec<Span> {
    let spans = catalog.stretches().filter_map(|stretch| {
        let oldest = catalog.oldest_moment(stretch)?;
        Some(Span { timeline: stretch.last().timeline, oldest, newest: stretch.last().until })
    });
    spans.collect()
}

/// Names the objects for whose lack archived log cannot be restored.
pub(crate) fn missing_logs(catalog: &Catalog) -> Vec<String> {
    let timelines = catalog.timelines.values().filter(|timeline| timeline.has_base());
    let mut problems = Vec::new();
    for stretch in timelines.flat_map(|timeline| timeline.stretches()) {
        let last = stretch.last();
        if let Err(lack) = catalog.plan(last.timeline, last.to, END_OF_TIME) {
            problems.push(lack.to_string());
        }
    }
    problems.dedup();
    problems
}

/// Says in words which moments the spans have. Adjacent ones are joined.
pub(crate) fn describe(spans: &[Span]) -> String {
    let is_continued = |earlier: &Span, later: &Span| {
        (earlier.newest.0..=earlier.newest.0.saturating_add(1)).contains(&later.oldest.0)
    };
    let describe_run = |run: &[Span]| {
        let newest = run[run.len() - 1].newest;
        format!("from {} to {}", time::format(run[0].oldest), time::format(newest))
    };
    let runs: Vec<_> = spans.chunk_by(is_continued).map(describe_run).collect();
    if runs.is_empty() { "nothing yet".to_owned() } else { runs.join(", and ") }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "engine      {}", self.engine)?;
        writeln!(f, "size        {} bytes in {} objects", self.bytes, self.objects)?;
        writeln!(f, "restorable  {}", describe(&self.spans))?;
        for span in &self.spans {
            let oldest = time::format(span.oldest);
            let newest = time::format(span.newest);
            writeln!(f, "timeline    {} from {oldest} to {newest}", span.timeline)?;
        }
        for checkpoint in &self.checkpoints {
            writeln!(f, "checkpoint  {}", time::format(*checkpoint))?;
        }
        for flush in &self.flushes {
            let before = time::format(UnixMillis(flush.0.saturating_sub(1)));
            writeln!(f, "flush       {}; the moment before is {before}", time::format(*flush))?;
        }
        self.problems.iter().try_for_each(|problem| writeln!(f, "problem     {problem}"))
    }
}
