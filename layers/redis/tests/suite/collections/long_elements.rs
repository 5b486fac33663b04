//! A command reads no long element that it does not return.

use std::ops::Bound::{Included, Unbounded};
use std::ops::ControlFlow;

use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::sorted_sets::{Interval, MemberBound, Selection};
use ferrokit_redis::streams::{AddOptions, NewId, StreamId, Threshold, Trim};
use ferrokit_redis::{Db, End, Result};
use ferrokit_storage::sim::SimMachine;

use super::{Case, PAGES};

/// The engine stores this in about 130 pieces, and reads each by itself.
static LONG: [u8; 400_000] = [b'l'; 400_000];
const KEY: &[u8] = b"k";
const READS_MAX: u64 = 20;

/// Returns the reads of the disk that a command takes, when all that `fill` has written is there.
fn reads<T>(
    fill: impl AsyncFnOnce(&mut Db<'_>) -> Result<()>,
    command: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>,
) -> (T, u64) {
    let case = Case::open("hybridlog:data?memory=1MiB&page=16KiB", SimMachine::new(1));
    case.run(fill).unwrap();
    for key in (0..300_u16).map(u16::to_be_bytes) {
        case.run(async |db| db.set(&key, &LONG[..5000], None).await).unwrap();
    }
    let before = case.machine.read_count();
    (case.run(command).unwrap(), case.machine.read_count() - before)
}

#[track_caller]
fn assert_cheap<T: PartialEq + std::fmt::Debug>(
    fill: impl AsyncFnOnce(&mut Db<'_>) -> Result<()>,
    command: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>,
    expected: T,
) {
    let (answer, reads) = reads(fill, command);
    assert_eq!(answer, expected);
    assert!(reads <= READS_MAX, "{reads} reads");
}

#[test]
fn lists() {
    let alone =
        async |db: &mut Db<'_>| db.list_push(KEY, End::Back, &[&LONG], false).await.map(drop);
    let between = async |db: &mut Db<'_>| {
        db.list_push(KEY, End::Back, &[&LONG[..200], &LONG, b"z"], false).await.map(drop)
    };
    let (_, returning) = reads(alone, async |db| db.list_range(KEY, 0, 0, |_| {}).await);
    assert!(returning > 3 * READS_MAX, "the count does not show a long read: {returning}");
    assert_cheap(alone, async |db| db.list_len(KEY).await, 1);
    for end in [End::Front, End::Back] {
        assert_cheap(alone, async |db| db.list_push(KEY, end, &[&LONG[..200]], false).await, 2);
    }
    assert_cheap(alone, async |db| db.list_set(KEY, 0, b"short").await, ());
    assert_cheap(between, async |db| db.list_pop(KEY, End::Front, 1, &mut |_| {}).await, Some(1));
    assert_cheap(between, async |db| db.list_trim(KEY, -1, -1).await, ());
    let search = ListSearch::first(9, End::Front);
    assert_cheap(between, async |db| db.list_find(KEY, b"z", search).await, vec![2]);
    assert_cheap(between, async |db| db.list_remove(KEY, &LONG[..9000], search).await, 0);
}

#[test]
fn sorted_sets() {
    let alone = async |db: &mut Db<'_>| {
        db.sorted_set_add(KEY, &[(&LONG, 9999.0)], Default::default()).await.map(drop)
    };
    let due = Selection::all(Interval::Scores(Unbounded, Included(5.0)), End::Front);
    assert_cheap(alone, async |db| db.sorted_set_range(KEY, due, &mut |_, _| {}).await, 0);
    assert_cheap(alone, async |db| db.sorted_set_len(KEY).await, 1);
    let from_l = Interval::Members(MemberBound::After(b"ll"), MemberBound::Highest);
    assert_cheap(alone, async |db| db.sorted_set_count(KEY, from_l).await, 1);
    for (score, rank) in [(1.0, 0), (10_000.0, 1)] {
        let add = async |db: &mut Db<'_>| {
            db.sorted_set_add(KEY, &[(b"short", score)], Default::default()).await?;
            db.sorted_set_rank(KEY, b"short", End::Front).await
        };
        assert_cheap(alone, add, Some((rank, score)));
    }
}

#[test]
fn streams() {
    let at = |millis| AddOptions { id: NewId::Within(millis), ..AddOptions::default() };
    let alone = async |db: &mut Db<'_>| db.stream_add(KEY, &[(b"f", &LONG)], at(5)).await.map(drop);
    assert_cheap(alone, async |db| db.stream_len(KEY).await, 1);
    let newer = StreamId::new(6, 0)..=StreamId::MAX;
    let poll =
        async |db: &mut Db<'_>| db.stream_range(KEY, newer, End::Front, 1, &mut |_| {}).await;
    assert_cheap(alone, poll, Some(0));
    let capped = AddOptions { trim: Some(Trim::Exact(Threshold::MaxLen(1))), ..at(6) };
    let add = async |db: &mut Db<'_>| db.stream_add(KEY, &[(b"f", &LONG[..200])], capped).await;
    assert_cheap(alone, add, Some(StreamId::new(6, 0)));
    assert_cheap(alone, async |db| db.stream_remove(KEY, &[StreamId::new(5, 0)]).await, 1);
}

#[test]
fn hashes_and_sets() {
    let hash = async |db: &mut Db<'_>| db.hash_set(KEY, &[(b"field", &LONG)]).await.map(drop);
    let names = async |db: &mut Db<'_>| {
        let mut names = Vec::new();
        let mut keep = |name: &[u8], _: &[u8]| names.push(name.to_vec());
        db.hash_scan_some_values(KEY, 0, usize::MAX, &|_| false, &mut keep).await?;
        let mut keep = |name: &[u8]| {
            names.push(name.to_vec());
            ControlFlow::Continue(())
        };
        db.hash_sample_fields(KEY, -1, &mut keep).await?;
        db.hash_sample_fields(KEY, 1, &mut keep).await?;
        Ok(names)
    };
    assert_cheap(hash, names, vec![b"field".to_vec(); 3]);
    assert_cheap(hash, async |db| db.hash_value_len(KEY, b"field").await, Some(LONG.len()));
    let set = async |db: &mut Db<'_>| db.set_add(KEY, &[&LONG]).await.map(drop);
    assert_cheap(set, async |db| db.set_add(KEY, &[b"", &LONG[..3000]]).await, 2);
}

#[test]
fn short_elements_beside_a_long_one_share_their_pages() {
    let case = Case::open("memory:", SimMachine::new(1));
    let add = async |db: &mut Db<'_>| {
        db.sorted_set_add(KEY, &[(&LONG, 0.0)], Default::default()).await?;
        db.list_push(b"list", End::Back, &[b"a", &LONG[..40_000]], false).await?;
        for number in (-300..=300).rev() {
            let member = format!("{number}");
            let scored = [(member.as_bytes(), f64::from(number))];
            db.sorted_set_add(KEY, &scored, Default::default()).await?;
            db.list_insert(b"list", End::Front, &LONG[..40_000], member.as_bytes()).await?;
        }
        Ok(())
    };
    case.run(add).unwrap();
    assert!(case.entries(PAGES).len() < 50, "{}", case.entries(PAGES).len());
}

/// A long element gets a leaf between the short ones of the root, or of a leaf that is a page.
#[test]
fn a_long_element_goes_to_any_place_among_short_ones() {
    let short = |index: usize| format!("{index:040}").into_bytes();
    for len in [1, 3, 200] {
        for place in [0, 1, len / 2, len - 1].into_iter().filter(|place| *place < len) {
            let case = Case::open("hybridlog:data?memory=8MiB&page=256KiB", SimMachine::new(1));
            let mut expected = Vec::from_iter((0..len).map(short));
            case.run(async |db| {
                for (index, element) in expected.iter().enumerate() {
                    db.list_push(b"list", End::Back, &[element], false).await?;
                    db.sorted_set_add(KEY, &[(element, index as f64)], Default::default()).await?;
                }
                db.list_set(b"list", place as i64, &LONG).await?;
                db.sorted_set_add(KEY, &[(&LONG, place as f64 - 0.5)], Default::default()).await?;
                for (index, element) in expected.iter().enumerate() {
                    let rank = index + usize::from(index >= place);
                    let found = db.sorted_set_rank(KEY, element, End::Front).await?;
                    assert_eq!(found, Some((rank, index as f64)), "{place} of {len}");
                }
                assert_eq!(db.sorted_set_rank(KEY, &LONG, End::Front).await?.unwrap().0, place);
                expected[place] = LONG.to_vec();
                let mut listed = Vec::new();
                db.list_range(b"list", 0, -1, |element| listed.push(element.to_vec())).await?;
                assert!(listed == expected, "{place} of {len}");
                db.delete(&[b"list", KEY]).await
            })
            .unwrap();
            case.assert_all_reclaimed();
        }
    }
}
