//! A clear costs what it removes, and the size of the data follows it.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, KvEngine, KvEngineExt};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

use crate::support::{KS, OS, config, stat};

const OTHER: KeyspaceId = KeyspaceId(1);
const KEYS: u32 = 600;
/// Far more than a clear assumes of an entry.
const VALUE_BYTES: usize = 1500;
const DATA_BYTES: u64 = KEYS as u64 * VALUE_BYTES as u64;

struct World {
    host: Host,
    engine: Arc<HybridLogEngine>,
}

impl World {
    /// One store whose data is mostly on disk, and one that has flushed nothing.
    fn both() -> [Self; 2] {
        let roomy =
            HybridLogConfig { memory_bytes: 8 << 20, checkpoint_bytes: 8 << 20, ..config() };
        [config(), roomy].map(|config| {
            let host = SimMachine::new(1).host();
            Self { engine: HybridLogEngine::open(&host, config).unwrap(), host }
        })
    }

    fn put(&self, keyspace: KeyspaceId, key: u32) {
        let key = key.to_be_bytes();
        self.host.wait(self.engine.put(keyspace, &key, &[7; VALUE_BYTES], None, &OS)).unwrap();
    }

    fn clear(&self, keyspace: KeyspaceId) {
        self.host.wait(self.engine.clear_keyspace(keyspace, &OS)).unwrap();
        self.host.settle();
    }

    #[track_caller]
    fn expect_data_bytes(&self, expected: u64) {
        self.host.settle();
        let shown = stat(&self.engine, "data_bytes");
        assert!(shown.abs_diff(expected) < expected / 10, "{shown} bytes instead of {expected}");
    }
}

#[test]
fn the_clear_of_one_key_copies_nothing() {
    for world in World::both() {
        (0..KEYS).for_each(|key| world.put(KS, key));
        for _ in 0..3 {
            world.put(OTHER, 0);
            world.clear(OTHER);
        }
        assert_eq!(stat(&world.engine, "records_moved"), 0);
        assert_eq!(world.host.wait(world.engine.get(OTHER, &[0; 4])).unwrap(), None);
    }
}

/// A quarter is too little garbage for the ordinary compaction.
#[test]
fn the_clear_of_few_long_values_gives_their_space_back() {
    for world in World::both() {
        (0..KEYS).for_each(|key| world.put(if key % 4 == 0 { OTHER } else { KS }, key));
        world.clear(OTHER);
        assert_eq!(stat(&world.engine, "records_moved"), u64::from(KEYS / 4 * 3));
        world.expect_data_bytes(DATA_BYTES / 4 * 3);
    }
}

#[test]
fn the_size_of_the_data_counts_all_tiers_and_no_garbage() {
    for world in World::both() {
        for _ in 0..2 {
            (0..KEYS).for_each(|key| world.put(KS, key));
            world.expect_data_bytes(DATA_BYTES);
        }
        for key in (0..KEYS).step_by(5).map(u32::to_be_bytes) {
            world.host.wait(world.engine.delete(KS, &key, &OS)).unwrap();
        }
        world.expect_data_bytes(DATA_BYTES / 5 * 4);
    }
}
