//! Checks the content of an engine after its runs.

use std::collections::HashMap;
use std::panic::resume_unwind;
use std::thread::ScopedJoinHandle;

use ferrokit_engine::{Entry, KvEngine, ReadOptions, Result};

use super::operation::{KEYSPACE, wrong};
use crate::dataset::{KEY_BYTES, Stamp};
use crate::plan::Caller;
use crate::stream::{Operation, Stream};
use crate::subject::Subject;
use crate::workload::Kind;

/// The number of items that are checked at a time. The expected state of all items would take more
/// memory than some engines use.
const ITEMS_AT_A_TIME: usize = 1 << 18;
/// The number of threads that read the items. With millions of them, reading takes longer than the
/// run.
const THREADS: usize = 2;

/// The items of the runs in key order, in groups that are checked at a time. So an ordered engine
/// reads each block once. Create it before the memory of the runs counts as the engine's.
pub(super) struct Groups {
    items: Vec<u32>,
    /// For each item, the index of its group.
    group_of: Vec<u32>,
}

impl Groups {
    /// The groups of the last stream, which has the items of all.
    pub(super) fn of(last: &Stream) -> Self {
        let items = last.sorted_items();
        let mut group_of = vec![0; items.len()];
        for (group, items) in (0..).zip(items.chunks(ITEMS_AT_A_TIME)) {
            items.iter().for_each(|item| group_of[*item as usize] = group);
        }
        Self { items, group_of }
    }
}

/// The allowed states of a written item.
#[derive(Default)]
struct Expected {
    /// The last write of each thread, in the last stream that wrote the item. Any of them may have
    /// been the last.
    last: Vec<Stamp>,
    /// The number of that stream.
    stream: usize,
    /// Read-modify-writes of that stream by all threads, before or after the last write.
    changes: u32,
    /// Read-modify-writes after all writes.
    changes_after: u32,
    is_deleted: bool,
    /// The item was written with an expiry, which has passed.
    has_expired: bool,
}

/// Reads every item, and checks it against the operations of the streams, which ran one after the
/// other. Returns the bytes of the keys and values.
///
/// # Errors
/// `Corruption` for a wrong answer; those of the engine.
pub(super) fn verify(
    subject: &Subject,
    caller: Caller,
    streams: &[&Stream],
    groups: &Groups,
) -> Result<u64> {
    let Some(last) = streams.last() else { return Ok(0) };
    let mut live_bytes = 0;
    for (group, items) in (0..).zip(groups.items.chunks(ITEMS_AT_A_TIME)) {
        let is_in_group = |item: u32| groups.group_of[item as usize] == group;
        let expected = expected(streams, caller, is_in_group);
        let parts = items.chunks(items.len().div_ceil(THREADS));
        let verified: Vec<Result<u64>> = std::thread::scope(|scope| {
            let expected = &expected;
            let verify = |part| scope.spawn(move || verify_items(subject, last, part, expected));
            let threads: Vec<_> = parts.map(verify).collect();
            let join = |thread: ScopedJoinHandle<'_, Result<u64>>| {
                thread.join().unwrap_or_else(|panic| resume_unwind(panic))
            };
            threads.into_iter().map(join).collect()
        });
        for bytes in verified {
            live_bytes += bytes?;
        }
    }
    Ok(live_bytes)
}

fn verify_items(
    subject: &Subject,
    stream: &Stream,
    items: &[u32],
    expected: &HashMap<u64, Expected>,
) -> Result<u64> {
    let nothing = Expected::default();
    let mut value = Vec::new();
    let mut room = [0; KEY_BYTES];
    let mut live_bytes = 0;
    for item in items.iter().map(|item| u64::from(*item)) {
        let written = expected.get(&item);
        let was_there = item < stream.loaded || written.is_some();
        let expected = written.unwrap_or(&nothing);
        let must_be_there = was_there && !expected.is_deleted && !expected.has_expired;
        let key = stream.item_key(item, &mut room);
        value.clear();
        let is_there = get(&*subject.engine, key, &mut value)?;
        if is_there != must_be_there {
            let what = match is_there {
                true => "a key that was deleted or has expired is there",
                false => "a key is lost",
            };
            return Err(wrong(key, format!("after the run, {what}")));
        }
        if is_there {
            live_bytes += (key.len() + value.len()) as u64;
            check(subject, stream, item, &value, expected)
                .map_err(|what| wrong(key, format!("after the run, {what}")))?;
        }
    }
    Ok(live_bytes)
}

/// Copies the value of `key` to `value`, and returns whether the key exists.
pub(super) fn get(engine: &dyn KvEngine, key: &[u8], value: &mut Vec<u8>) -> Result<bool> {
    let mut visit = |entry: Entry<'_>| value.extend_from_slice(entry.value);
    let seen = engine.get_with(KEYSPACE, key, &ReadOptions::default(), &mut visit).wait()?;
    Ok(seen.found > 0)
}

/// The states that the operations may have left for some items.
fn expected(
    streams: &[&Stream],
    caller: Caller,
    is_in_group: impl Fn(u32) -> bool,
) -> HashMap<u64, Expected> {
    let mut items: HashMap<u64, Expected> = HashMap::new();
    for (number, stream) in streams.iter().enumerate() {
        let is_change = |op: &Operation| op.kind == Kind::ReadModifyWrite;
        for (thread, operations) in stream.threads.iter().enumerate() {
            let operations = operations.iter().enumerate();
            let writes = operations
                .filter(|(_, op)| op.kind.writes() && !is_change(op) && is_in_group(op.item));
            for (index, op) in writes {
                let item = items.entry(u64::from(op.item)).or_default();
                item.is_deleted = op.kind == Kind::Delete;
                if item.is_deleted {
                    continue;
                }
                item.has_expired = op.kind == Kind::PutExpiring;
                if item.stream != number {
                    // This write replaces the earlier ones.
                    item.last.clear();
                    item.stream = number;
                    item.changes = 0;
                    item.changes_after = 0;
                }
                let stamp = stream.stamp(thread, index);
                // Batches of several tasks can overlap.
                let is_ordered = !(caller == Caller::Async && op.kind == Kind::Batch);
                match item.last.last_mut() {
                    Some(last) if is_ordered && last.is_of(thread) => *last = stamp,
                    _ => item.last.push(stamp),
                }
            }
        }
        let changes = stream.threads.iter().flatten().filter(|op| is_change(op));
        for op in changes.filter(|op| is_in_group(op.item)) {
            let item = items.entry(u64::from(op.item)).or_default();
            match item.stream == number && !item.last.is_empty() {
                true => item.changes += 1,
                false => item.changes_after += 1,
            }
        }
    }
    items
}

fn check(
    subject: &Subject,
    stream: &Stream,
    item: u64,
    value: &[u8],
    expected: &Expected,
) -> Result<(), String> {
    let header = stream.dataset.check_value(item, value)?;
    let is_last = match expected.last.is_empty() {
        true => header.stamp == Stamp::LOADED,
        false => expected.last.contains(&header.stamp),
    };
    if !is_last {
        return Err("an update is lost: the value is an older one".to_owned());
    }
    let all = expected.changes + expected.changes_after;
    let at_least = match subject.updates_are_atomic {
        true => expected.changes_after,
        false => expected.changes_after.min(1),
    };
    if !(at_least..=all).contains(&header.count) {
        return Err(format!("of {all} read-modify-writes {} took effect", header.count));
    }
    Ok(())
}
