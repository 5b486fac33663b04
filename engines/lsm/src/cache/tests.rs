//! Tests of the block cache: eviction, its budget, and concurrent readers.

use std::sync::atomic::AtomicBool;

use crossbeam_epoch as epoch;

use super::*;

const BUDGET: u64 = 64 << 10;

fn cache() -> (Arc<Budget>, BlockCache) {
    let budget = Arc::new(Budget::new(BUDGET));
    (Arc::clone(&budget), BlockCache::new(budget))
}

fn slots(blocks: usize) -> Arc<Slots> {
    Arc::new(Slots::new(blocks, false))
}

/// A block with content that identifies it.
fn block(table: u8, index: usize) -> Vec<u8> {
    let mut block = vec![table; 100 + index % 100];
    block.extend_from_slice(&index.to_le_bytes());
    block
}

fn insert(cache: &BlockCache, slots: &Arc<Slots>, table: u8, index: usize) {
    cache.insert(slots, BlockPosition::below_top(index), &block(table, index));
}

/// Whether the block is cached. Checks its content.
fn has(slots: &Slots, table: u8, index: usize) -> bool {
    let pinned = epoch::pin();
    let found = slots.top().get(index).and_then(|slot| slot.get(&pinned));
    assert!(found.is_none_or(|found| found == block(table, index)), "the bytes of another block");
    found.is_some()
}

#[test]
fn hot_blocks_survive_a_scan_within_the_budget() {
    let (budget, cache) = cache();
    // Miri takes a second for each hundred.
    let scanned = if cfg!(miri) { 400 } else { 4000 };
    let hot = slots(50);
    let cold = slots(scanned);
    let mut misses = 0;
    for index in 0..scanned {
        insert(&cache, &cold, 1, index);
        let wanted = index % 50;
        if !has(&hot, 2, wanted) {
            misses += 1;
            insert(&cache, &hot, 2, wanted);
        }
        assert!(budget.used(Use::Blocks) <= BUDGET, "{} bytes", budget.used(Use::Blocks));
    }
    assert!(misses < 150, "{misses} misses of 50 blocks that are used all the time");
    assert!((0..scanned).filter(|index| has(&cold, 1, *index)).count() > 30, "memory is left over");
}

#[test]
fn evicted_blocks_can_be_cached_again() {
    let (budget, cache) = cache();
    // More than the cache holds.
    let blocks = if cfg!(miri) { 450 } else { 1000 };
    let table = slots(blocks);
    let count = || (0..blocks).filter(|index| has(&table, 1, *index)).count();
    let fill = || (0..blocks).for_each(|index| insert(&cache, &table, 1, index));
    fill();
    let before = count();
    // Every block was used, but some have to be evicted.
    let memtable = budget.charge(Use::Memtables, BUDGET / 2);
    cache.make_room();
    assert!(budget.used_in_all() <= BUDGET && count() < before * 2 / 3);
    drop(memtable);
    fill();
    assert!(count() > before * 3 / 4);
}

#[test]
fn blocks_of_removed_tables_are_evicted_first() {
    let (_, cache) = cache();
    let old = slots(120);
    let new = slots(120);
    let next = slots(90);
    for index in 0..120 {
        insert(&cache, &new, 2, index);
        // Inserted last, so that they are not evicted for their age.
        insert(&cache, &old, 1, index);
        assert!(has(&old, 1, index) && has(&new, 2, index));
    }
    cache.forget(&old);
    (0..90).for_each(|index| insert(&cache, &next, 3, index));
    let left = (0..120).filter(|index| has(&new, 2, *index)).count();
    assert!(left >= 100, "{left} of 120 blocks are left");
}

#[test]
fn large_blocks_get_their_own_region_up_to_a_limit() {
    let (budget, cache) = cache();
    let table = slots(2);
    cache.insert(&table, BlockPosition::below_top(0), &vec![7; BUDGET as usize / 9]);
    cache.insert(&table, BlockPosition::below_top(1), &vec![8; BUDGET as usize / 7]);
    let pinned = epoch::pin();
    let lens = table.top().iter().map(|slot| slot.get(&pinned).map(<[u8]>::len));
    assert!(lens.eq([Some(BUDGET as usize / 9), None]));
    assert!(budget.used(Use::Blocks) < BUDGET / 8);
}

#[test]
fn concurrent_readers_see_intact_blocks() {
    let cache = BlockCache::new(Arc::new(Budget::new(BUDGET / 4)));
    // Twice as many as it holds.
    let blocks = 150;
    let table = slots(blocks);
    let rounds = if cfg!(miri) { 1 } else { 200 };
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let mut seen = 0;
                while !is_done.load(Ordering::Relaxed) {
                    seen += (0..blocks).step_by(7).filter(|index| has(&table, 1, *index)).count();
                }
                seen
            });
        }
        scope.spawn(|| {
            for _ in 0..rounds {
                (0..blocks).for_each(|index| insert(&cache, &table, 1, index));
            }
            is_done.store(true, Ordering::Relaxed);
        });
    });
}
