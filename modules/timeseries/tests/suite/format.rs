//! The stored form stays readable, and no damaged one gets in.
//!
//! `format-1-*.bin` are the payloads of the series below, which hold their parts byte for byte.

use ferrokit_module::types::{TypeName, ValueType};
use ferrokit_module::{Db, Result};
use ferrokit_timeseries::{
    Aggregator, Buckets, Change, DuplicatePolicy, Encoding, Ignore, Labels, Options, Query,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, sample, seeds};
use crate::reference::are_close;

const RAW: &[u8] = include_bytes!("format-1-raw.bin");
const MEANS: &[u8] = include_bytes!("format-1-means.bin");

fn made() -> Case {
    let case = Case::in_memory();
    let options = Options {
        retention: Some(1_000_000),
        chunk_size: Some(64),
        duplicate_policy: Some(DuplicatePolicy::Max),
        ignore: Some(Ignore { max_time_diff: 3, max_value_diff: 0.5 }),
        labels: Some(Labels::new([("room", "hall"), ("unit", "°C")]).unwrap()),
        ..Options::NONE
    };
    case.create("raw", &options);
    case.create("means", &Options { encoding: Some(Encoding::Uncompressed), ..options });
    case.create_rule("raw", "means", Aggregator::Twa, Buckets::new(1000, 7).unwrap()).unwrap();
    for step in 0..95_u32 {
        let value = match step % 23 {
            5 => f64::NAN,
            11 | 12 => 1.0 / f64::from(step),
            13 => f64::from(step as f32 / 7.0),
            _ => f64::from(step * step % 301) / 100.0 - 1.0,
        };
        case.add("raw", u64::from(100 * step + step % 3), value);
    }
    case
}

fn restored() -> Case {
    let case = Case::in_memory();
    case.restore("raw", RAW).unwrap();
    case.restore("means", MEANS).unwrap();
    case
}

#[test]
fn the_first_format_is_read_and_continued() {
    let cases = [made(), restored()];
    cases.iter().for_each(|case| case.add("raw", 10_500, 2.5));
    let [made, restored] = cases;
    for key in ["raw", "means"] {
        assert!(are_close(&made.samples(key), &restored.samples(key)), "{key}");
        let [one, other] = [&made, &restored].map(|case| case.info(key));
        assert_eq!((one.settings, one.labels), (other.settings, other.labels));
        assert_eq!((one.source, one.rules), (other.source, other.rules));
    }
    assert_eq!(restored.samples("raw").len(), 96);
    assert_eq!(restored.samples("means").len(), 11);
}

/// Has the name of a series, and any parts.
struct Forgery<const VERSION: u16>;

impl<const VERSION: u16> ValueType for Forgery<VERSION> {
    const NAME: TypeName = TypeName::new("TSDB-TYPE");
    const PAYLOAD_VERSION: u16 = VERSION;
}

fn forge<const VERSION: u16>() -> Case {
    let Case { host, machine, .. } = Case::in_memory();
    let engine = ferrokit_engines::open(&host, "memory:").unwrap();
    let mut store = ferrokit_module::store::Store::new(engine, &host.env);
    store.register_type(Forgery::<VERSION>).unwrap();
    Case { store, host, machine }
}

#[test]
fn a_payload_of_an_early_version_of_the_original_module_is_refused() {
    let forge = forge::<2>();
    let make = async |db: &mut Db<'_>| {
        let mut value = db.write_value::<Forgery<2>>(b"key").await?;
        value.set_state(b"any");
        value.commit("set").await
    };
    forge.run(make).unwrap();
    let refusal = Case::in_memory().restore("key", &forge.dump("key")).unwrap_err();
    assert!(refusal.to_string().contains("payload"), "{refusal}");
}

async fn damage(db: &mut Db<'_>, random: &mut SmallRng) -> Result<()> {
    let mut value = db.write_value::<Forgery<1000>>(b"raw").await?;
    let first_chunk = 0_u64.to_be_bytes();
    let is_in_state = random.random_ratio(4, 5);
    let mut bytes = match is_in_state {
        true => value.state().to_vec(),
        false => value.tree_get(&first_chunk).await?.unwrap().to_vec(),
    };
    let start = random.random_range(0..bytes.len());
    match random.random_range(0..8) {
        0 => bytes.truncate(start),
        1..4 => bytes[start..].iter_mut().take(8).for_each(|byte| *byte = 0xff),
        _ => bytes[start] ^= 1 << random.random_range(0..8),
    }
    match is_in_state {
        true => value.set_state(&bytes),
        false => _ = value.tree_put(&first_chunk, &bytes).await?,
    }
    value.commit("damage").await
}

#[test]
fn a_damaged_payload_is_refused_or_makes_a_sound_series() {
    let forge = forge::<1000>();
    let case = restored();
    for seed in seeds(1) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut accepted = 0;
        for _ in 0..400 {
            forge.restore("raw", RAW).unwrap();
            forge.run(async |db| damage(db, random).await).unwrap();
            if case.restore("raw", &forge.dump("raw")).is_err() {
                continue;
            }
            accepted += 1;
            case.range("means", &Query { latest: true, ..Query::default() });
            let changes = [9450, 10_500, 150].map(|at| sample(at, 1.5));
            for change in changes.into_iter().chain([Change::Delete { from: 9000, to: 99_000 }]) {
                _ = case.change("raw", change);
                assert!(case.samples("raw").is_sorted_by(|a, b| a.0 < b.0));
            }
            assert_eq!(case.info("raw").samples, case.samples("raw").len() as u64);
            case.restore("again", &case.dump("raw")).unwrap();
        }
        assert!((40..360).contains(&accepted), "{accepted}");
    }
}
