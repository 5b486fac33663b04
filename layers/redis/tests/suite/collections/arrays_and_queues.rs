//! Arrays, and the queues and producers of streams: their stored form, payloads and space.
//!
//! `FERROKIT_FIXTURE_ARRAYS=FILE` makes the test write a [fixture](super::format).

use std::ops::ControlFlow;

use ferrokit_redis::arrays::{Indexes, LAST};
use ferrokit_redis::dump::{crc64, without_footer};
use ferrokit_redis::streams::{
    AddOptions, ConsumerName, GroupPosition, GroupRead, Message, NewId, ReadItem, Recount,
    References, ReleaseOptions, StreamId,
};
use ferrokit_redis::{Db, RestoreOptions, Result};
use ferrokit_storage::sim::SimMachine;

use super::format::{load, save};
use super::{Case, elements, slices};

/// What Redis 8.8 dumps for an array with a cursor and each kind of element.
const PAYLOAD: &[u8] =
    b"\x1c\x07\x01\x04\x00\x03\x01\x61\x01\x01\xf9\xff\xff\xff\xff\xff\xff\xff\x02\x02\x00\x00\
    \x00\x00\x00\x00\xf8\x3f\x03\x02\x00\x00\x00\x00\x00\x00\x00\x80\x04\x00\x08\x61\x62\x63\
    \x64\x65\x66\x67\x68\x05\x03\x00\x81\x00\x00\x01\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\
    \x00\x00\x08\x40\x0e\x00\x81\x8d\x94\x8c\x49\xc5\xf0\x29";
const MESSAGE: Message<'_> = Message { producer: b"producer", name: b"message" };
const READ: GroupRead<'_> = GroupRead {
    name: ConsumerName { group: b"group", consumer: b"ann" },
    count: usize::MAX,
    skips_pending: false,
    is_retry: false,
};
/// Later than any clock, so that the message does not expire.
const FIRST_MILLIS: u64 = 1 << 50;

async fn listed(db: &mut Db<'_>, key: &[u8]) -> Result<Vec<(u64, Vec<u8>)>> {
    let mut all = Vec::new();
    let mut keep = |index: u64, value: &[u8]| {
        all.push((index, value.to_vec()));
        ControlFlow::Continue(())
    };
    db.array_scan(key, Indexes { start: 0, end: LAST }, &mut keep).await?;
    Ok(all)
}

async fn add_once(db: &mut Db<'_>, key: &[u8]) -> Result<Option<StreamId>> {
    db.stream_add_once(key, &[(b"a", b"1")], Default::default(), MESSAGE).await
}

/// Returns the sequence numbers of the entries.
async fn claim_all(db: &mut Db<'_>, key: &[u8]) -> Result<Vec<u64>> {
    let mut ids = Vec::new();
    let mut keep = |item: ReadItem<'_>, _| {
        if let ReadItem::Entry(entry) = item {
            ids.push(entry.id.sequence);
        }
    };
    db.stream_read_group_claiming(&[key], &[None], (READ, Some(0)), &mut keep).await?;
    Ok(ids)
}

async fn fill(db: &mut Db<'_>) -> Result<()> {
    db.array_set(b"array", 1 << 40, &slices(&elements(0..100))).await?;
    db.array_insert(b"array", &[b"first"]).await?;
    let id = |sequence| StreamId::new(FIRST_MILLIS, sequence);
    for sequence in 0..3 {
        let options = AddOptions { id: NewId::Exactly(id(sequence)), ..AddOptions::default() };
        db.stream_add_with(b"stream", &[(b"a", b"1")], options, References::Keep).await?;
    }
    add_once(db, b"stream").await?;
    let start = GroupPosition { last_id: Some(StreamId::MIN), entries_read: None };
    db.stream_create_group(b"stream", b"group", start, false).await?;
    claim_all(db, b"stream").await?;
    let options = ReleaseOptions { recount: Recount::Keep, is_forced: false };
    db.stream_release(b"stream", b"group", &[id(2), id(1)], options).await.map(drop)
}

async fn check(db: &mut Db<'_>, array: &[u8], stream: &[u8]) -> Result<()> {
    assert_eq!(listed(db, array).await?[1..], Vec::from_iter((1 << 40..).zip(elements(0..100))));
    assert_eq!(db.array_insert(array, &[b"second"]).await?, 1);
    assert_eq!(add_once(db, stream).await?, Some(StreamId::new(FIRST_MILLIS, 3)));
    assert_eq!(claim_all(db, stream).await?, [2, 1, 0, 3]);
    Ok(())
}

fn filled() -> Case {
    let case = Case::open("memory:", SimMachine::new(5));
    case.run(fill).unwrap();
    case
}

#[test]
fn the_released_and_the_present_format_are_read_and_changed() {
    let present = save(&filled(), "FERROKIT_FIXTURE_ARRAYS");
    for fixture in [&present[..], include_bytes!("format-arrays.bin")] {
        let case = load(fixture);
        case.run(async |db| check(db, b"array", b"stream").await).unwrap();
        case.run(async |db| db.delete(&[b"array", b"stream"]).await).unwrap();
        case.assert_all_reclaimed();
    }
}

#[test]
fn payloads_keep_all_parts() {
    let copy = async |db: &mut Db<'_>| {
        for (from, to) in [(&b"array"[..], b"a"), (b"stream", b"s")] {
            let payload = db.dump(from).await?.unwrap();
            db.restore(to, &payload, &RestoreOptions::default()).await?;
        }
        check(db, b"a", b"s").await
    };
    filled().run(copy).unwrap();
}

#[test]
fn a_removed_group_takes_its_queue_along() {
    let remove = async |db: &mut Db<'_>| {
        let before = db.value_size(b"stream").await?;
        db.stream_remove_group(b"stream", b"group").await?;
        Ok(before.unwrap() - db.value_size(b"stream").await?.unwrap())
    };
    // Each of the four pending entries has 37 bytes in the queue. All else has less than 200.
    let freed = filled().run(remove).unwrap();
    assert!(freed > 4 * 37 + 100, "{freed}");
}

#[test]
fn an_array_of_redis_is_restored_and_a_damaged_one_is_refused_or_sound() {
    let case = Case::open("memory:", SimMachine::new(5));
    let options = RestoreOptions { replaces: true, ..RestoreOptions::default() };
    let restore = |payload: &[u8]| {
        case.run(async |db| {
            db.restore(b"a", payload, &options).await?;
            Ok((listed(db, b"a").await?, db.array_info(b"a").await?.cursor))
        })
    };
    let values = ["a", "-7", "1.5", "-0.0", "abcdefgh", "", "3.0"].map(Vec::from);
    let expected = [0, 1, 2, 3, 4, 5, 1 << 40].into_iter().zip(values).collect();
    assert_eq!(restore(PAYLOAD).unwrap(), (expected, 5));
    for place in 1..without_footer(PAYLOAD).len() {
        for byte in [0, 3, 0x81, 0xff] {
            let mut payload = PAYLOAD[..PAYLOAD.len() - 8].to_vec();
            payload[place] = byte;
            payload.extend(crc64(&payload).to_le_bytes());
            match restore(&payload) {
                Ok((all, _)) => assert!(all.is_sorted_by(|a, b| a.0 < b.0), "{place} {byte}"),
                Err(refusal) => assert_eq!(refusal.to_string(), "ERR Bad data format"),
            }
        }
    }
}
