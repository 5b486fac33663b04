//! Refusals have a reason, and keep their kind.

use ferrokit::search::{Definition, Field, Metric, Search, Source, VectorOptions, nearest};
use ferrokit::timeseries::{Aggregator, Buckets, Options};
use ferrokit::vector_sets::{Filter, Probe, SearchOptions};
use ferrokit::{Error, ErrorKind, Reason, Result, blocking};

#[track_caller]
fn assert_refused<T>(outcome: Result<T>, reason: Reason) {
    let error = outcome.map(drop).unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::Refused, Some(reason)), "{error}");
}

#[test]
fn of_collections_and_transactions() -> Result<()> {
    let kv = blocking::open("memory:")?;
    kv.list("list").push_back("")?;
    assert_refused(kv.list("list").set(1, ""), Reason::OutOfRange);
    assert_eq!(kv.get("list").unwrap_err().reason(), None);
    assert_refused(kv.sorted_set("board").add("", f64::NAN), Reason::NotFinite);
    let id = kv.stream("log").add([("a", "b")])?;
    assert_refused(kv.stream("log").add_with_id(id, [("a", "b")]), Reason::StreamIdTooSmall);
    assert_refused(kv.stream("log").add([("", ""); 0]), Reason::InvalidArgument);
    assert_refused(kv.transact(|txn| txn.clone().commit()), Reason::CommitInsideTransact);
    assert_refused(kv.transact(|txn| Ok(txn.clone()))?.get("key"), Reason::TransactionEnded);
    Ok(())
}

#[test]
fn of_documents() -> Result<()> {
    let document = blocking::open("memory:")?.json("document");
    assert_refused(document.set("$", "{"), Reason::InvalidJson);
    assert_refused(document.set("$[", "1"), Reason::InvalidPath);
    assert_refused(document.toggle("$.on"), Reason::NoSuchKey);
    document.set("$", "[]")?;
    assert_refused(document.insert("$", 5, "1"), Reason::OutOfRange);
    Ok(())
}

#[test]
fn of_indexes() -> Result<()> {
    let kv = blocking::open("memory:")?;
    let index = kv.index("index");
    let vector = Field::vector("v", VectorOptions::hnsw(2, Metric::Cosine));
    let definition = Definition::new(Source::Hash, "", [Field::numeric("n"), vector]);
    assert_refused(index.search(Search::new("*")), Reason::NoSuchIndex);
    assert_refused(index.remove(), Reason::NoSuchIndex);
    index.create(definition.clone())?;
    assert_refused(index.create(definition), Reason::IndexExists);
    assert_refused(index.search(Search::new("@n:[")), Reason::InvalidQuery);
    assert_refused(index.search(Search::new("@m:[1 2]")), Reason::NoSuchField);
    assert_refused(index.search(nearest("*", "v", &[1.0], 1)), Reason::DimensionMismatch);
    assert_refused(kv.index("alias").remove_alias(), Reason::NoSuchAlias);
    kv.hash("hash").set("n", "1")?;
    assert_refused(index.search_as::<u8>(Search::new("*")), Reason::InvalidArgument);
    Ok(())
}

#[test]
fn of_time_series() -> Result<()> {
    let kv = blocking::open("memory:")?;
    let series = kv.time_series("series");
    assert_refused(series.get(), Reason::NoSuchSeries);
    series.add(1, 1.0)?;
    assert_refused(series.create(&Options::default()), Reason::KeyExists);
    assert_refused(series.add(1, 2.0), Reason::DuplicateSample);
    kv.time_series("sums").create(&Options::default())?;
    assert_refused(series.delete_rule("sums"), Reason::NoSuchRule);
    let create_rule = || series.create_rule("sums", Aggregator::Sum, Buckets::new(10, 0)?);
    create_rule()?;
    assert_refused(create_rule(), Reason::RuleConflict);
    Ok(())
}

#[test]
fn of_vector_sets() -> Result<()> {
    let set = blocking::open("memory:")?.vector_set("set");
    set.add("a", &[1.0, 0.0])?;
    assert_refused(set.add("b", &[1.0]), Reason::DimensionMismatch);
    assert_refused(
        set.search(Probe::Element(b"b"), SearchOptions::default()),
        Reason::NoSuchElement,
    );
    assert_refused(Filter::parse("(").map_err(Error::from), Reason::InvalidQuery);
    Ok(())
}
