//! An item costs few pages, and a write logs little, at any size.

use std::collections::BTreeSet;

use ferrokit_module::store::KeyspaceId;
use ferrokit_probabilistic::{bloom, cuckoo};
use ferrokit_storage::sim::SimMachine;

use crate::case::Case;

const REQUESTS: u64 = 200;

/// What a request costs on average.
#[derive(Debug)]
struct Cost {
    heads: f64,
    pages: f64,
    logged_bytes: u64,
}

fn open() -> Case {
    Case::open("hybridlog:data?memory=64MiB", SimMachine::new(1))
}

/// Sends a request with different numbers for its `#`.
fn cost(case: &Case, request: &str) -> Cost {
    let logged = || case.store.engine().stats().get("log_bytes").unwrap();
    case.meter.take();
    let logged_before = logged();
    for number in 1_000_000..1_000_000 + REQUESTS {
        let reply = case.ask(&request.replace('#', &number.to_string()));
        assert!(!reply.starts_with('-'), "{reply}");
    }
    let accesses = case.meter.take();
    let cost = Cost {
        heads: accesses.heads.len() as f64 / REQUESTS as f64,
        pages: accesses.pages.len() as f64 / REQUESTS as f64,
        logged_bytes: (logged() - logged_before) / REQUESTS,
    };
    println!("{request}: {cost:?}");
    cost
}

#[test]
fn an_item_of_a_bloom_filter_costs_one_page_and_two_after_growth() {
    for (capacity, pages) in [(40_000, 1.0), (20, 2.0)] {
        let case = open();
        case.bloom_add(bloom::Options { capacity, ..Default::default() }, 0..10_000).unwrap();
        assert!((0.99..=pages).contains(&cost(&case, "BF.EXISTS key item#").pages));
        let added = cost(&case, "BF.ADD key item#");
        // Now and then a bucket is split.
        assert!(added.pages <= pages + 0.1 && (1..200).contains(&added.logged_bytes));
        assert_eq!(cost(&case, "BF.ADD key item#").logged_bytes, 0);
    }
}

#[test]
fn an_item_of_a_small_bloom_filter_costs_one_operation_of_the_engine() {
    let case = open();
    case.bloom_add(bloom::Options { capacity: 1000, ..Default::default() }, 0..100).unwrap();
    let added = cost(&case, "BF.ADD key item#");
    assert!(added.heads == 0.0 && (1..100).contains(&added.logged_bytes), "it is one edit");
    assert_eq!(cost(&case, "BF.ADD key item#").logged_bytes, 0);
    assert_eq!(cost(&case, "BF.EXISTS key item#").heads, 1.0);
}

#[test]
fn the_pages_that_commands_read_are_those_that_were_prefetched() {
    let case = open();
    case.check(
        "BF.RESERVE BF 0.01 1000000 => +OK
         CF.RESERVE CF 1000000 => +OK
         CMS.INITBYDIM CMS 100000 3 => +OK",
    );
    for (key, add) in [("BF", "ADD BF #"), ("CF", "ADD CF #"), ("CMS", "INCRBY CMS # 1")] {
        cost(&case, &format!("{key}.{add}"));
        let items = ["first", "second"];
        let commands = items.map(|item| [key.as_bytes(), item.as_bytes()]);
        case.store.prefetch_entries(KeyspaceId(0), &commands);
        let read = if key == "CMS" { "QUERY" } else { "EXISTS" };
        for item in items {
            case.ask(&format!("{key}.{read} {key} {item}"));
        }
        let accesses = case.meter.take();
        let read = BTreeSet::from_iter(accesses.pages);
        assert!(!read.is_empty() && read == BTreeSet::from_iter(accesses.prefetched), "{key}");
    }
}

#[test]
fn a_filter_of_100_gigabytes_takes_only_the_pages_that_have_items() {
    let case = open();
    assert!(cost(&case, "BF.RESERVE key# 0.01 80000000000").logged_bytes < 200);
    assert!(cost(&case, "CF.RESERVE other# 100000000000").logged_bytes < 200);
    assert!(cost(&case, "BF.ADD key1000000 #").logged_bytes < 1200);
    assert_eq!(cost(&case, "BF.EXISTS key1000000 #").pages, 1.0);
    case.check("BF.MEXISTS key1000000 1000007 7 => *2 #t #f");
}

#[test]
fn the_sub_filters_of_a_cuckoo_filter_share_their_pages() {
    for (capacity, items, filters, pages) in [(2048, 8200, 5, 2.2), (1024, 9500, 10, 4.2)] {
        let case = open();
        case.cuckoo_add(cuckoo::Options { capacity, ..Default::default() }, 0..items);
        assert!(case.cuckoo_info().filters >= filters);
        for request in ["CF.EXISTS key item#", "CF.ADD key item#"] {
            let cost = cost(&case, request);
            assert!((0.9..=pages).contains(&cost.pages) && cost.logged_bytes < 200);
        }
    }
}

#[test]
fn an_item_of_a_sketch_costs_a_page_for_each_row() {
    let case = open();
    case.check("CMS.INITBYDIM counts 2000 4 => +OK\nTOPK.RESERVE top 10 1000 4 0.9 => +OK");
    for request in ["CMS.INCRBY counts first# 9", "TOPK.INCRBY top first# 9"] {
        cost(&case, request);
        let cost = cost(&case, &request.replace("first", "second").replace('9', "1"));
        assert!((3.0..=4.2).contains(&cost.pages) && cost.logged_bytes < 400);
    }
}

#[test]
fn an_observation_logs_little_at_any_compression() {
    for compression in [100, 10_000] {
        let case = open();
        case.check(&format!("TDIGEST.CREATE key COMPRESSION {compression} => +OK"));
        let many: String = (0..3000).map(|number| format!(" {number}")).collect();
        case.check(&format!("TDIGEST.ADD key{many} => +OK"));
        let cost = cost(&case, "TDIGEST.ADD key #");
        assert!(cost.pages < 0.5 && cost.logged_bytes < 200);
    }
}
