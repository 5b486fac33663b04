//! Bloom filters keep their error rate and their items.

use std::f64::consts::LN_2;

use ferrokit_module::{Cause, Db};
use ferrokit_probabilistic::bloom::{self, BloomFilter, Layout, Options};
use ferrokit_probabilistic::cause_of;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::case::{Case, KEY, assert_rate, seeded};

/// Adds items, and measures the errors among others.
fn filled(options: Options, items: u64, trials: u64) -> Case {
    let first = seeded();
    let case = Case::in_memory();
    let new = case.bloom_add(options, first..first + items).unwrap();
    assert_eq!(case.bloom_info().items, new);
    assert_eq!(case.bloom_found(first..first + items), items);
    let errors = case.bloom_found(first + items..first + items + trials);
    assert_rate(errors, trials, options.error_rate);
    case
}

#[test]
fn a_full_filter_keeps_its_error_rate() {
    for (error_rate, trials) in [(0.1, 5_000), (0.001, 60_000)] {
        // Without growth the blocks use the whole rate, and the filter is full only at the last item.
        filled(
            Options { error_rate, capacity: 20_000, expansion: 0, ..Options::default() },
            20_000,
            trials,
        );
    }
}

#[test]
fn one_percent_takes_at_most_15_percent_more_than_the_optimal_bits() {
    let options = Options { capacity: 30_000, ..Options::default() };
    let case = filled(options, options.capacity, 30_000);
    let optimal_bytes = options.capacity as f64 * -options.error_rate.log2() / LN_2 / 8.0;
    let stored = case.run(async |db| Ok(db.read_value::<BloomFilter>(KEY).await?.stored_bytes()));
    let ratios =
        [case.bloom_info().bytes as f64, stored.unwrap() as f64].map(|it| it / optimal_bytes);
    println!("bits, and stored bytes: {ratios:.3?} times the optimum");
    assert!(ratios.iter().all(|ratio| (1.0..1.15).contains(ratio)));
}

#[test]
fn a_filter_that_has_grown_keeps_its_error_rate() {
    let case = filled(Options::default(), 20_000, 20_000);
    let info = case.bloom_info();
    assert_eq!((info.filters, info.capacity), (8, 25_500));
    assert!(info.bytes < 3 * 20_000 + 200, "{info:?}");
    filled(Options { layout: Layout::Classic, capacity: 500, ..Options::default() }, 1_500, 3_000);
}

/// Fingerprints of one byte have no bits left after seven splits. Real ones need 500 million items.
#[test]
fn a_fingerprint_that_has_used_up_its_bits_is_still_found() {
    let case = Case::in_memory();
    case.bloom_add(Options { capacity: 1, ..Options::default() }, 0..0).unwrap();
    let shorten = async |db: &mut Db<'_>| {
        let mut value = db.write_value::<BloomFilter>(KEY).await?;
        let mut state = value.state().to_vec();
        let width = state.len() - 9;
        state[width] = 1;
        value.set_state(&state);
        value.commit("shorten").await
    };
    case.run(shorten).unwrap();
    case.bloom_add(Options::default(), 0..20).unwrap();
    // Each pass pretends that the table is about to split, since such a filter claims most items.
    for buckets in 1..600_u64 {
        let advance = async |db: &mut Db<'_>| {
            let mut value = db.write_value::<BloomFilter>(KEY).await?;
            let mut state = value.state().to_vec();
            *state.last_chunk_mut().unwrap() = (160 * buckets - 1).to_le_bytes();
            value.set_state(&state);
            value.commit("advance").await
        };
        case.run(advance).unwrap();
        let mut candidates = 1000 * buckets..;
        candidates
            .find(|it| case.bloom_add(Options::default(), *it..it + 1).unwrap() == 1)
            .unwrap();
    }
    assert_eq!(case.bloom_found(0..20), 20);
}

#[test]
fn chunks_copy_a_filter_of_either_layout() {
    for layout in [Layout::Blocked, Layout::Classic] {
        let original = Case::in_memory();
        original
            .bloom_add(Options { layout, capacity: 300, ..Options::default() }, 0..1000)
            .unwrap();
        let copy = Case::in_memory();
        copy.bloom_add(Options::default(), 5000..5500).unwrap();
        let load = |iterator, data: &[u8]| {
            copy.run(async |db| bloom::load_chunk(db, KEY, iterator, data).await)
        };
        for chunk in original.bloom_chunks() {
            load(chunk.iterator, &chunk.data).unwrap();
            let outside = load(chunk.iterator + (1 << 40), &chunk.data).unwrap_err();
            assert_eq!(cause_of(&outside), Some(Cause::InvalidArgument));
        }
        assert_eq!(copy.dump(), original.dump());
        assert_eq!(copy.bloom_found(0..1000), 1000);
    }
}

#[test]
fn a_crash_keeps_each_addition_whole_or_not_at_all() {
    for url in ["hybridlog:data?memory=256KiB&page=16KiB", "lsm:data?memtable=64KiB"] {
        let seed = seeded();
        let options = Options { capacity: 1000, error_rate: 1e-12, ..Options::default() };
        let mut case = Case::open(url, SimMachine::new(seed));
        case.bloom_add(options, 0..0).unwrap();
        let mut kept = 0;
        for step in 0..12 {
            case.machine.crash_at(case.machine.io_count() + step % 4);
            let outcome = case.bloom_add(options, kept..kept + 250);
            case = Case::open(url, case.machine.crash(CrashMode::Random(seed + step)));
            let found = case.bloom_found(kept..kept + 250);
            assert!(found == 250 || found == 0 && outcome.is_err(), "{url}: {found}");
            case.bloom_add(options, kept..kept + 250).unwrap();
            kept += 250;
            assert_eq!(case.bloom_info().items, kept);
        }
        assert_eq!(case.bloom_found(0..kept), kept);
    }
}

#[test]
fn the_commands_answer_as_documented() {
    Case::in_memory().check(
        "BF.RESERVE small 0.0001 2 NONSCALING => +OK
         BF.RESERVE small 0.0001 2 => -ERR item exists
         BF.MADD small a a b c a => *5 #t #f #t -ERR non scaling filter is full #f
         BF.ADD small c => -ERR non scaling filter is full
         BF.MEXISTS small a c => *2 #t #f
         BF.INFO small expansion => %1 +Expansion rate _
         BF.INFO small colour => -Invalid information value
         BF.INSERT key NOCREATE ITEMS a => -ERR not found
         BF.INSERT key EXPANSION 1 ERROR 0.0001 CAPACITY 2 ITEMS a b c d e => *5 #t #t #t #t #t
         BF.INFO key CAPACITY => %1 +Capacity :6
         BF.INFO key FILTERS => %1 +Number of filters :3
         BF.CARD key => :5
         BF.CARD absent => :0
         BF.EXISTS absent a => #f
         CF.ADD other a => #t
         BF.EXISTS other a => #f
         BF.RESERVE new 1 10 => -ERR error rate must be between 0 and 1, exclusive
         BF.RESERVE new 0.1 0 => -ERR (capacity should be larger than 0)
         BF.RESERVE new 0.1 10 EXPANSION => -ERR bad expansion
         BF.RESERVE new 0.1 10 NONSCALING EXPANSION 2 => -Nonscaling filters cannot expand
         BF.RESERVE new 0.1 10 NONSCALNG => -Unknown argument received
         BF.RESERVE new 0.1 9223372036854775807 => -ERR the filter or sketch would be larger than 1 TiB
         BF.RESERVE new 1e-300 1 => +OK
         BF.LOADCHUNK key 1 junk => -ERR received bad data",
    );
}

#[test]
fn single_commands_on_a_small_filter_do_what_the_others_do() {
    let first = seeded();
    for settings in ["0.01 20", "0.01 20 NONSCALING", "0.001 1000", "0.01 40000"] {
        let [single, many] = [Case::in_memory(), Case::in_memory()];
        for case in [&single, &many] {
            case.check(&format!("BF.RESERVE key {settings} => +OK"));
        }
        for number in (first..first + 300).flat_map(|number| [number, number / 2]) {
            for (of_one, of_many) in [("BF.EXISTS", "BF.MEXISTS"), ("BF.ADD", "BF.MADD")] {
                let reply = single.ask(&format!("{of_one} key {number}"));
                assert_eq!(many.ask(&format!("{of_many} key {number}")), format!("*1 {reply}"));
            }
        }
        assert_eq!(single.dump(), many.dump(), "{settings}");
    }
}
