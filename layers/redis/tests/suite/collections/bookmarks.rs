//! `XREADGROUP ... CLAIM` passes only once over pending entries that are trimmed or deleted.
//!
//! `FERROKIT_FIXTURE_BOOKMARKS=FILE` makes the test write a [fixture](super::format).

use std::ops::Range;

use ferrokit_redis::streams::{
    AddOptions, ClaimOptions, ConsumerName, GroupPosition, GroupRead, NewId, ReadItem, Recount,
    ReleaseOptions, StreamId, Threshold, Trim,
};
use ferrokit_redis::{Db, Result};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::format::{load, save};
use super::{Case, HYBRIDLOG};

const KEY: &[u8] = b"stream";
const NAME: ConsumerName<'_> = ConsumerName { group: b"group", consumer: b"ann" };

fn id(millis: u64) -> StreamId {
    StreamId::new(millis, 0)
}

async fn add(db: &mut Db<'_>, millis: u64) -> Result<()> {
    let options = AddOptions { id: NewId::Exactly(id(millis)), ..AddOptions::default() };
    db.stream_add(KEY, &[(b"a", b"1")], options).await.map(drop)
}

async fn release(db: &mut Db<'_>, millis: Range<u64>) -> Result<()> {
    let options = ReleaseOptions { recount: Recount::Keep, is_forced: false };
    db.stream_release(KEY, NAME.group, &Vec::from_iter(millis.map(id)), options).await.map(drop)
}

async fn trim(db: &mut Db<'_>, kept: usize) -> Result<()> {
    db.stream_trim(KEY, Trim::Exact(Threshold::MaxLen(kept))).await.map(drop)
}

impl Case {
    /// Returns the first parts of the ids.
    fn claim(&self, count: usize, idle_ms_min: u64) -> Vec<u64> {
        let read = GroupRead { name: NAME, count, skips_pending: false, is_retry: false };
        let mut ids = Vec::new();
        let mut keep = |item: ReadItem<'_>, _| {
            if let ReadItem::Entry(entry) = item {
                ids.push(entry.id.millis);
            }
        };
        let how = (read, Some(idle_ms_min));
        self.run(async |db| db.stream_read_group_claiming(&[KEY], &[None], how, &mut keep).await)
            .unwrap();
        ids
    }

    /// Moves all pages to the disk, and returns how many of them a claim then reads.
    fn reads_of_claim(&mut self, idle_ms_min: u64) -> u64 {
        for key in 0..40_u8 {
            self.run(async |db| db.set(&[key], &[0; 8000], None).await).unwrap();
        }
        *self = Case::open(HYBRIDLOG, self.machine.crash(CrashMode::ProcessKill));
        let reads = || self.store.engine().stats().get("cold_reads").unwrap();
        let before = reads();
        self.claim(1, idle_ms_min);
        reads() - before
    }
}

/// A stream whose entries from 1 to `last` are pending. Those of the first half are released.
fn pending(url: &str, last: u64) -> Case {
    let case = Case::open(url, SimMachine::new(5));
    let fill = async |db: &mut Db<'_>| {
        for millis in 1..=last {
            add(db, millis).await?;
        }
        let start = GroupPosition { last_id: Some(StreamId::MIN), entries_read: None };
        db.stream_create_group(KEY, NAME.group, start, false).await
    };
    case.run(fill).unwrap();
    assert_eq!(case.claim(usize::MAX, 0).len() as u64, last);
    case.run(async |db| release(db, 1..last / 2 + 1).await).unwrap();
    case
}

#[test]
fn a_claim_reads_neither_trimmed_entries_again_nor_those_that_are_not_idle() {
    let mut case = pending(HYBRIDLOG, 3000);
    case.run(async |db| trim(db, 1400).await).unwrap();
    let first = case.reads_of_claim(3_600_000);
    let second = case.reads_of_claim(3_600_000);
    assert!(first > 30 && second < 20, "{first} {second}");
    case.run(async |db| trim(db, 2).await).unwrap();
    assert_eq!(case.claim(1, 0), [2999]);
    let third = case.reads_of_claim(0);
    assert!(third < 25, "{third}");
    let summary = case.run(async |db| db.stream_pending_summary(KEY, NAME.group).await).unwrap();
    assert_eq!(summary.unwrap().count, 3000);
}

#[test]
fn a_bookmark_hides_no_entry_that_is_released_dated_back_or_added_again() {
    let case = pending("memory:", 8);
    case.run(async |db| trim(db, 3).await).unwrap();
    assert_eq!(case.claim(1, 0), [6]);
    let present = save(&case, "FERROKIT_FIXTURE_BOOKMARKS");
    for fixture in [&present[..], include_bytes!("format-bookmarks.bin")] {
        let case = load(fixture);
        let options = ClaimOptions { delivered_at: Some(0), ..ClaimOptions::default() };
        case.run(async |db| db.stream_claim(KEY, NAME, &[id(8)], options, &mut |_| {}).await)
            .unwrap();
        case.run(async |db| release(db, 6..7).await).unwrap();
        assert_eq!(case.claim(9, 0), [6, 8, 7]);

        case.run(async |db| trim(db, 0).await).unwrap();
        assert!(case.claim(9, 0).is_empty());
        case.run(async |db| db.stream_set_id(KEY, id(1), None, None).await).unwrap();
        assert!(case.claim(9, 0).is_empty());
        for millis in [2, 7] {
            case.run(async |db| add(db, millis).await).unwrap();
        }
        assert_eq!(case.claim(9, 0), [2, 7]);
    }
}
