//! Values of Redis are imported, and the same commands make the same bytes here.
//!
//! `../fixtures/redis-*.dump` are replies to DUMP of RedisBloom 2.8.2, after the commands that each test
//! repeats.

use ferrokit_probabilistic::bloom::{self, Layout};
use ferrokit_probabilistic::{Chunk, cuckoo};

use crate::case::{Case, KEY, assert_rate};

pub(crate) const BLOOM: &[u8] = include_bytes!("../fixtures/redis-bloom.dump");
pub(crate) const CUCKOO: &[u8] = include_bytes!("../fixtures/redis-cuckoo.dump");
pub(crate) const COUNT_MIN: &[u8] = include_bytes!("../fixtures/redis-count-min.dump");
pub(crate) const TOP_K: &[u8] = include_bytes!("../fixtures/redis-top-k.dump");
pub(crate) const T_DIGEST: &[u8] = include_bytes!("../fixtures/redis-t-digest.dump");

#[test]
fn a_bloom_filter_has_its_members_and_goes_on_growing() {
    let imported = Case::restored(BLOOM);
    assert_eq!(imported.bloom_found(0..1000), 1000);
    assert_rate(imported.bloom_found(1000..3000), 2000, 0.01);

    let replayed = Case::in_memory();
    let options = bloom::Options { layout: Layout::Classic, ..Default::default() };
    replayed.bloom_add(options, 0..1000).unwrap();
    assert_eq!(replayed.bloom_chunks(), imported.bloom_chunks());

    imported.bloom_add(options, 1000..1600).unwrap();
    assert_eq!((imported.bloom_found(0..1600), imported.bloom_info().filters), (1600, 5));
}

#[test]
fn a_cuckoo_filter_has_its_members_in_the_same_slots() {
    let imported = Case::restored(CUCKOO);
    assert_eq!(imported.cuckoo_found((0..1000_u64).filter(|it| !it.is_multiple_of(3))), 666);

    let replayed = Case::in_memory();
    replayed.cuckoo_add(cuckoo::Options { capacity: 256, ..Default::default() }, 0..1000);
    (0..1000)
        .step_by(3)
        .for_each(|number| replayed.check(&format!("CF.DEL key item{number} => #t")));
    assert_eq!(replayed.cuckoo_chunks(), imported.cuckoo_chunks());
}

#[test]
fn a_count_min_sketch_has_the_same_counters() {
    let replayed = Case::in_memory();
    replayed.check("CMS.INITBYDIM key 200 4 => +OK");
    (0..100)
        .for_each(|number| drop(replayed.ask(&format!("CMS.INCRBY key item{number} {number}"))));
    let imported = Case::restored(COUNT_MIN);
    imported.check("CMS.QUERY key item7 item99 => *2 :7 :99");
    assert_eq!(imported.dump(), replayed.dump());
}

#[test]
fn a_top_k_sketch_has_its_list_and_its_counters() {
    Case::restored(TOP_K).check(
        "TOPK.LIST key WITHCOUNT => *10 item9 :91 item8 :81 item7 :71 item6 :61 item5 :51
         TOPK.COUNT key item2 => *1 :21
         TOPK.INCRBY key item2 40 item9 1 => *2 item5 _
         TOPK.QUERY key item2 item5 => *2 #t #f",
    );
}

#[test]
fn a_digest_has_its_quantiles() {
    let case = Case::restored(T_DIGEST);
    case.check("TDIGEST.QUANTILE key 0 1 => *2 ,0 ,9999\nTDIGEST.RANK key 1e9 => *1 :10000");
    let median: f64 = case.ask("TDIGEST.QUANTILE key 0.5")["*1 ,".len()..].parse().unwrap();
    assert!((median - 5000.0).abs() < 50.0, "{median}");
}

/// What RedisBloom answers to SCANDUMP after `CF.RESERVE key 8` or `BF.RESERVE key 0.1 10`, and the
/// addition of `item1`.
#[test]
fn the_chunks_of_redis_are_loaded_and_written() {
    let chunks = |header: &[&[u8]], data: &[u8]| {
        [Chunk { iterator: 1, data: header.concat() }, Chunk { iterator: 9, data: data.to_vec() }]
    };
    let [zero, one, four, eight, ten, bits] = [0, 1, 4, 8, 10, 64].map(u64::to_le_bytes);
    let [filters, options, expansion, hashes] = [1, 5, 2, 5].map(u32::to_le_bytes);
    let [error_rate, per_item] = [0.05, 6.235_224_229_572_688_5].map(f64::to_le_bytes);

    let of_cuckoo =
        chunks(&[&one, &four, &zero, &one, &[2, 0, 20, 0, 1, 0]], &[0, 0, 0, 0, 7, 0, 0, 0]);
    let case = Case::in_memory();
    for Chunk { iterator, data } in &of_cuckoo {
        case.run(async |db| cuckoo::load_chunk(db, KEY, *iterator, data).await).unwrap();
    }
    assert_eq!((case.cuckoo_found(0..3), case.cuckoo_chunks()), (1, of_cuckoo.to_vec()));

    let chain = [&one[..], &filters, &options, &expansion].concat();
    let header = [&chain[..], &eight, &bits, &one, &error_rate, &per_item, &hashes, &ten, &[0]];
    let of_bloom = chunks(&header, &[1, 8, 0, 128, 0, 4, 32, 0]);
    let case = Case::in_memory();
    for Chunk { iterator, data } in &of_bloom {
        case.run(async |db| bloom::load_chunk(db, KEY, *iterator, data).await).unwrap();
    }
    assert_eq!((case.bloom_found(0..3), case.bloom_chunks()), (1, of_bloom.to_vec()));
}
