use proptest::prelude::*;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::sample::TIMESTAMP_MAX;

fn bits_of(samples: &[Sample]) -> Vec<(u64, u64)> {
    samples.iter().map(|it| (it.timestamp, it.value.to_bits())).collect()
}

fn any_value() -> impl Strategy<Value = f64> {
    prop_oneof![
        any::<u64>().prop_map(f64::from_bits),
        any::<f32>().prop_map(f64::from),
        any::<i64>().prop_map(|it| (it >> 10) as f64),
        (-9999..9999, 0..16).prop_map(|(digits, places)| f64::from(digits) / 10_f64.powi(places)),
        prop::sample::select(&[0.0, -0.0, f64::NAN, f64::INFINITY, f64::MAX, 5e-324, 1.5][..]),
    ]
}

proptest! {
    #[test]
    fn every_sample_returns_bit_for_bit(
        samples in prop::collection::btree_map(
            prop_oneof![0..500_u64, 0..=TIMESTAMP_MAX, Just(TIMESTAMP_MAX)], any_value(), 0..120),
        encoding in prop::sample::select(&Encoding::ALL[..]),
        chunk_size in prop::sample::select(&[48, 4096][..]),
    ) {
        let settings = Settings { encoding, chunk_size, ..Settings::default() };
        let samples: Vec<_> = samples.into_iter().map(|(at, value)| Sample::new(at, value)).collect();
        let mut decoded = Vec::new();
        for open in encode_evenly(&samples, &settings) {
            prop_assert!(open.buffer.len() <= chunk_size as usize);
            prop_assert!(open.coder.is_followed_by_zeros(&open.buffer));
            prop_assert_eq!(open.as_chunk().decode(encoding, &mut decoded).unwrap(), open.coder);
        }
        prop_assert_eq!(bits_of(&decoded), bits_of(&samples));
    }

    #[test]
    fn no_bytes_make_a_parser_panic(
        count in 0..40_u8,
        bytes in prop::collection::vec(prop_oneof![any::<u8>(), Just(0), Just(1)], 0..200),
        text in "((-|\\+|0|7|FILTER|COUNT|ALIGN|AGGREGATION|avg,|twa|GROUPBY|REDUCE|LABELS|a|!|=|\\(|\\)|,|'|\") ?){0,16}",
    ) {
        crate::fuzz(&[&[count, 0], &bytes[..]].concat());
        crate::fuzz(text.as_bytes());
    }
}

/// The bytes of codes for each of many samples, which `next` makes from their index.
fn bytes_per_sample(mut next: impl FnMut(u64, &mut SmallRng) -> Sample) -> f64 {
    const COUNT: u64 = 20_000;
    let mut random = SmallRng::seed_from_u64(1);
    let mut open = OpenChunk::default();
    let mut bytes = 0;
    for index in 0..COUNT {
        let sample = next(index, &mut random);
        while !open.push(sample, &Settings::default()) {
            bytes += open.coder.len();
            open.clear();
        }
    }
    (bytes + open.coder.len()) as f64 / COUNT as f64
}

#[test]
fn common_signals_take_few_bytes() {
    let at = |index: u64| 1_700_000_000_000 + 10_000 * index;
    let walk = |step: i64, power: f64, jitter: u64| {
        let mut digits = 2000;
        bytes_per_sample(|index, random| {
            digits += random.random_range(-step..=step);
            Sample::new(at(index) + random.random_range(0..=jitter), digits as f64 / power)
        })
    };
    for (name, bytes, bound) in [
        ("constant", bytes_per_sample(|index, _| Sample::new(at(index), 21.5)), 0.3),
        ("one place, steps to 0.3", walk(3, 10.0, 0), 0.7),
        ("two places, steps to 0.5", walk(50, 100.0, 0), 1.2),
        ("the same with 5 ms of jitter", walk(50, 100.0, 5), 1.7),
        ("arbitrary doubles", bytes_per_sample(|at, it| Sample::new(at, it.random())), 7.8),
    ] {
        println!("{name}: {bytes:.2}");
        assert!(bytes <= bound, "{name}: {bytes}");
    }
}
