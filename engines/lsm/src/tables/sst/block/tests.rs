//! Tests of table blocks: encoding, searches, and malformed bytes.

use super::*;
use crate::records::key::StoredKey;

fn build(count: u64, mut builder: BlockBuilder) -> Vec<u8> {
    for n in 0..count {
        let key = format!("key{:05}", n * 2);
        let expire_at = (n % 3 == 0).then_some(UnixMillis(n + 1));
        builder.add(key.as_bytes(), 100 + n, Kind::Put, expire_at, &n.to_le_bytes());
    }
    builder.finish()
}

fn both(count: u64) -> [Vec<u8>; 2] {
    [build(count, BlockBuilder::data()), build(count, BlockBuilder::index())]
}

fn hashed(key: &str) -> HashedKey {
    HashedKey::from(StoredKey::from_slice(key.as_bytes()))
}

#[test]
fn records_round_trip() {
    // The last two are wide.
    for bytes in both(1).into_iter().chain(both(50)).chain(both(5000)) {
        let block = Block::parse(&bytes[..]).unwrap();
        for n in 0..block.len() {
            let record = block.record(n).unwrap();
            assert_eq!(block.key(n).unwrap(), format!("key{:05}", n * 2).as_bytes());
            assert_eq!(block.value(&record), n.to_le_bytes());
            assert_eq!((record.sequence, record.repeats), (100 + n as u64, false));
            assert_eq!(record.expire_at, (n % 3 == 0).then_some(UnixMillis(n as u64 + 1)));
        }
        assert!(block.record(block.len()).is_err());
    }
}

#[test]
fn lower_bound_finds_the_first_record_not_before_a_version() {
    for bytes in both(50) {
        let block = Block::parse(&bytes[..]).unwrap();
        let search = |key: &str, sequence| block.lower_bound(key.as_bytes(), sequence).unwrap();
        for n in 0..99_usize {
            assert_eq!(search(&format!("key{n:05}"), u64::MAX), n.div_ceil(2));
        }
        assert_eq!(search("key00004", 101), 3, "version 102 is newer than 101");
        assert_eq!([search("a", 0), search("ke", 0), search("z", 0)], [0, 0, 50]);
    }
}

#[test]
fn similar_keys_are_distinguished() {
    let keys: [&[u8]; 6] = [b"", b"\0", b"\0\0", b"long-enough-1", b"long-enough-2", b"m"];
    let mut builder = BlockBuilder::index();
    keys.iter().for_each(|key| builder.add(key, 7, Kind::Put, None, key));
    let block = Block::parse(builder.finish()).unwrap();
    for (at, key) in keys.iter().enumerate() {
        assert_eq!(block.lend().lower_bound(key, 7), Ok(at));
        assert_eq!(block.lend().lower_bound(key, 6), Ok(at + 1));
    }
}

#[test]
fn the_newest_version_up_to_a_sequence_is_found_by_hash() {
    let mut builder = BlockBuilder::data();
    for (key, sequence) in [("a", 9), ("k", 8), ("k", 5), ("k", 2), ("kk", 6)] {
        builder.add(key.as_bytes(), sequence, Kind::Put, None, b"");
    }
    let bytes = builder.finish();
    let block = Block::parse(&bytes[..]).unwrap();
    let repeats = (0..block.len()).map(|at| block.record(at).unwrap().repeats);
    assert!(repeats.eq([false, false, true, true, false]));
    let find = |key: &str, sequence| {
        let found = block.find(&hashed(key), sequence).unwrap();
        found.map(|record| record.sequence)
    };
    assert_eq!([find("k", 9), find("k", 7), find("k", 1)], [Some(8), Some(5), None]);
    assert_eq!([find("kk", 9), find("kkk", 9), find("", 9)], [Some(6), None, None]);
}

#[test]
fn lookups_use_only_fingerprints() {
    let mut bytes = build(50, BlockBuilder::data());
    let find = |bytes: &[u8]| Block::parse(bytes).unwrap().find(&hashed("key00010"), u64::MAX);
    assert!(find(&bytes).unwrap().is_some());
    bytes[HEADER_BYTES..][5] ^= 1;
    assert!(find(&bytes).unwrap().is_none(), "the lookup did not use the fingerprints");
}

#[test]
fn position_finds_the_first_match() {
    for len in 0..40 {
        for at in 0..len {
            // Adjacent values and borrows of the subtraction must not cause a wrong match.
            let mut bytes = vec![6_u8; len];
            bytes[at..].fill(7);
            assert_eq!(position(&bytes, 7), Some(at));
            assert_eq!(position(&bytes[..at], 7), None);
        }
    }
}

#[test]
fn a_key_without_the_common_prefix_starts_a_new_block() {
    let mut builder = BlockBuilder::data();
    let long = |first: char, n: usize| format!("{}{n:03}", first.to_string().repeat(1000));
    let mut count = 0;
    while builder.has_room(4096, long('a', count).as_bytes(), 1, None, 0) {
        builder.add(long('a', count).as_bytes(), 1, Kind::Put, None, b"");
        count += 1;
    }
    assert!(count > 100, "the common prefix is stored once");
    assert!(!builder.has_room(4096 * 20, long('b', 0).as_bytes(), 1, None, 0));
    assert!(builder.finish().len() <= 4096);
    assert!(builder.has_room(1, long('b', 0).as_bytes(), 1, None, 0), "one record has a block");
}

#[test]
fn malformed_records_are_refused() {
    let mut builder = BlockBuilder::data();
    builder.add(b"a", 1, Kind::Put, None, b"");
    builder.add(b"b", 2, Kind::Delete, None, b"value");
    let bytes = builder.finish();
    // The header, fingerprints and slots, a record of 5 bytes, then flags and lengths of the second
    // record.
    assert_eq!(bytes[19..24], [1, 1, 5, 2, b'b']);
    for (at, damage) in [(19, 16), (20, 7), (20, 100), (21, 6), (21, 100), (12, 100)] {
        let mut bytes = bytes.clone();
        bytes[at] = damage;
        let block = Block::parse(&bytes[..]).unwrap();
        assert!(block.record(0).is_ok() && block.record(1).is_err(), "{damage} at {at}");
    }
}

proptest::proptest! {
    #[test]
    fn any_bytes_are_read_or_refused(bytes: Vec<u8>, count in 0u32..9, flags in 0u32..4) {
        for header in [vec![], [count | flags << 30, 0].map(u32::to_le_bytes).concat()] {
            let bytes = [header, bytes.clone()].concat();
            let Ok(block) = Block::parse(&bytes[..]) else { continue };
            block.prefetch(&hashed("k"));
            let _ = block.find(&HashedKey { key: StoredKey::from_slice(b"k"), hash: 3 }, 3);
            let _ = block.lower_bound(b"k", 3);
            let _: Vec<_> = (0..block.len().min(100)).map(|at| block.record(at)).collect();
            for (at, plain) in block.plain_records(0).enumerate() {
                let record = block.record(at).unwrap();
                assert_eq!((plain.value, plain.sequence), (block.value(&record), record.sequence));
                assert_eq!(&plain.from_suffix[..plain.suffix_len], block.suffix(&record));
            }
        }
    }
}
