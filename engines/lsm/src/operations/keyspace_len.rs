//! The number of entries in a keyspace: exact with the option `exact_len`, otherwise an estimate.

use ferrokit_engine::{
    Entry, KeyspaceId, KeyspaceLen, Op, ReadOptions, Result, SweepCursor, skipping_damage,
};

use super::reads::{self, ReadAt, SweepBudget};
use crate::lookup::View;
use crate::records::key::PhysicalKeyspace;
use crate::records::partitions::UNBOUND;
use crate::tree::Tree;

/// If the estimate is 0, up to this many entries are counted instead.
const PROBED_ENTRIES: usize = 256;

/// The exact length or an estimate.
pub(crate) fn keyspace_len(tree: &Tree, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
    match len_now(tree, keyspace).transpose() {
        Some(Ok(KeyspaceLen { entries: 0, exact: false })) => {
            return Op::start(probe(tree, keyspace));
        }
        Some(answer) => return Op::Ready(answer),
        None => {}
    }
    Op::pending(async move {
        loop {
            let ticket = tree.core.progress().ticket();
            match len_now(tree, keyspace).transpose() {
                Some(Ok(KeyspaceLen { entries: 0, exact: false })) => {
                    return probe(tree, keyspace).await;
                }
                Some(answer) => return answer,
                None => tree.core.progress().changed(ticket).await,
            }
        }
    })
}

/// Counts the first entries of a keyspace. Deletes of absent keys lower the estimate, so an
/// estimate of 0 does not show that there are none. Damage counts as an entry, so that no copy
/// leaves the keyspace out.
async fn probe(tree: &Tree, keyspace: KeyspaceId) -> Result<KeyspaceLen> {
    let mut cursor = SweepCursor::start();
    loop {
        let budget = SweepBudget::Keys(PROBED_ENTRIES);
        let options = ReadOptions::APPLIED;
        let mut ignore = |_: &[u8], _: Entry<'_>| {};
        let (swept, damage) = skipping_damage(async {
            reads::sweep(tree, ReadAt::Now, keyspace, &cursor, budget, &options, &mut ignore).await
        })
        .await;
        let swept = swept?;
        let entries = (swept.visited + damage.len()) as u64;
        match swept.next {
            Some(next) if entries == 0 => cursor = next,
            _ => return Ok(KeyspaceLen { entries, exact: false }),
        }
    }
}

/// The answer, or `None` if a recount has to be awaited.
fn len_now(tree: &Tree, keyspace: KeyspaceId) -> Result<Option<KeyspaceLen>> {
    tree.core.check_open("lsm.keyspace_len")?;
    tree.capabilities.with_partitions().check_keyspace("lsm.keyspace_len", keyspace)?;
    let writer = tree.lock_writer();
    let view = tree.view.load_full();
    let physical = view.keyspaces.physical(keyspace);
    if physical == UNBOUND {
        return Ok(Some(KeyspaceLen { entries: 0, exact: writer.counts.is_some() }));
    }
    let Some(counts) = &writer.counts else {
        drop(writer);
        return Ok(Some(KeyspaceLen { entries: estimate(&view, physical), exact: false }));
    };
    let is_done = tree.recounts.is_done();
    if matches!(is_done, Ok(true)) {
        let entries = counts.get(&physical).copied().unwrap_or(0);
        let entries = u64::try_from(entries).unwrap_or(0);
        // The keys of a damaged block cannot be counted.
        let exact = tree.table_context.damage.is_empty();
        return Ok(Some(KeyspaceLen { entries, exact }));
    }
    tree.jobs.expire.wake();
    is_done.map(|_| None)
}

/// An estimate: puts minus deletes, over all tables and memtables. An entry that was overwritten
/// counts several times until it is compacted.
fn estimate(view: &View, keyspace: PhysicalKeyspace) -> u64 {
    let mut entries: i128 = 0;
    for (_, table) in view.table_set.tables() {
        let is_removed = || view.table_set.covering_range_delete(table).is_some();
        if let Some(counts) = table.properties().keyspaces.get(&keyspace)
            && !is_removed()
        {
            entries += i128::from(counts.puts) - i128::from(counts.deletes);
        }
    }
    for memtable in view.memtables() {
        entries += i128::from(memtable.estimated_entries(keyspace));
    }
    u64::try_from(entries.max(0)).unwrap_or(u64::MAX)
}
