//! Tests of a record's layout, latch and version.

use super::*;

fn words(count: usize) -> Vec<AtomicU64> {
    (0..count).map(|_| AtomicU64::new(0)).collect()
}

fn blueprint<'a>(key: &'a [u8], value: &'a [u8], expire_at: u64) -> Blueprint<'a> {
    Blueprint {
        physical: 7,
        key,
        value,
        expire_at,
        capacity: value.len(),
        has_room_for_expiry: false,
        is_tombstone: false,
        is_long: false,
    }
}

/// A physical keyspace id that is too large for a short record.
const WIDE_PHYSICAL_ID: u64 = 7 << 32;

fn check(plan: &Blueprint<'_>, is_short: bool) {
    let what = format!("{} and {} bytes", plan.key.len(), plan.value.len());
    let words = words(plan.words());
    let record = Record::at(&words);
    record.write_new(plan, LogicalAddress::NULL, Born::Free);
    assert_eq!(record.header().is_short(), is_short, "{what}");
    assert_eq!((record.size_words(), record.physical()), (plan.words(), plan.physical), "{what}");
    assert!(record.is_of(plan.physical, plan.key), "{what}");
    assert!(
        !record.is_of(plan.physical + 1, plan.key)
            && !record.is_of(plan.physical ^ 1 << 33, plan.key)
    );
    let longer = [plan.key, &[0]].concat();
    assert!(!record.is_of(plan.physical, &longer), "padding is no part of a key: {what}");
    let mut key_out = Vec::new();
    let mut out = b"x".to_vec();
    record.copy_key(&mut key_out);
    assert_eq!(key_out, plan.key);
    let value_len = plan.value.len();
    let copied = Copied { value_len, expire_at: plan.expire_at, is_long: false };
    assert_eq!(record.read(&mut out), Ok(copied), "{what}");
    assert_eq!(&out[1..], plan.value);
    let mut latched = record.latch().unwrap();
    assert!((value_len..value_len + 8).contains(&latched.capacity()), "{what}");
    let other = vec![b'w'; value_len];
    latched.overwrite(&other, plan.expire_at);
    drop(latched);
    out.clear();
    assert_eq!(record.read(&mut out), Ok(copied), "{what}");
    assert_eq!(out, other);
    assert!(record.is_of(plan.physical, plan.key), "an update leaves the key alone: {what}");
    assert_eq!(record.size_words(), plan.words());
}

#[test]
fn a_record_gives_back_what_was_written() {
    // Miri takes a quarter of a second for each record: there, one length of each kind.
    let step = if cfg!(miri) { 9 } else { 1 };
    for key_len in (0..20).step_by(step) {
        for value_len in (0..20).step_by(step) {
            for expire_at in [0, 5] {
                let key = vec![b'k'; key_len];
                let value = vec![b'v'; value_len];
                let plan = blueprint(&key, &value, expire_at);
                check(&plan, true);
                check(&Blueprint { physical: WIDE_PHYSICAL_ID, ..plan }, false);
            }
        }
    }
}

#[test]
fn oversized_fields_make_a_record_wide() {
    let limit = SHORT_RECORD_WORDS_MAX * 8 - SHORT_WORDS * 8 - PHYSICAL_ID_BYTES;
    for (key_len, value_len, is_short) in [
        (255, 0, true),
        (256, 0, false),
        (255, limit - 255, true),
        (255, limit - 254, false),
        (1, 70_000, false),
        (60_000, 70_000, false),
    ] {
        if cfg!(miri) && value_len == 70_000 {
            // Under Miri this case takes minutes and adds no coverage.
            continue;
        }
        let key = vec![b'k'; key_len];
        let value = vec![b'v'; value_len];
        check(&blueprint(&key, &value, 0), is_short);
    }
}

#[test]
fn a_key_differing_in_any_byte_is_another() {
    for (len, physical) in (0..20).flat_map(|len| [(len, 7), (len, WIDE_PHYSICAL_ID)]) {
        let words = words(16);
        let record = Record::at(&words);
        let key: Vec<u8> = (0..len).collect();
        let plan = Blueprint { physical, ..blueprint(&key, b"value", 0) };
        record.write_new(&plan, LogicalAddress::NULL, Born::Free);
        for at in 0..key.len() {
            let mut other = key.clone();
            other[at] ^= 1;
            assert!(!record.is_of(physical, &other));
        }
    }
}

#[test]
fn a_value_grows_into_its_slack_and_no_further() {
    let words = words(16);
    let record = Record::at(&words);
    // Physical keyspace id, key and 19 bytes of room fill three words.
    let plan = Blueprint { capacity: 16, ..blueprint(b"k", b"v", 0) };
    record.write_new(&plan, LogicalAddress::NULL, Born::Free);
    let mut latched = record.latch().unwrap();
    assert!(latched.fits(19, 0));
    latched.overwrite(&[1; 19], 0);
    assert!(!latched.fits(20, 0), "no room");
    assert!(!latched.fits(1, 5), "no expiry word");
    drop(latched);
    let mut out = Vec::new();
    assert_eq!(record.read(&mut out), Ok(Copied { value_len: 19, expire_at: 0, is_long: false }));
    assert_eq!(out, [1; 19]);
}

#[test]
fn the_last_version_is_never_used_up() {
    let words = words(8);
    let record = Record::at(&words);
    record.write_new(&blueprint(b"k", b"v", 0), LogicalAddress::NULL, Born::Free);
    words[STATE].fetch_or(u64::from(u32::MAX) << 32, Ordering::Relaxed);
    assert!(!record.latch().unwrap().fits(1, 0));
}

#[test]
fn a_latched_record_is_not_read_and_a_dead_one_not_latched() {
    let words = words(8);
    let record = Record::at(&words);
    record.write_new(&blueprint(b"k", b"v", 0), LogicalAddress::NULL, Born::Free);
    let latched = record.latch().unwrap();
    assert_eq!(record.read(&mut Vec::new()), Err(Unreadable::Latched));
    latched.end(End::Removed);
    assert!(record.latch().is_none());
    assert_eq!(record.read(&mut Vec::new()), Err(Unreadable::Dead));
    assert!(!record.unlink(LogicalAddress::NULL, LogicalAddress::NULL), "the dead stay put");
}
