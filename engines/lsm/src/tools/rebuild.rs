//! Rebuilds a tree without a manifest. It is unknown which table is newer, so all tables and the
//! log are merged by sequence into new tables for the last level.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ferrokit_engine::{Direction, KeyspaceId, Result};

use super::repair::RepairWork;
use super::{bindings, table_ids};
use crate::config::LEVELS;
use crate::lookup::merge::MergeIter;
use crate::manifest::{Salvaged, TableRecord, TreeState};
use crate::records::Kind;
use crate::records::key::{PhysicalKeyspace, StoredRange, split_stored_key};
use crate::records::keyspaces::{KEYSPACES_MAX, KeyspaceMap};
use crate::records::partitions::BINDINGS;
use crate::tables::sst::ingested::UNKNOWN_SEQUENCE;
use crate::tables::sst::{self, Table};
use crate::tables::{LoadedBlocks, TableSet, expect_loaded};

/// `known` is what could be read of a damaged manifest.
pub(super) fn rebuild(work: &mut RepairWork<'_>, known: Option<Salvaged>) -> Result<TreeState> {
    let is_known = known.is_some();
    let nothing = || Salvaged { state: TreeState::empty(), replaced: BTreeSet::new() };
    let Salvaged { mut state, replaced } = known.unwrap_or_else(nothing);
    let note = "entries whose tombstones were in a lost table may have returned";
    work.repaired.notes.push(note.to_owned());
    // The log may contain sequences that are older than those in the tables.
    state.progress.last_sequence = 0;
    let partitions = &mut Arc::make_mut(&mut state.progress.keyspaces).partitions;
    let bound_sequence = bindings::restore(work, &replaced, partitions)?;
    let mut replayed = work.replay(&state, bound_sequence)?;
    let ingested = replayed.sealed.iter().flat_map(|sealed| &sealed.ingested);
    let sequences: HashMap<u64, u64> = ingested
        .chain(state.tables.values())
        .filter_map(|record| Some((record.id, record.sequence?)))
        .collect();
    let tables = read_tables(work, &sequences, &replaced)?;
    let newest = tables.iter().map(|table| table.properties().sequence_max).max().unwrap_or(0);
    replayed.progress.last_sequence = replayed.progress.last_sequence.max(newest);
    // Physical keyspaces that are not mapped may have been cleared. Without a manifest none is
    // known to be; with one, only those that are older than the manifest.
    let unknown_from = if is_known { replayed.progress.keyspaces.next } else { 0 };
    let map = find_keyspaces(work, &tables, &replayed.progress.keyspaces, unknown_from);
    replayed.progress.keyspaces = Arc::new(map);
    let mut range_deletes = (*state.range_deletes).clone();
    for unflushed in replayed.sealed.iter().filter_map(|sealed| sealed.memtable.range_deletes()) {
        range_deletes = range_deletes.with(&unflushed.deletes);
    }
    let in_use: BTreeSet<PhysicalKeyspace> = replayed.progress.keyspaces.in_use().collect();
    let partitions = &replayed.progress.keyspaces.partitions;
    let is_in_use = |it| it == BINDINGS || in_use.contains(&it) || partitions.logical(it).is_some();
    let is_there = |key: &[u8], sequence: u64| {
        split_stored_key(key).is_some_and(|(keyspace, _)| is_in_use(keyspace))
            && range_deletes.newest_of(key, u64::MAX) < sequence
    };
    // On level 0 each table is merged separately.
    let table_set =
        TableSet::empty().with(&[], tables.into_iter().map(|table| (0, table)).collect());
    let all = StoredRange::all();
    let memtables = replayed.sealed.iter().map(|sealed| &sealed.memtable);
    let mut merge = MergeIter::new(memtables, &table_set, &all, Direction::Forward);
    let mut new = TreeState { progress: replayed.progress.clone(), ..TreeState::empty() };
    new.log_absent = true;
    let mut last_key: Option<Vec<u8>> = None;
    let mut blocks = LoadedBlocks::default();
    expect_loaded(merge.start(&mut blocks))?;
    while merge.current().is_some() {
        let file_bytes = work.config.file_bytes;
        let mut versions = 0;
        let record = work.write_table(LEVELS - 1, |builder| {
            while let Some((key, found)) = merge.current() {
                if last_key.as_deref() != Some(key) {
                    // Only the newest version of a key is needed, and it comes first.
                    if found.kind == Kind::Put && is_there(key, found.sequence) {
                        if builder.bytes() >= file_bytes {
                            break;
                        }
                        builder.add_found(key, &found, |_| false)?;
                        versions += 1;
                    }
                    let last = last_key.get_or_insert_default();
                    last.clear();
                    last.extend_from_slice(key);
                }
                expect_loaded(merge.advance(&mut blocks))?;
            }
            Ok(versions)
        })?;
        if versions == 0 {
            work.obsolete.push(sst::file_name(record.id));
        } else {
            new.tables.insert(record.id, record);
        }
    }
    Ok(new)
}

/// Opens all tables except replaced ones. Damaged tables are salvaged first.
fn read_tables(
    work: &mut RepairWork<'_>,
    sequences: &HashMap<u64, u64>,
    replaced: &BTreeSet<u64>,
) -> Result<Vec<Arc<Table>>> {
    let mut tables = Vec::new();
    let mut newest = 0;
    for id in table_ids(work.host, work.directory())? {
        if replaced.contains(&id) {
            // The tombstones of its entries may have been dropped.
            work.obsolete.push(sst::file_name(id));
            continue;
        }
        let sequence = sequences.get(&id).copied();
        let mut record = TableRecord { level: 0, id, bytes: 0, sequence };
        let mut greatest = 0;
        // A binding shares the sequence of its put, like the versions of an ingest.
        let mut has_bindings = false;
        let mut reading = work.read_table(&record, &mut |key, found| {
            has_bindings |= split_stored_key(key).is_some_and(|(it, _)| it == BINDINGS);
            greatest = greatest.max(found.sequence);
            Ok(())
        })?;
        if sequence.is_none()
            && greatest == UNKNOWN_SEQUENCE
            && reading.versions > 1
            && !has_bindings
        {
            // A table with a larger number was begun later, so it is taken to be newer.
            record.sequence = Some(newest.max(UNKNOWN_SEQUENCE));
            reading = work.read_table(&record, &mut |_, _| Ok(()))?;
            work.repaired.notes.push(format!(
                "table {id} was ingested at an unknown time; it is taken to be newer than tables with smaller numbers"
            ));
        } else {
            newest = newest.max(greatest);
        }
        if reading.damage.is_empty() {
            work.obsolete.push(sst::file_name(id));
            tables.extend(reading.table);
        } else if let Some(salvaged) = work.salvage(&record, reading)? {
            work.obsolete.push(sst::file_name(salvaged.id));
            tables.extend(work.read_table(&salvaged, &mut |_, _| Ok(()))?.table);
        }
    }
    Ok(tables)
}

/// Maps physical keyspaces that have entries, but are no longer mapped, to free keyspaces. Only the
/// lost manifest knew where they belong.
fn find_keyspaces(
    work: &mut RepairWork<'_>,
    tables: &[Arc<Table>],
    known: &KeyspaceMap,
    unknown_from: u32,
) -> KeyspaceMap {
    let found = tables.iter().flat_map(|table| table.properties().keyspaces.keys().copied());
    let found: BTreeSet<PhysicalKeyspace> = found.filter(|it| *it < BINDINGS).collect();
    let in_use: BTreeSet<PhysicalKeyspace> = known.in_use().collect();
    let mut free = (0..KEYSPACES_MAX).rev().map(KeyspaceId);
    let mut map = known.clone();
    for physical in found.difference(&in_use).filter(|it| it.0 >= unknown_from) {
        let Some(name) = free.find(|id| !found.contains(&known.physical(*id))) else { break };
        map = map.cleared(name, *physical, ferrokit_engine::CommitTicket::NONE);
        work.repaired.notes.push(format!(
            "the entries of a cleared or swapped keyspace are now in keyspace {}",
            name.0
        ));
    }
    map
}
