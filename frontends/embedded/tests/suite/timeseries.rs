//! The handle of a time series.

use ferrokit::timeseries::{Aggregator, Buckets, Filter, Labels, Options, Query, Sample};
use ferrokit::{ErrorKind, block_on};

#[test]
fn a_rule_commits_with_its_source_and_needs_its_destination_locked() {
    block_on(async {
        let kv = ferrokit::open("memory:").await.unwrap();
        let raw = kv.time_series("raw");
        let sums = kv.time_series("sums");
        sums.create(&Options::default()).await.unwrap();
        raw.add(0, 9.0).await.unwrap();
        raw.create_rule("sums", Aggregator::Sum, Buckets::new(10, 0).unwrap()).await.unwrap();
        raw.add(1, 1.5).await.unwrap();

        let mut narrow = kv.transaction(["raw"]).await;
        narrow.time_series("raw").add(2, 2.0).await.unwrap();
        let refused = narrow.time_series("raw").add(10, 0.0).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::NotInTransaction);
        narrow.commit().await.unwrap();

        let mut wide = kv.transaction(["raw", "sums"]).await;
        wide.time_series("raw").add(10, 0.0).await.unwrap();
        assert_eq!(sums.get().await.unwrap(), None);
        wide.commit().await.unwrap();
        assert_eq!(sums.get().await.unwrap(), Some(Sample::new(0, 3.5)));

        raw.delete_rule("sums").await.unwrap();
        assert_eq!(raw.remove(0, 2).await.unwrap(), 3);
        assert_eq!(sums.range(&Query::default()).await.unwrap().len(), 1);
        kv.close().await.unwrap();
    });
}

#[test]
fn the_blocking_handle_counts_and_is_found_by_its_labels() {
    let kv = ferrokit::blocking::open("memory:").unwrap();
    let visits = kv.time_series("visits");
    visits.incr_by(2.0).unwrap();
    let timestamp = visits.incr_by(3.0).unwrap();
    assert_eq!(visits.get().unwrap(), Some(Sample::new(timestamp, 5.0)));
    assert!(visits.add(timestamp, 1.0).is_err());

    let filter = Filter::parse(["page=home"]).unwrap();
    assert_eq!(kv.find_time_series(&filter).unwrap(), []);
    let labels = Some(Labels::new([("page", "home")]).unwrap());
    visits.alter(&Options { labels, ..Options::default() }).unwrap();
    assert_eq!(kv.find_time_series(&filter).unwrap()[0].key, b"visits");

    kv.hash("other").set("a", "b").unwrap();
    assert_eq!(kv.time_series("other").info().unwrap_err().kind(), ErrorKind::WrongType);
    kv.close().unwrap();
}
