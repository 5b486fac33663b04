//! The handles of filters and sketches.

use ferrokit::probabilistic::{Added, Dimensions, MergeOptions, TopKOptions};
use ferrokit::{ErrorKind, Reason, block_on};

#[test]
fn filters_and_sketches_commit_with_their_transaction() {
    block_on(async {
        let kv = ferrokit::open("memory:").await.unwrap();
        kv.t_digest("part").create(100).await.unwrap();
        kv.t_digest("part").add(&[1.0, 2.0, 9.0]).await.unwrap();

        let mut transaction = kv.transaction(["seen", "part", "whole"]).await;
        let added = transaction.bloom_filter("seen").add_all(&["a", "a"]).await.unwrap();
        assert_eq!(added, [Added::New, Added::Present]);
        let options = MergeOptions::default();
        transaction.t_digest("whole").merge(&["part"], options).await.unwrap();
        let refused = transaction.t_digest("whole").merge(&["other"], options).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::NotInTransaction);
        assert!(!kv.bloom_filter("seen").contains("a").await.unwrap());
        transaction.commit().await.unwrap();

        assert_eq!(
            kv.bloom_filter("seen").contains_each(&["a", "b"]).await.unwrap(),
            [true, false]
        );
        assert_eq!(kv.t_digest("whole").distribution().await.unwrap().by_rank(1), 2.0);
        kv.close().await.unwrap();
    });
}

#[test]
fn the_blocking_handles_count_and_remove() {
    let kv = ferrokit::blocking::open("memory:").unwrap();
    let filter = kv.cuckoo_filter("filter");
    filter.add_all(&["a", "a"]).unwrap();
    assert_eq!(filter.add_if_absent("a").unwrap(), Added::Present);
    assert!(filter.remove("a").unwrap());
    let copy = kv.cuckoo_filter("copy");
    let mut iterator = 0;
    while let Some(chunk) = filter.next_chunk(iterator).unwrap() {
        copy.load_chunk(&chunk).unwrap();
        iterator = chunk.iterator;
    }
    assert_eq!(copy.count("a").unwrap(), 1);

    let counts = kv.count_min_sketch("counts");
    assert_eq!(counts.count("a").unwrap_err().reason(), Some(Reason::NoSuchKey));
    counts.create(Dimensions { width: 100, depth: 3 }).unwrap();
    counts.incr_by("a", 2).unwrap();
    counts.merge(&[("counts", 3)]).unwrap();
    assert_eq!(counts.count("a").unwrap(), 6);

    let top = kv.top_k("top");
    top.create(&TopKOptions::new(1)).unwrap();
    top.incr_by("a", 1).unwrap();
    assert_eq!(top.incr_by("b", 5).unwrap(), Some(b"a".to_vec()));
    assert_eq!(top.list().unwrap()[0].count, 5);
    assert_eq!(kv.bloom_filter("top").info().unwrap_err().kind(), ErrorKind::WrongType);
    kv.close().unwrap();
}
