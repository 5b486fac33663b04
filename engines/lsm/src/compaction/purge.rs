//! Purges: compactions for a device that has no room for a merge of levels.
//!
//! A merge needs space for all its outputs before it frees any. A purge rewrites one table on its
//! level, without the versions that newer tables replace or delete. So it needs at most the space
//! of that table, which the reserve has.

use std::collections::{HashMap, HashSet};
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Direction, ErrorKind, Result};

use super::picker::PickContext;
use super::plan::{Compaction, overlap};
use super::split::sampled_keys;
use crate::lookup::merge::MergeIter;
use crate::lookup::{View, get_from_tables};
use crate::output::gc::OpenReaders;
use crate::records::key::{HashedKey, StoredKey, StoredRange};
use crate::tables::sst::Table;
use crate::tables::{HeldBlocks, LoadedBlocks, TableSet, expect_loaded, run_now};
use crate::tree::Tree;

/// A table is purged if this part of it is replaced. It is small, because the newer versions that
/// a full device takes must fit into the reserve until the older ones are gone.
const REPLACED_SHARE_MIN: f64 = 1.0 / 32.0;
/// The search ends at a table of which this part is replaced.
const REPLACED_SHARE_AMPLE: f64 = 0.5;
/// About so many versions of a table are looked up in the newer tables.
const SAMPLED_VERSIONS: usize = 256;

/// The tables that are newer than a table, overlap it, and survive a crash.
pub(super) struct NewerTables(TableSet);

impl NewerTables {
    fn of(view: &View, level: usize, table: &Table) -> Self {
        let ingested = view.sealed.iter().flat_map(|sealed| &sealed.ingested);
        let not_in_manifest: HashSet<u64> = ingested.map(|record| record.id).collect();
        Self(view.table_set.filtered(|other_level, other| {
            let is_newer = match (other_level, level) {
                (0, 0) => other.properties().sequence_max > table.properties().sequence_max,
                _ => other_level < level,
            };
            is_newer && overlap(other, table) && !not_in_manifest.contains(&other.id())
        }))
    }

    /// Whether these tables hide a version from every reader. Blocks.
    pub(super) fn hide(&self, readers: &OpenReaders, key: &[u8], sequence: u64) -> Result<bool> {
        let key = HashedKey::from(StoredKey::from_slice(key));
        let newest = run_now(HeldBlocks::default(), |held| {
            get_from_tables(&self.0, &key, u64::MAX, held, |found| found.sequence)
        });
        let newest = match newest {
            Err(error) if error.kind() == ErrorKind::Corruption => None,
            newest => newest?,
        };
        Ok(newest.is_some_and(|it| it > sequence && !readers.has_snapshot_between(sequence, it)))
    }
}

/// A table that is worth a purge.
pub(super) struct Purge {
    level: usize,
    table: Arc<Table>,
    replaced_share: f64,
}

impl Purge {
    /// `None` if another compaction has taken or replaced the table since it was found.
    pub(super) fn plan(self, context: &PickContext<'_>, view: &View) -> Option<Compaction> {
        context.table_set.level(self.level).iter().find(|it| it.id() == self.table.id())?;
        let newer = NewerTables::of(view, self.level, &self.table);
        let rewrite = Compaction::merge(vec![(self.level, self.table)], self.level);
        context.claims.admit(&rewrite).then_some(Compaction { purged_by: Some(newer), ..rewrite })
    }
}

/// Finds tables to purge.
#[derive(Default)]
pub(super) struct PurgeSearch(Mutex<Estimates>);

/// The replaced share of each sampled table, and what the shares depend on.
#[derive(Default)]
struct Estimates {
    shares: HashMap<u64, f64>,
    flushes: u64,
    snapshots: Vec<u64>,
}

impl PurgeSearch {
    /// The table with the greatest replaced share whose rest fits into `room`. `None` if there is
    /// none, or if another job is searching. Blocks.
    pub(super) fn find(&self, tree: &Tree, room: u64) -> Option<Purge> {
        let mut estimates = self.0.try_lock().ok()?;
        let view = tree.view.load_full();
        let readers = OpenReaders::of(tree);
        if estimates.flushes != view.flushes || estimates.snapshots != readers.snapshots() {
            let snapshots = readers.snapshots().to_vec();
            *estimates = Estimates { shares: HashMap::new(), flushes: view.flushes, snapshots };
        }
        let mut best: Option<Purge> = None;
        for (level, table) in view.table_set.tables() {
            let estimate = || {
                replaced_share(table, &NewerTables::of(&view, level, table), &readers)
                    .inspect_err(|error| tracing::warn!(%error, "a table could not be sampled"))
                    .unwrap_or(0.0)
            };
            let replaced_share = *estimates.shares.entry(table.id()).or_insert_with(estimate);
            let least = best.as_ref().map_or(REPLACED_SHARE_MIN, |best| best.replaced_share);
            let rest_bytes = table.file_bytes() as f64 * (1.0 - replaced_share);
            if replaced_share >= least && rest_bytes <= room as f64 {
                best = Some(Purge { level, table: Arc::clone(table), replaced_share });
            }
            let is_ample = |best: &Purge| best.replaced_share >= REPLACED_SHARE_AMPLE;
            if best.as_ref().is_some_and(is_ample) || tree.core.is_closing() {
                break;
            }
        }
        best
    }
}

/// The part of a table's bytes that a purge would drop, estimated from evenly spread versions.
fn replaced_share(table: &Arc<Table>, newer: &NewerTables, readers: &OpenReaders) -> Result<f64> {
    if newer.0.is_empty() {
        return Ok(0.0);
    }
    let alone = TableSet::empty().with(&[], vec![(0, Arc::clone(table))]);
    let ends = sampled_keys(table);
    let versions_per_range = SAMPLED_VERSIONS / ends.len().max(1);
    let mut start = Bound::Unbounded;
    let mut sampled_bytes = 0;
    let mut replaced_bytes = 0;
    for end in ends.into_iter().map(StoredKey::from_vec) {
        let start = std::mem::replace(&mut start, Bound::Excluded(end.clone()));
        let range = StoredRange { start, end: Bound::Included(end) };
        let mut versions = MergeIter::new(std::iter::empty(), &alone, &range, Direction::Forward);
        let mut blocks = LoadedBlocks::passing_damage();
        expect_loaded(versions.start(&mut blocks))?;
        for _ in 0..versions_per_range {
            let Some((key, found)) = versions.current() else { break };
            let bytes = key.len() + found.stored_len();
            sampled_bytes += bytes;
            if newer.hide(readers, key, found.sequence)? {
                replaced_bytes += bytes;
            }
            expect_loaded(versions.advance(&mut blocks))?;
        }
    }
    Ok(replaced_bytes as f64 / sampled_bytes.max(1) as f64)
}
