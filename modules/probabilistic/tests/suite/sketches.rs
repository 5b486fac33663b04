//! Count-min sketches, top-k sketches and t-digests keep their accuracy.

use ferrokit_engine::UnixMillis;
use ferrokit_module::Db;
use ferrokit_probabilistic::count_min::{self, Dimensions};
use ferrokit_probabilistic::t_digest::{self, MergeOptions};
use ferrokit_probabilistic::top_k;
use ferrokit_storage::sim::SimMachine;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, KEY, assert_rate, item, seeded};

#[test]
fn a_count_is_never_too_low_and_seldom_above_its_error() {
    const ITEMS: u64 = 2000;
    let error = 0.01;
    let probability = 0.05;
    let first = seeded();
    // A few heavy items are what makes a counter miss by much.
    let count_of = |number: u64| if number < 90 { 10_000 } else { 1 + number % 5 };
    let measure = async |db: &mut Db<'_>| {
        count_min::create(db, KEY, Dimensions::for_error(error, probability)?).await?;
        let mut sketch = count_min::Writer::open(db, KEY).await?;
        for number in 0..ITEMS {
            sketch.add(&item(first + number), count_of(number)).await?;
        }
        sketch.commit().await?;
        let mut sketch = count_min::Reader::open(db, KEY).await?;
        let allowed = error * sketch.info().count as f64;
        let mut misses = 0;
        for number in 0..ITEMS {
            let estimate = u64::from(sketch.count(&item(first + number)).await?);
            misses += u64::from(estimate.checked_sub(count_of(number)).unwrap() as f64 > allowed);
        }
        Ok(misses)
    };
    assert_rate(Case::in_memory().run(measure).unwrap(), ITEMS, probability);
}

#[test]
fn the_commands_of_count_min_sketches_answer_as_documented() {
    Case::in_memory().check(
        "CMS.INITBYPROB a 0.003 0.01 => +OK
         CMS.INFO a => %3 +width :667 +depth :7 +count :0
         CMS.INITBYDIM a 1 1 => -CMS: key already exists
         CMS.INITBYDIM b 667 7 => +OK
         CMS.INITBYDIM c 667 6 => +OK
         CMS.INCRBY a x 3 y 5 x 1 => *3 :3 :5 :4
         CMS.INCRBY a x 3 y -5 => -CMS: Number cannot be negative
         CMS.INCRBY b z 2 => *1 :2
         CMS.MERGE b 2 a a WEIGHTS 3 -1 => +OK
         CMS.QUERY b x y z => *3 :8 :10 :0
         CMS.MERGE b 2 b a WEIGHTS 1 -3 => -CMS: MERGE overflow
         CMS.MERGE b 2 b a => +OK
         CMS.INFO b => %3 +width :667 +depth :7 +count :27
         CMS.MERGE b 1 c => -CMS: width/depth is not equal
         CMS.MERGE b 1 absent => -CMS: key does not exist
         CMS.MERGE b 2 a => -CMS: wrong number of keys
         CMS.MERGE b 1 a WEIGHTS => -CMS: wrong number of keys/weights
         CMS.INCRBY c x 4294967294 x 7 => *2 :4294967294 -CMS: INCRBY overflow
         CMS.INITBYDIM huge 4294967295 60 => +OK
         CMS.INCRBY huge x 2 => *1 :2
         CMS.MERGE huge 2 huge huge => +OK
         CMS.QUERY huge x => *1 :4",
    );
}

#[test]
fn a_merge_may_be_larger_than_a_batch_and_keeps_the_expiry() {
    let case = Case::open("hybridlog:data?memory=8MiB", SimMachine::new(1));
    let batch_bytes = case.store.engine().capabilities().max_batch_bytes;
    let items: Vec<_> = (0..batch_bytes as u64 / 256 / 3).map(item).collect();
    let dimensions = count_min::Dimensions { width: u32::MAX, depth: 4 };
    let expire_at = UnixMillis(1 << 50);
    case.run(async |db| {
        count_min::create(db, b"source", dimensions).await?;
        for items in items.chunks(100) {
            let mut sketch = count_min::Writer::open(db, b"source").await?;
            for item in items {
                sketch.add(item, 1).await?;
            }
            sketch.commit().await?;
        }
        db.copy(b"source", (db.keyspace(), KEY), false).await?;
        db.expire(KEY, expire_at, Default::default()).await?;
        count_min::merge(db, KEY, &[(b"source", 3)]).await?;
        let kept = db.read_value::<count_min::CountMinSketch>(KEY).await?.expire_at();
        assert_eq!(kept, Some(expire_at));
        let mut sketch = count_min::Reader::open(db, KEY).await?;
        for item in items.iter().step_by(50) {
            assert_eq!(sketch.count(item).await?, 3);
        }
        Ok(())
    })
    .unwrap();
}

#[test]
fn the_most_frequent_items_of_a_long_tail_are_found() {
    let first = seeded();
    let count_of = |number: u64| (1200 / (number + 1)).max(1);
    let mut stream: Vec<u64> =
        (0..1500).flat_map(|it| std::iter::repeat_n(it, count_of(it) as usize)).collect();
    stream.shuffle(&mut SmallRng::seed_from_u64(first));
    let list = async |db: &mut Db<'_>| {
        let options = top_k::Options { width: 200, depth: 3, ..top_k::Options::new(20) };
        top_k::create(db, KEY, &options).await?;
        let mut sketch = top_k::Writer::open(db, KEY).await?;
        for number in stream {
            sketch.add(&item(first + number), 1).await?;
        }
        sketch.commit().await?;
        top_k::Reader::open(db, KEY).await?.list().await
    };
    let list = Case::in_memory().run(list).unwrap();
    assert!(list.len() == 20 && list.is_sorted_by(|a, b| a.count >= b.count));
    let mut found = 0;
    for number in 0..20 {
        let entry = list.iter().find(|entry| entry.item == item(first + number));
        let count = entry.map_or(0, |entry| u64::from(entry.count));
        assert!(count <= count_of(number));
        found += u64::from(10 * count >= 8 * count_of(number));
    }
    assert!(found >= 17, "{list:?}");
}

#[test]
fn the_commands_of_top_k_sketches_answer_as_documented() {
    Case::in_memory().check(
        "TOPK.RESERVE key 2 1000 3 0.9 => +OK
         TOPK.RESERVE key 2 => -TopK: key already exists
         TOPK.ADD key a b b c => *4 _ _ _ a
         TOPK.INCRBY key a 9 c 0 => *2 c _
         TOPK.INCRBY key c 5 d 100001 => -TopK: increment must be an integer greater or equal to 0 and smaller or equal to 100,000
         TOPK.LIST key WITHCOUNT => *4 a :10 b :2
         TOPK.QUERY key a c => *2 #t #f
         TOPK.COUNT key a c d => *3 :10 :1 :0
         TOPK.INFO key => %4 +k :2 +width :1000 +depth :3 +decay ,0.9
         TOPK.ADD absent a => -TopK: key does not exist
         TOPK.RESERVE one 1 1 1 1 => +OK
         TOPK.INCRBY one a 5 b 3 b 100000 => *3 _ _ a
         TOPK.LIST one WITHCOUNT => *2 b :99999
         TOPK.RESERVE huge 4294967295 1000000000 7 0.9 => +OK
         TOPK.ADD huge a b a => *3 _ _ _
         TOPK.LIST huge => *2 a b",
    );
}

#[test]
fn quantiles_are_close_and_closest_at_the_ends_also_after_a_merge() {
    let random = &mut SmallRng::seed_from_u64(seeded());
    let mut values: Vec<f64> = (0..20_000).map(|_| -random.random::<f64>().ln()).collect();
    // One part comes in ascending order, which is hard on a digest.
    values[..10_000].sort_by(f64::total_cmp);
    let merged = async |db: &mut Db<'_>| {
        let parts = [&b"ascending"[..], b"random"];
        for (part, values) in parts.into_iter().zip(values.chunks(10_000)) {
            t_digest::create(db, part, 100).await?;
            t_digest::add(db, part, values).await?;
        }
        t_digest::merge(db, KEY, &parts, MergeOptions::default()).await?;
        assert!(t_digest::info(db, KEY).await?.merged_nodes <= 200);
        t_digest::distribution(db, KEY).await
    };
    let distribution = Case::in_memory().run(merged).unwrap();
    values.sort_by(f64::total_cmp);
    for quantile in [0.0_f64, 0.001, 0.01, 0.1, 0.5, 0.9, 0.99, 0.999, 1.0] {
        let value = distribution.quantile(quantile).unwrap();
        let actual = values.partition_point(|it| *it < value) as f64 / values.len() as f64;
        let allowed = 0.0005 + 0.015 * (quantile * (1.0 - quantile)).sqrt();
        println!("{quantile}: {actual}");
        assert!((actual - quantile).abs() <= allowed, "{quantile}: {actual}");
        assert!((distribution.cdf(value) - quantile).abs() < 0.0001);
    }
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    assert!((distribution.trimmed_mean(0.0, 1.0).unwrap() - mean).abs() < 1e-9);
}

/// The estimates are those of Redis.
#[test]
fn the_commands_of_t_digests_answer_as_documented() {
    Case::in_memory().check(
        "TDIGEST.CREATE a => +OK
         TDIGEST.QUANTILE a 0.5 => *1 ,nan
         TDIGEST.TRIMMED_MEAN a 0 1 => ,nan
         TDIGEST.RANK a 1 => *1 :-2
         TDIGEST.MIN a => ,nan
         TDIGEST.ADD a 50 20 1 2 3 10 20 20 => +OK
         TDIGEST.ADD a 1 inf => -ERR T-Digest: val parameter needs to be a finite number
         TDIGEST.QUANTILE a 0 0.1 0.125 0.49 0.5 0.875 1 => *7 ,1 ,1 ,2 ,10 ,20 ,50 ,50
         TDIGEST.QUANTILE a 0 2 => -ERR T-Digest: quantile should be in [0,1]
         TDIGEST.CDF a 0 1 1.5 20 50 inf => *6 ,0 ,0.0625 ,0.125 ,0.6875 ,0.9375 ,1
         TDIGEST.RANK a 0 1 1.5 10 20 50 51 => *7 :-1 :0 :1 :3 :5 :7 :8
         TDIGEST.REVRANK a 0 1 1.5 10 20 50 51 => *7 :8 :7 :7 :4 :2 :0 :-1
         TDIGEST.BYRANK a 0 3 7 8 => *4 ,1 ,10 ,50 ,inf
         TDIGEST.BYREVRANK a 0 4 8 => *3 ,50 ,10 ,-inf
         TDIGEST.TRIMMED_MEAN a 0.13 0.26 => ,2.5
         TDIGEST.TRIMMED_MEAN a 0.2 0.9 => ,17.857142857142858
         TDIGEST.CREATE b COMPRESSION 100001 => -ERR T-Digest: compression parameter must be at most 100000
         TDIGEST.CREATE b COMPRESSION 1 => +OK
         TDIGEST.ADD b -1e308 1e308 1e308 -1e308 1e308 -1e308 => +OK
         TDIGEST.RANK b 0 => *1 :3
         TDIGEST.MERGE a 1 a => +OK
         TDIGEST.RANK a 51 => *1 :16
         TDIGEST.MERGE b 1 a OVERRIDE COMPRESSION 500 => +OK
         TDIGEST.MAX b => ,50
         TDIGEST.MERGE b 1 absent => -ERR T-Digest: key does not exist
         TDIGEST.RESET b => +OK
         TDIGEST.CDF b 1 => *1 ,nan",
    );
}

#[test]
fn a_digest_refuses_more_observations_than_a_rank_can_count() {
    let case = Case::in_memory();
    case.check("TDIGEST.CREATE key COMPRESSION 1 => +OK\nTDIGEST.ADD key 1 2 3 => +OK");
    let merges = (0..70).take_while(|_| case.ask("TDIGEST.MERGE key 1 key") == "+OK").count();
    assert_eq!(merges, 61);
    Case::restored(&case.dump()).check("TDIGEST.QUANTILE key 0 1 => *2 ,1 ,3");
}

#[test]
fn the_first_compression_of_a_merge_holds() {
    let case = Case::in_memory();
    case.check("TDIGEST.CREATE a => +OK\nTDIGEST.MERGE b 1 a COMPRESSION 50 COMPRESSION 70 => +OK");
    assert!(case.ask("TDIGEST.INFO b").contains("+Compression :50 "));
}
