//! Lookups of many keys together.
//!
//! Each step is done for all keys of a group before the next step begins, and prefetches the memory
//! that the next step will read (group prefetching: Chen et al., "Improving Hash Join Performance
//! through Prefetching", ICDE 2004). So the cache misses of many keys overlap.

use crossbeam_epoch as epoch;
use ferrokit_engine::Result;

use super::View;
use super::get::get_from_tables;
use crate::records::key::HashedKey;
use crate::tables::sst::BlockRef;
use crate::tables::{CachedBlocks, Fault, Found, HeldBlocks, Missing};

/// The number of keys in a group. The processor can prefetch memory for about as many at the same
/// time.
pub(crate) const GROUP_MAX: usize = 32;

/// A set of keys of a group, with one bit for each.
#[derive(Clone, Copy)]
struct Keys(u32);

impl Keys {
    fn first(count: usize) -> Self {
        Self(u32::MAX.checked_shr(u32::BITS - count as u32).unwrap_or(0))
    }

    fn has(self, key: usize) -> bool {
        self.0 & (1 << key) != 0
    }

    fn remove(&mut self, key: usize) {
        self.0 &= !(1 << key);
    }

    /// The keys in this set, with their positions in the group.
    fn of<K>(self, group: &[K]) -> impl Iterator<Item = (usize, &K)> + Clone {
        self.filter_map(|at| Some((at, group.get(at)?)))
    }
}

impl Iterator for Keys {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let key = self.0.trailing_zeros();
        self.0 &= self.0.wrapping_sub(1);
        (key < u32::BITS).then_some(key as usize)
    }
}

/// A key, and the caller's name for it.
type Keyed<T> = (T, HashedKey);

/// Looks up to [`GROUP_MAX`] keys up. `visit` gets each key that has a version up to `sequence`,
/// with the newest one. `miss` gets each key that needs a block or a value which is not in memory,
/// and what that is.
///
/// # Errors
/// Those of reading tables.
pub(crate) fn get_group<T>(
    view: &View,
    keys: &[Keyed<T>],
    sequence: u64,
    held: &HeldBlocks,
    mut visit: impl FnMut(&Keyed<T>, Found<'_>) -> std::result::Result<(), Fault>,
    mut miss: impl FnMut(&Keyed<T>, Missing),
) -> Result<()> {
    let mut open = Keys::first(keys.len());
    let mut is_missing = |keyed: &Keyed<T>, fault| match fault {
        Fault::Failed(error) => Err(error),
        Fault::Missing(missing) => {
            miss(keyed, missing);
            Ok(())
        }
    };
    for memtable in view.memtables().filter(|memtable| !memtable.is_empty()) {
        memtable.prefetch(open.of(keys).map(|(_, (_, key))| key.hash));
        for (at, keyed) in open.of(keys) {
            if let Some(node) = memtable.get(&keyed.1, sequence) {
                open.remove(at);
                visit(keyed, Found::in_memtable(node)).or_else(|it| is_missing(keyed, it))?;
            }
        }
    }
    for hole in view.table_set.holes.iter() {
        for (at, keyed) in open.of(keys).filter(|(_, (_, key))| hole.may_hold(&key.key)) {
            open.remove(at);
            get_from_tables(&view.table_set, &keyed.1, sequence, held, |found| visit(keyed, found))
                .and_then(|visited| visited.unwrap_or(Ok(())))
                .or_else(|it| is_missing(keyed, it))?;
        }
    }
    if open.0 == 0 {
        return Ok(());
    }
    let pinned = epoch::pin();
    let blocks = CachedBlocks::new(&pinned, held);
    // Newer versions are found first: level 0 from newest to oldest, then level by level.
    for run in view.table_set.runs() {
        for (_, (_, key)) in open.of(keys) {
            if let Some(table) = run.table_with(&key.key) {
                table.prefetch_filter(key.hash);
            }
        }
        let mut block_refs: [Option<BlockRef<'_>>; GROUP_MAX] = [const { None }; GROUP_MAX];
        for ((at, keyed), place) in Keys::first(keys.len()).of(keys).zip(&mut block_refs) {
            let (_, key) = keyed;
            let table = run.table_with(&key.key).filter(|table| table.may_contain(key.hash));
            let Some(table) = table.filter(|_| open.has(at)) else { continue };
            match table.find_block(&key.key, sequence, &blocks) {
                Ok(block_ref) => *place = block_ref,
                Err(fault) => {
                    open.remove(at);
                    is_missing(keyed, fault)?;
                }
            }
            if let Some(block_ref) = place {
                block_ref.slot.prefetch();
            }
        }
        let mut at_hand = [None; GROUP_MAX];
        for ((block_ref, (_, key)), place) in block_refs.iter().zip(keys).zip(&mut at_hand) {
            if let Some(Ok(block)) = block_ref.as_ref().map(|block_ref| blocks.get(block_ref)) {
                block.prefetch(key);
                *place = Some(block);
            }
        }
        for (((at, block_ref), keyed), block) in
            block_refs.iter().enumerate().zip(keys).zip(at_hand)
        {
            let Some(block_ref) = block_ref else { continue };
            let found = block
                .map_or_else(|| blocks.get(block_ref), Ok)
                .and_then(|block| block_ref.table.find_in(block, &keyed.1, sequence));
            match found {
                Ok(None) => {}
                Ok(Some(found)) => {
                    open.remove(at);
                    visit(keyed, found).or_else(|it| is_missing(keyed, it))?;
                }
                Err(fault) => {
                    open.remove(at);
                    is_missing(keyed, fault)?;
                }
            }
        }
        if open.0 == 0 {
            break;
        }
    }
    Ok(())
}
