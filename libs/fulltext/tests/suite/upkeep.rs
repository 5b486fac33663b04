//! Steps, merges, and the size of an index.

use ferrokit_fulltext::{Index, Options, Query};
use roaring::RoaringBitmap;

use crate::support::{Scratch, count_steps, found, index_of, merge_all, phrase, put, save, word};

#[test]
fn long_work_takes_many_steps_and_short_work_one() {
    let mut index = index_of(&[]);
    for id in 0..8192 {
        put(&mut index, id, &format!("x y x y x y w{id}"));
        if id % 2048 == 2047 {
            merge_all(&mut index);
        }
    }
    let snapshot = index.snapshot();
    let steps =
        |query: Query, filter| count_steps(snapshot.top(&query, &Options::default(), filter, 10));
    // Neither finds anything.
    assert!(steps(phrase("x x"), None) > 10);
    assert!(steps(Query::Suffix("z".into()), None) > 10);
    assert_eq!(steps(Query::And(vec![word("x"), word("w5000")]), None), 1);
    assert_eq!(steps(Query::Prefix("w500".into()), None), 1);
    let few = RoaringBitmap::from([3, 8000]);
    assert_eq!(steps(phrase("x y"), Some(&few)), 1);

    (0..4000).for_each(|id| assert!(index.remove(id)));
    assert!(count_steps(index.plan_merge().unwrap()) > 10);
}

#[test]
fn a_merge_leaves_later_writes_to_other_merges() {
    let scratch = Scratch::new();
    let mut index = scratch.index();
    (0..40).for_each(|id| put(&mut index, id, "old"));
    assert!(index.is_behind());
    let slow = index.plan_merge().unwrap();
    assert!(!index.is_behind() && !index.wants_merge());
    (1..40).for_each(|id| put(&mut index, id, "new"));
    merge_all(&mut index);
    let merged = slow.finish().unwrap();
    index.install(&merged);
    index.install(&merged);
    assert_eq!(found(&index, &word("old")), [0]);
    assert_eq!(
        index.snapshot().top(&Query::All, &Options::default(), None, 0).finish().unwrap().total,
        40
    );
}

#[test]
fn memory_and_disk_level_off_under_churn() {
    let scratch = Scratch::new();
    let mut index = scratch.index();
    let round = |index: &mut Index, number: u32| {
        for step in 0..300 {
            let id = step * 7 % 300;
            put(index, id, &format!("common r{number}x{id} r{number}y{id}"));
            merge_all(index);
        }
        save(index);
        let statistics = index.snapshot().statistics();
        assert!(statistics.memory_bytes < 30_000, "{statistics:?}");
        assert!(statistics.records < 900 * 4 / 3 + 30, "{statistics:?}");
        scratch.bytes()
    };
    let first = round(&mut index, 0);
    for number in 1..5 {
        assert!(round(&mut index, number) < 2 * first);
    }
    (0..300).for_each(|id| assert!(index.remove(id)));
    merge_all(&mut index);
    save(&index);
    assert_eq!(scratch.bytes(), 0);
    assert_eq!(index.snapshot().memory_bytes(), 0);
}
