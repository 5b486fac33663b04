//! The inventory for a data limit: how much the tree holds, and a walk over its keys.
//!
//! The count reads a snapshot in steps. Each later write adds what it stores and subtracts what it
//! replaces. The sum is exact once the snapshot has been read, and too low until then.

mod tally;

use std::collections::BTreeSet;
use std::ops::Bound;

use ferrokit_engine::{
    Candidate, Direction, Entry, Error, KeyspaceId, Op, ReadOptions, Result, SweepCursor,
    VisitCandidate,
};

pub(crate) use self::tally::{CountedWrite, PublishedUsage, Replaced, Tally};
use crate::key::{StoredRange, split_stored_key};
use crate::keyspaces::KEYSPACES_MAX;
use crate::read::scan::{Scan, ScanEnd};
use crate::read::{Fault, HeldBlocks};
use crate::reads::{self, ReadAt, SweepBudget};
use crate::tree::Tree;
use crate::view::View;

/// The entries that a step counts.
const STEP_ENTRIES: usize = 256;

pub(crate) fn count(tree: &Tree) -> Op<'_, bool> {
    match tree.core.check_open("lsm.count") {
        Err(error) => Op::err(error),
        Ok(()) if tree.inventory.is_complete() => Op::ok(true),
        Ok(()) => Op::start(count_step(tree)),
    }
}

async fn count_step(tree: &Tree) -> Result<bool> {
    let Some(step) = Tally::next_step(tree)? else { return Ok(true) };
    let view = tree.view.load_full();
    let range = StoredRange { start: step.from.clone(), end: Bound::Unbounded };
    let scan =
        Scan::new(range, Direction::Forward, step.sequence, step.time, STEP_ENTRIES, usize::MAX);
    let mut scan = scan.with_bounded_work().of_keys();
    scan.value_lens = Some(Vec::new());
    let (mut keys, mut held) = (Vec::new(), HeldBlocks::for_scan(Direction::Forward));
    let mut visit = |key: &[u8], _: Entry<'_>| {
        keys.extend(split_stored_key(key).map(|(keyspace, key)| (keyspace, key.len())));
    };
    let last = loop {
        match scan.run_stored(&view, &held, &mut visit) {
            Ok(end) => break scan.last.filter(|_| end == ScanEnd::Limit),
            Err(Fault::Failed(error)) => return Err(error),
            Err(Fault::Missing(missing)) => held.fetch(&tree.cache, [missing]).await?,
        }
    };
    let entries = keys.into_iter().zip(scan.value_lens.unwrap_or_default());
    let entries: Vec<_> = entries.map(|((keyspace, key), value)| (keyspace, key + value)).collect();
    tree.lock_writer_only().tally.finish_step(tree, &step, &entries, last);
    Ok(tree.inventory.is_complete())
}

/// Sweeps the keys of one keyspace after the other. A cursor is a keyspace and a sweep's cursor.
pub(crate) async fn walk(
    tree: &Tree,
    cursor: &SweepCursor,
    budget: usize,
    visit: &mut VisitCandidate<'_>,
) -> Result<Option<SweepCursor>> {
    tree.core.check_open("lsm.walk")?;
    let (from, within) = match cursor.as_bytes().split_first_chunk() {
        Some((keyspace, within)) => {
            (u32::from_le_bytes(*keyspace), SweepCursor::from_bytes(within))
        }
        None if cursor.is_start() => (0, SweepCursor::start()),
        None => return Err(Error::invalid("lsm.walk", "the cursor belongs to another engine")),
    };
    let keyspace = match within.is_start() {
        true => first_used(&tree.view.load(), from),
        false => Some(KeyspaceId(from)),
    };
    let Some(keyspace) = keyspace else { return Ok(None) };
    let mut visit = |key: &[u8], entry: Entry<'_>| {
        visit(Candidate { keyspace, key, expire_at: entry.expire_at });
    };
    let (budget, options) = (SweepBudget::Keys(budget), ReadOptions::APPLIED);
    let swept = reads::sweep(tree, ReadAt::Now, keyspace, &within, budget, &options, &mut visit);
    let (next, within) = match swept.await?.next {
        Some(within) => (keyspace.0, within),
        None => (keyspace.0 + 1, SweepCursor::start()),
    };
    Ok(Some(SweepCursor::from_bytes(&[&next.to_le_bytes(), within.as_bytes()].concat())))
}

/// The first keyspace from `from` on that has versions.
fn first_used(view: &View, from: u32) -> Option<KeyspaceId> {
    let mut used: BTreeSet<_> =
        view.memtables().flat_map(|memtable| memtable.keyspaces()).collect();
    for (_, table) in view.table_set.tables() {
        used.extend(table.properties().keyspaces.keys());
    }
    (from..KEYSPACES_MAX).map(KeyspaceId).find(|id| used.contains(&view.keyspaces.physical(*id)))
}
