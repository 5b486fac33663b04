//! Pages live exactly as long as their head, and a command logs what it changes.

use std::pin::pin;
use std::task::Context;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::pace::pausing_waker;
use ferrokit_redis::{ClientId, Db, End, EvictionPolicy, Result, Tally};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::history::{FILLING_STEPS, STATES};
use super::{Case, HYBRIDLOG, LSM, OWNERS, PAGES, elements, slices};

#[test]
fn pages_follow_their_head_and_go_when_it_goes() {
    for url in ["memory:", "dash:?capacity=64MiB", "logmap:data", "mvcc+memory:", HYBRIDLOG, LSM] {
        println!("{url}");
        let case = Case::open(url, SimMachine::new(1));
        (0..FILLING_STEPS).for_each(|step| case.step(step).unwrap());
        let first = KeyspaceId(0);
        let second = KeyspaceId(9);
        case.run(async |db| {
            db.rename(b"list", b"other", false).await?;
            db.move_to(b"hash", second).await?;
            db.swap(first, second).await?;
            db.store().run_expiry_cycle(100).await?;
            db.move_to(b"hash", second).await?;
            db.swap(first, second).await?;
            db.rename(b"other", b"list", false).await
        })
        .unwrap();
        assert!(case.state() == STATES[FILLING_STEPS]);
        assert!(case.entries(PAGES).len() > 50);
        case.run(async |db| {
            db.list_trim(b"list", 1, 0).await?;
            db.delete(&[b"hash"]).await?;
            db.set(b"set", b"a string", None).await?;
            db.rename(b"set", b"zset", false).await?;
            db.expire(b"stream", db.store().now().plus(500), Default::default()).await
        })
        .unwrap();
        case.machine.clock().advance(Duration::from_secs(1));
        case.assert_all_reclaimed();
    }
}

#[test]
fn only_the_elements_of_one_write_are_packed_into_long_leaves() {
    let jobs: Vec<_> = (0..400).map(|number| format!("{number:1000}").into_bytes()).collect();
    for (tail, head) in [(End::Front, End::Back), (End::Back, End::Front)] {
        for (pushed_at_once, pages, page_bytes_max) in
            [(1, 200..210, 2 << 10), (80, 50..60, 8 << 10)]
        {
            let case = Case::open(HYBRIDLOG, SimMachine::new(1));
            for pushed in slices(&jobs).chunks(pushed_at_once) {
                case.run(async |db| db.list_push(b"queue", tail, pushed, false).await).unwrap();
            }
            let stored = case.entries(PAGES);
            assert!(pages.contains(&stored.len()), "{} pages", stored.len());
            assert!(stored.iter().all(|(_, page)| page.len() <= page_bytes_max));
            let mut popped = Vec::new();
            let mut keep = |job: &[u8]| popped.push(job.to_vec());
            for _ in &jobs {
                case.run(async |db| db.list_pop(b"queue", head, 1, &mut keep).await).unwrap();
            }
            assert!(popped == jobs);
            case.assert_all_reclaimed();
        }
    }
}

/// Gives pages to 300 lists, whose keys are their numbers, and lets the reclaimer come to rest.
fn with_many_lists(url: &str) -> Case {
    let case = Case::open(url, SimMachine::new(1));
    for key in (0..300_u16).map(u16::to_be_bytes) {
        case.run(async |db| db.list_push(&key, End::Back, &[&[7; 1500][..]; 2], false).await)
            .unwrap();
    }
    (0..10).for_each(|_| case.reclaim().unwrap());
    case
}

#[test]
fn the_next_cycle_finds_the_pages_of_a_replaced_or_expired_head_among_many() {
    let case = with_many_lists("memory:");
    let owners = case.entries(OWNERS).len();
    let soon = case.store.now().plus(500);
    case.run(async |db| {
        db.set(&[0, 1], b"a string", None).await?;
        db.set_many(&[(&[0, 2], b"a string"), (b"other", b"")], false).await?;
        db.rename(&[0, 3], &[0, 4], false).await?;
        db.expire(&[0, 5], soon, Default::default()).await?;
        db.expire(&[0, 6], soon, Default::default()).await?;
        db.rename(&[0, 6], b"expiring", false).await?;
        db.rename(&[0, 7], b"renamed", false).await
    })
    .unwrap();
    case.reclaim().unwrap();
    assert_eq!(case.entries(OWNERS).len(), owners - 3);
    case.run(async |db| db.set(b"renamed", b"a string", None).await).unwrap();
    case.machine.clock().advance(Duration::from_secs(1));
    case.reclaim().unwrap();
    assert_eq!(case.entries(OWNERS).len(), owners - 6);
}

#[test]
fn after_an_opening_the_patrol_learns_the_expiries_and_then_hardly_reads() {
    let case = with_many_lists(HYBRIDLOG);
    let soon = case.store.now().plus(5000);
    case.run(async |db| db.expire(&[0, 1], soon, Default::default()).await).unwrap();
    let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::ProcessKill));
    (0..20).for_each(|_| case.reclaim().unwrap());
    let owners = case.entries(OWNERS).len();
    case.machine.clock().advance(Duration::from_secs(6));
    case.reclaim().unwrap();
    assert_eq!(case.entries(OWNERS).len(), owners - 1);
    // The database takes several cycles to sweep, and has no expiry left.
    (0..40).for_each(|_| case.reclaim().unwrap());
    assert!(!case.store.may_expire(KeyspaceId(0)));
    let reads = case.machine.read_count();
    (0..10).for_each(|_| case.reclaim().unwrap());
    assert!(case.machine.read_count() - reads <= 40, "{}", case.machine.read_count() - reads);
}

#[test]
fn a_list_that_is_trimmed_into_its_head_gives_up_its_pages() {
    for url in [HYBRIDLOG, LSM] {
        let case = Case::open(url, SimMachine::new(1));
        let all = elements(0..2000);
        for _ in 0..2 {
            case.run(async |db| db.list_push(b"k", End::Back, &slices(&all), false).await).unwrap();
            case.run(async |db| db.list_trim(b"k", -3, -1).await).unwrap();
            case.assert_all_reclaimed();
            let mut left = Vec::new();
            case.run(async |db| db.list_range(b"k", 0, -1, |it| left.push(it.to_vec())).await)
                .unwrap();
            assert_eq!(left, all[1997..]);
        }
    }
}

#[test]
fn eviction_deletes_the_pages_of_a_victim_before_it_takes_another() {
    let case = Case::open("memory:", SimMachine::new(1));
    (0..2).for_each(|step| case.step(step).unwrap());
    let evict = async |db: &mut Db<'_>| {
        case.store.evict_one(EvictionPolicy::AllKeysRandom, 5, db.tally()).await
    };
    let pages = case.entries(PAGES).len();
    assert!(case.run(evict).unwrap() && case.run(evict).unwrap());
    assert!((1..pages).contains(&case.entries(PAGES).len()));
}

#[test]
fn a_reader_that_pauses_keeps_its_pages() {
    let case = Case::open("memory:", SimMachine::new(1));
    let waker = pausing_waker();
    case.run(async |db| db.list_push(b"k", End::Back, &[&[7; 5000][..]; 1200], false).await)
        .unwrap();
    let mut tallies = [Tally::default(); 2];
    let [mut reader, mut writer] =
        tallies.each_mut().map(|it| case.store.db(KeyspaceId(0), ClientId(1), it));
    let mut read = pin!(reader.list_range(b"k", 0, -1, |element| assert_eq!(element, [7; 5000])));
    assert!(read.as_mut().poll(&mut Context::from_waker(waker)).is_pending());
    assert!(
        pin!(writer.list_set(b"k", -1, b"new")).poll(&mut Context::from_waker(waker)).is_pending()
    );
    case.run(async |db| db.delete(&[b"k"]).await).unwrap();
    case.reclaim().unwrap();
    assert_eq!(case.host.wait(read).unwrap(), 1200);
    case.assert_all_reclaimed();
}

#[test]
fn a_command_of_one_element_logs_little() {
    async fn command(db: &mut Db<'_>, kind: u8, number: u32) -> Result<()> {
        let member = format!("member:{number}");
        let key = &[kind];
        let member = member.as_bytes();
        let score = f64::from(number * 7919 % 5000);
        match kind {
            0 => db.list_push(key, End::Front, &[member], false).await.map(drop),
            1 => db.list_pop(&[0], End::Back, 1, &mut |_| {}).await.map(drop),
            2 => db.hash_set(key, &[(member, b"value")]).await.map(drop),
            3 => db.sorted_set_add(key, &[(member, score)], Default::default()).await.map(drop),
            _ => db.stream_add(key, &[(b"field", member)], Default::default()).await.map(drop),
        }
    }
    let case = Case::open("hybridlog:data?memory=16MiB&page=64KiB", SimMachine::new(1));
    let logged = || case.store.engine().stats().get("log_bytes").unwrap();
    for (kind, bytes_max) in (0..).zip([110, 110, 150, 220, 200]) {
        let before = logged();
        for number in 0..3000 {
            case.run(async |db| command(db, kind, number).await).unwrap();
        }
        let bytes = (logged() - before) / 3000;
        println!("kind {kind}: {bytes} bytes");
        assert!((20..bytes_max).contains(&bytes));
    }
}
