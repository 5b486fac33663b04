//! The stored forms stay readable, and no payload makes a command panic or hang.
//!
//! `../fixtures/format-1-*.dump` are the payloads of the values below, which hold their parts byte for
//! byte.

use ferrokit_probabilistic::bloom;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, seeded};
use crate::from_redis;

struct Sample {
    payload: &'static [u8],
    of_redis: &'static [u8],
    creation: &'static str,
    /// It runs for the numbers up to 300.
    addition: &'static str,
    others: &'static [&'static str],
}

const SAMPLES: [Sample; 6] = [
    Sample {
        payload: include_bytes!("../fixtures/format-1-bloom.dump"),
        of_redis: from_redis::BLOOM,
        creation: "BF.RESERVE key 0.001 150",
        addition: "BF.ADD key #",
        others: &["BF.MEXISTS key 1 299 x", "BF.INFO key", "BF.DEBUG key"],
    },
    Sample {
        payload: include_bytes!("../fixtures/format-1-cuckoo.dump"),
        of_redis: from_redis::CUCKOO,
        creation: "CF.RESERVE key 128",
        addition: "CF.ADD key #",
        others: &["CF.COUNT key 1", "CF.DEL key 2", "CF.INFO key"],
    },
    Sample {
        payload: include_bytes!("../fixtures/format-1-count-min.dump"),
        of_redis: from_redis::COUNT_MIN,
        creation: "CMS.INITBYDIM key 50 3",
        addition: "CMS.INCRBY key # #",
        others: &["CMS.MERGE key 2 key key", "CMS.QUERY key 1 299", "CMS.INFO key"],
    },
    Sample {
        payload: include_bytes!("../fixtures/format-1-top-k.dump"),
        of_redis: from_redis::TOP_K,
        // With this decay nothing is left to chance.
        creation: "TOPK.RESERVE key 5 20 2 1",
        addition: "TOPK.INCRBY key # #",
        others: &["TOPK.INCRBY key 299 900", "TOPK.LIST key WITHCOUNT", "TOPK.INFO key"],
    },
    Sample {
        payload: include_bytes!("../fixtures/format-1-top-k-with-draws.dump"),
        of_redis: from_redis::TOP_K,
        creation: "TOPK.RESERVE key 5 20 2 0.99",
        addition: "TOPK.INCRBY key # #",
        others: &["TOPK.INCRBY key 299 900", "TOPK.LIST key WITHCOUNT", "TOPK.INFO key"],
    },
    Sample {
        payload: include_bytes!("../fixtures/format-1-t-digest.dump"),
        of_redis: from_redis::T_DIGEST,
        creation: "TDIGEST.CREATE key COMPRESSION 10",
        addition: "TDIGEST.ADD key #",
        others: &["TDIGEST.MERGE key 1 key", "TDIGEST.QUANTILE key 0 0.3", "TDIGEST.RANK key 77"],
    },
];

impl Sample {
    fn add(&self, case: &Case, number: u32) -> String {
        case.ask(&self.addition.replace('#', &number.to_string()))
    }

    fn go_on(&self, case: &Case) -> Vec<String> {
        let others = self.others.iter().map(|request| case.ask(request));
        [self.add(case, 300)].into_iter().chain(others).collect()
    }
}

#[test]
fn the_first_format_is_read_and_continued() {
    for sample in &SAMPLES {
        let made = Case::in_memory();
        assert_eq!(made.ask(sample.creation), "+OK");
        (0..300).for_each(|number| drop(sample.add(&made, number)));
        let restored = Case::restored(sample.payload);
        assert_eq!(restored.dump(), made.dump(), "{}", sample.creation);
        assert_eq!(sample.go_on(&restored), sample.go_on(&made));
    }
    let classic = Case::restored(include_bytes!("../fixtures/format-1-classic-bloom.dump"));
    assert_eq!(classic.bloom_found(0..1000), 1000);
    assert_eq!(classic.bloom_info().layout, bloom::Layout::Classic);
}

/// Gives a changed payload the checksum that RESTORE demands: CRC-64 with Jones' polynomial.
fn seal(payload: &mut [u8]) {
    let (body, checksum) = payload.split_last_chunk_mut().unwrap();
    let shift = |crc: u64, _| (crc >> 1) ^ (0x95ac_9329_ac4b_c9b5 * (crc & 1));
    let crc = body.iter().fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), shift));
    *checksum = u64::to_le_bytes(crc);
}

#[test]
fn a_damaged_payload_is_refused_or_makes_a_usable_value() {
    let random = &mut SmallRng::seed_from_u64(seeded());
    let case = Case::in_memory();
    let mut accepted = 0;
    for sample in &SAMPLES {
        for original in [sample.payload, sample.of_redis].repeat(40) {
            let mut payload = original.to_vec();
            // Most numbers that code relies on lie at the start.
            let end = if random.random() { 70 } else { payload.len() - 10 };
            let byte = &mut payload[random.random_range(10..end)];
            *byte = [0, 0xff, *byte ^ 1 << random.random_range(0..8)][random.random_range(0..3)];
            seal(&mut payload);
            ferrokit_probabilistic::fuzz(&payload[random.random_range(10..16)..70]);
            if case.restore(&payload).is_ok() {
                accepted += 1;
                sample.go_on(&case);
            }
        }
    }
    assert!((48..432).contains(&accepted), "{accepted}");
}

#[test]
fn a_later_payload_of_redis_is_refused_as_such() {
    for sample in &SAMPLES {
        let mut payload = sample.of_redis.to_vec();
        // The last byte of the type's id has the low bits of the version.
        payload[9] += 1;
        seal(&mut payload);
        let refusal = Case::in_memory().restore(&payload).unwrap_err();
        assert!(refusal.to_string().contains("this version of Redis'"), "{refusal}");
    }
}
