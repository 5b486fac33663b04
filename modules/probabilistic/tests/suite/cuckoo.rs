//! Cuckoo filters keep their error rate and their items, also through removals.

use ferrokit_probabilistic::cuckoo::{self, Options};

use crate::case::{Case, KEY, assert_rate, item, seeded};

#[test]
fn each_sub_filter_adds_the_documented_error_rate() {
    let first = seeded();
    for (bucket_size, expansion) in [(1, 1), (3, 1), (4, 2)] {
        let case = Case::in_memory();
        let options = Options { bucket_size, expansion, ..Options::default() };
        case.cuckoo_add(options, first..first + 2000);
        assert_eq!(case.cuckoo_found(first..first + 2000), 2000);
        let filters = case.cuckoo_info().filters;
        assert!(filters > 1);
        let promised = f64::from(filters) * f64::from(bucket_size) * 2.0 / 255.0;
        assert_rate(case.cuckoo_found(first + 2000..first + 6000), 4000, promised);
    }
}

#[test]
fn removals_keep_the_other_items_and_shrink_the_filter() {
    let case = Case::in_memory();
    // More sub-filters than share a block.
    case.cuckoo_add(Options { capacity: 16, ..Options::default() }, 0..560);
    assert!(case.cuckoo_info().filters > 32);
    for number in 20..560 {
        assert_eq!(case.ask(&format!("CF.DEL key item{number}")), "#t");
    }
    assert_eq!(case.cuckoo_found(0..20), 20);
    let info = case.cuckoo_info();
    assert!(info.items == 20 && info.filters <= 3, "{info:?}");
}

#[test]
fn a_full_filter_loses_no_item_to_a_failed_addition() {
    let case = Case::in_memory();
    case.check("CF.RESERVE key 64 EXPANSION 0 MAXITERATIONS 50 => +OK");
    let is_taken = |number: &u64| case.ask(&format!("CF.ADD key item{number}")) == "#t";
    let taken: Vec<u64> = (0..200).filter(is_taken).collect();
    assert!((56..=64).contains(&taken.len()), "{}", taken.len());
    assert_eq!(case.cuckoo_found(taken.iter().copied()), taken.len() as u64);
}

#[test]
fn chunks_copy_a_filter() {
    let original = Case::in_memory();
    original.cuckoo_add(Options { capacity: 300, bucket_size: 3, ..Options::default() }, 0..1000);
    let copy = Case::in_memory();
    for chunk in original.cuckoo_chunks() {
        copy.run(async |db| cuckoo::load_chunk(db, KEY, chunk.iterator, &chunk.data).await)
            .unwrap();
    }
    assert_eq!(copy.cuckoo_info(), original.cuckoo_info());
    assert_eq!(copy.cuckoo_found(0..1000), 1000);
    let count = copy.run(async |db| cuckoo::Reader::open(db, KEY).await?.count(&item(7)).await);
    assert_eq!(count.unwrap(), 1);
}

#[test]
fn the_commands_answer_as_documented() {
    let case = Case::in_memory();
    case.check(
        "CF.RESERVE small 2 BUCKETSIZE 1 EXPANSION 0 => +OK
         CF.INSERT small ITEMS 1 1 1 => *3 #t #t :-1
         CF.INSERTNX small ITEMS 1 2 => *2 :0 :-1
         CF.ADD small 1 => -Filter is full
         CF.COUNT small 1 => :2
         CF.DEL small 1 => #t
         CF.DEL small 2 => #f
         CF.ADDNX small 1 => #f
         CF.MEXISTS small 1 2 => *2 #t #f
         CF.COMPACT small => +OK
         CF.DEL absent 1 => -Not found
         CF.COUNT absent 1 => :0
         CF.INSERT absent CAPACITY 1000 NOCREATE ITEMS a => -ERR not found
         CF.RESERVE new 3 => -Capacity must be at least (BucketSize * 2)
         CF.RESERVE new 99 BUCKETSIZE 0 => -BUCKETSIZE: value must be an integer between 1 and 255, inclusive.
         CF.RESERVE new 9223372036854775807 => -ERR the filter or sketch would be larger than 1 TiB
         CF.RESERVE new 1000 EXPANSION 3 MAXITERATIONS 5 BUCKETSIZE 3 BUCKETSIZE 8 => +OK
         CF.DEBUG new => bktsize:3 buckets:512 items:0 deletes:0 filters:1 max_iterations:5 expansion:4
         CF.RESERVE key 4 => +OK",
    );
    let replies: Vec<_> =
        (0..140).map(|number| case.ask(&format!("CF.ADD key {number}"))).collect();
    assert_eq!(replies[139], "-Maximum expansions reached");
    assert_eq!(case.cuckoo_info().filters, 32);
}
