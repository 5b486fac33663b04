//! Queries beside writes, and beside each other.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_module::store::{ClientId, KeyspaceId, Tally};
use ferrokit_primitives::pace::pausing_waker;
use ferrokit_search::{self as search, Definition, Field, Query, Search, SortBy, Source};

use crate::case::{Case, INDEX, until};

#[test]
fn each_writer_finds_its_last_write_and_a_changing_document_is_never_lost() {
    let case = Case::indexing([Field::tag("side"), Field::numeric("step"), Field::text("text")]);
    (0..3).for_each(|it| case.set(&format!("key{it}"), &[("side", "left"), ("text", "left")]));
    let is_done = AtomicBool::new(false);
    let write = |writer: u32| {
        for step in (1000 * writer..).take(200) {
            let side = ["left", "right"][step as usize % 2];
            case.set(
                &format!("key{writer}"),
                &[("side", side), ("text", side), ("step", &step.to_string())],
            );
            assert_eq!(case.count(&format!("@step:[{step}] @side:{{{side}}} {side}")), 1);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                assert_eq!(case.count("@side:{left} | right"), 3);
                assert_eq!(case.count("@side:{left} @side:{right}"), 0);
            }
        });
        let writers = [0, 1, 2].map(|writer| scope.spawn(move || write(writer)));
        let outcomes = writers.map(|writer| writer.join());
        is_done.store(true, Ordering::SeqCst);
        outcomes.into_iter().for_each(Result::unwrap);
    });
}

/// It must read every document, because the field is not sortable.
fn slow_search(timeout: Duration) -> Search {
    let mut query = Query::new("@group:{old}");
    query.timeout = Some(timeout);
    Search::new(query).sorted(SortBy::ascending("group")).limit(0, 5000).returning(&[])
}

fn many_old(case: &Case) {
    case.create(Definition::new(Source::Hash, "", [Field::tag("group")]));
    (0..3000).for_each(|number| case.set(&format!("old{number}"), &[("group", "old")]));
    assert_eq!(case.count("*"), 3000);
}

/// Polls a search until it ends, and calls `between` at each of its pauses.
fn interleave(
    case: &Case,
    search: Search,
    mut between: impl FnMut(),
) -> ferrokit_module::Result<search::Hits> {
    let mut tally = Tally::default();
    let mut db = case.store().db(KeyspaceId(0), ClientId(2), &mut tally);
    let mut searching = pin!(search::search(&mut db, INDEX, search));
    let waker = pausing_waker();
    loop {
        match searching.as_mut().poll(&mut Context::from_waker(waker)) {
            Poll::Ready(hits) => return hits,
            Poll::Pending => between(),
        }
    }
}

#[test]
fn a_long_search_lets_others_write_and_search_and_keeps_its_ids() {
    let mut case = Case::new("memory:", 1);
    many_old(&case);
    case.stop_jobs();
    let mut pauses = 0;
    let replace_one = || {
        case.run(async |db| db.delete(&[format!("old{pauses}").as_bytes()]).await).unwrap();
        case.set(&format!("new{pauses}"), &[("group", "new")]);
        pauses += 1;
        assert_eq!(case.count("@group:{new}"), pauses);
    };
    let hits = interleave(&case, slow_search(Duration::ZERO), replace_one).unwrap().hits;
    assert!(pauses > 5, "{pauses}");
    assert!(hits.len() as u64 >= 3000 - pauses);
    assert!(hits.iter().all(|hit| hit.key.starts_with(b"old")));
}

#[test]
fn a_timeout_is_an_error_or_cuts_the_result_short() {
    for parameters in [&[("search-on-timeout", "fail")], &[("search-on-timeout", "return")]] {
        let mut case = Case::with("memory:", 1, parameters);
        many_old(&case);
        case.stop_jobs();
        match interleave(&case, slow_search(Duration::from_secs(100)), || case.skip(60_000)) {
            Ok(hits) => assert!(parameters[0].1 == "return" && hits.has_timed_out),
            Err(refusal) => {
                assert!(parameters[0].1 == "fail" && refusal.to_string().contains("Timeout"))
            }
        }
    }
}

#[test]
fn a_large_database_is_indexed_in_the_background() {
    let mut case = Case::new("memory:", 1);
    (0..11_000).for_each(|number| case.set(&number.to_string(), &[("number", "1")]));
    case.create(Definition::new(Source::Hash, "", [Field::numeric("number")]));
    until("it is built", || case.statistics().progress.is_none());
    assert_eq!(case.count("@number:[1]"), 11_000);

    case.stop_jobs();
    case.run(async |db| search::alter(db, INDEX, vec![Field::tag("tag")]).await).unwrap();
    case.set("new", &[("tag", "a")]);
    assert_eq!(case.count("@tag:{a} | @number:[1]"), 11_001);
    assert!(case.statistics().progress.is_some_and(|share| share < 0.1));
}

#[test]
fn a_temporary_index_goes_with_its_documents_when_it_is_not_used() {
    let case = Case::new("memory:", 1);
    let mut definition = Definition::new(Source::Hash, "a", [Field::tag("tag")]);
    definition.temporary_seconds = Some(100);
    case.create(definition);
    ["a", "b"].iter().for_each(|key| case.set(key, &[("tag", "x")]));
    assert_eq!(case.count("*"), 1);
    until("it is dropped", || {
        case.skip(10_000);
        case.store().wake_jobs();
        case.run(search::list).unwrap().is_empty()
    });
    assert_eq!(case.run(async |db| db.exist(&[b"a", b"b"], false).await).unwrap(), 1);
}
