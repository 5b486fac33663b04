//! Finds the keyspaces of partitions without a manifest, by the copies of their bindings.

use std::collections::BTreeSet;

use ferrokit_engine::Result;
use ferrokit_primitives::sort;

use super::repair::RepairWork;
use super::table_ids;
use crate::manifest::TableRecord;
use crate::records::key::split_stored_key;
use crate::records::partitions::{BINDINGS, Binding, PartitionMap};

/// Applies the bindings in the tables to `map`. Returns the sequence that it then belongs to.
pub(super) fn restore(
    work: &mut RepairWork<'_>,
    replaced: &BTreeSet<u64>,
    map: &mut PartitionMap,
) -> Result<u64> {
    let mut bindings = Vec::new();
    let mut stored = BTreeSet::new();
    let mut last_sequence = 0;
    for id in table_ids(work.host, work.directory())? {
        if replaced.contains(&id) {
            continue;
        }
        let record = TableRecord { level: 0, id, bytes: 0, sequence: None };
        work.read_table(&record, &mut |key, found| {
            let keyspace = split_stored_key(key).map(|(keyspace, _)| keyspace);
            let Some(keyspace) = keyspace.filter(|it| *it >= BINDINGS) else { return Ok(()) };
            last_sequence = last_sequence.max(found.sequence);
            if keyspace == BINDINGS {
                let binding = Binding::from_version(key, &found.value_now()?);
                bindings.extend(binding.map(|binding| (found.sequence, binding)));
            } else {
                stored.insert(keyspace);
            }
            Ok(())
        })?;
    }
    sort::by_key(&mut bindings, |(sequence, _)| *sequence);
    bindings.into_iter().for_each(|(_, binding)| map.set(binding));
    stored.iter().for_each(|physical| map.note_allocated(*physical));
    let dropped = stored.iter().filter(|physical| map.has_cleared(**physical)).count();
    if dropped > 0 {
        work.repaired.notes.push(format!(
            "{dropped} keyspaces of partitions are dropped: they were cleared, or a damaged table had their names"
        ));
    }
    Ok(last_sequence)
}
