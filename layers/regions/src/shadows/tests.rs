use std::collections::{BTreeMap, BTreeSet};

use ferrokit_engine::WriteBatch;
use ferrokit_primitives::leb128;
use ferrokit_storage::sim::SimMachine;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;

#[tokio::test]
async fn a_shadow_grows_and_shrinks_like_a_map_and_a_scan_misses_nothing() {
    let seed = ferrokit_testing::seed();
    let mut random = SmallRng::seed_from_u64(seed);
    let host = SimMachine::new(seed).threaded_host();
    let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    let mut model = BTreeMap::new();
    let mut unvisited = BTreeSet::new();
    let mut cursor = 0;
    for wanted in [600, 2, 40, 3, 300, 0] {
        while model.len() != wanted {
            let mut shadow = Shadow::open(&store, KeyspaceId(3), b"key").await.unwrap();
            for _ in 0..random.random_range(1..20).min(model.len().abs_diff(wanted)) {
                if model.len() < wanted {
                    let number = random.random_range(0..1000);
                    let width = if number % 10 == 0 { 2000 } else { 1 };
                    let name = format!("{number:width$}").into_bytes();
                    let cell = vec![7; random.random_range(0..200)];
                    shadow.put(&name, &cell).await.unwrap();
                    model.insert(name, cell);
                } else {
                    let (name, cell) = model.pop_first().unwrap();
                    assert_eq!(shadow.get(&name).await.unwrap(), Some(&*cell));
                    shadow.remove(&name).await.unwrap();
                    unvisited.remove(&name);
                }
            }
            assert_eq!(shadow.cell_count(), model.len() as u64);
            let mut visit = |name: &[u8], cell: &[u8]| {
                assert_eq!(model[name], cell);
                unvisited.remove(name);
            };
            cursor = shadow.scan(cursor, model.len() / 6, &mut visit).await.unwrap();
            if cursor == 0 {
                assert!(unvisited.is_empty());
                unvisited.extend(model.keys().cloned());
            }
            let mut batch = WriteBatch::new();
            shadow.save(&mut batch);
            store.write_beside(&batch).await.unwrap();
        }
        let entries = entry_count(&store).await.unwrap() as usize;
        assert!(
            (wanted / 10..=2 * wanted).contains(&entries),
            "{entries} entries for {wanted} cells"
        );
    }
}

#[tokio::test]
async fn a_long_name_that_lies_in_a_bucket_stays_one_cell() {
    let host = SimMachine::new(1).threaded_host();
    let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    let [inline, aliased] = [[1; 2000], [2; 2000]];
    let mut root = vec![0, 1, b'h', 1, 1, 0];
    leb128::push_bytes(&mut root, &inline);
    leb128::push_bytes(&mut root, b"old");
    let mut batch = WriteBatch::new();
    batch.put(SHADOWS, &side_key(KeyspaceId(0), b"key", &[]), &root, None);
    store.write_beside(&batch).await.unwrap();

    let mut shadow = Shadow::open(&store, KeyspaceId(0), b"key").await.unwrap();
    shadow.put(&aliased, b"other").await.unwrap();
    assert_eq!(shadow.get(&inline).await.unwrap(), Some(&b"old"[..]));
    shadow.put(&inline, b"new").await.unwrap();
    assert_eq!(shadow.cell_count(), 2);
    shadow.remove(&inline).await.unwrap();
    assert_eq!(shadow.get(&inline).await.unwrap(), None);
    assert_eq!(shadow.get(&aliased).await.unwrap(), Some(&b"other"[..]));
}
