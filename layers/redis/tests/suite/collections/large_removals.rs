//! A removal succeeds at any size, as a whole or not at all, and its space comes back.

use std::ops::Bound::{Included, Unbounded};

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::sorted_sets::Interval;
use ferrokit_redis::streams::{
    AddOptions, ConsumerName, GroupPosition, GroupRead, NewId, StreamId, Threshold, Trim,
};
use ferrokit_redis::{Db, End, KeySet, Result, Tally, WatchList};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::{Case, DURABLE, HYBRIDLOG, OWNERS, PAGES, slices};

const KEY: &[u8] = b"k";

fn numbered(numbers: impl Iterator<Item = usize>, width: usize) -> Vec<Vec<u8>> {
    numbers.map(|number| format!("{number:0width$}").into_bytes()).collect()
}

impl Case {
    /// Elements above 1 KiB are pushed one by one, so that each gets a page.
    fn push_all(&self, elements: &[Vec<u8>]) {
        let at_once = if elements.iter().all(|it| it.len() > 1024) { 1 } else { 50 };
        let push = async |db: &mut Db<'_>| {
            for chunk in slices(elements).chunks(at_once) {
                db.list_push(KEY, End::Back, chunk, false).await?;
            }
            Ok(())
        };
        self.run(push).unwrap();
    }

    fn list(&self) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        self.run(async |db| db.list_range(KEY, 0, -1, |it| all.push(it.to_vec())).await).unwrap();
        all
    }

    /// Adds members whose scores are their indexes.
    fn add_scored(&self, members: &[Vec<u8>]) {
        let scored: Vec<_> = slices(members).into_iter().zip((0..).map(f64::from)).collect();
        for chunk in scored.chunks(50) {
            self.run(async |db| db.sorted_set_add(KEY, chunk, Default::default()).await).unwrap();
        }
    }

    fn scanned(&self) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        let mut keep = |member: &[u8], _, _| all.push(member.to_vec());
        self.run(async |db| db.sorted_set_scan(KEY, 0, usize::MAX, &mut keep).await).unwrap();
        all.sort();
        all
    }

    /// Adds entries with the ids `1-0` and so on.
    fn add_entries(&self, count: u64, bytes: usize) {
        let add = async |db: &mut Db<'_>| {
            for millis in 1..=count {
                let options = AddOptions { id: NewId::Within(millis), ..AddOptions::default() };
                db.stream_add(KEY, &[(b"f", &vec![b'v'; bytes])], options).await?;
            }
            Ok(())
        };
        self.run(add).unwrap();
    }

    fn page_bytes(&self) -> usize {
        self.entries(PAGES).iter().map(|(_, page)| page.len()).sum()
    }

    fn logged_bytes(&self) -> u64 {
        self.store.engine().stats().get("log_bytes").unwrap()
    }

    fn batch_bytes_max(&self) -> usize {
        self.store.engine().capabilities().max_batch_bytes
    }

    fn delete_and_assert_all_reclaimed(&self) {
        self.run(async |db| db.delete(&[KEY, b"copy"]).await).unwrap();
        self.assert_all_reclaimed();
    }
}

#[test]
fn a_trim_of_more_pages_than_a_batch_has_logs_little() {
    let case = Case::open("hybridlog:data?memory=128KiB&page=8KiB", SimMachine::new(1));
    let len = case.store.engine().capabilities().max_batch_ops + 500;
    let all = numbered(0..len, 1100);
    case.push_all(&all);
    let before = case.logged_bytes();
    case.run(async |db| db.list_trim(KEY, -200, -101).await).unwrap();
    assert!(case.logged_bytes() - before < 10_000);
    assert!(case.list() == all[len - 200..len - 100]);
    case.reclaim().unwrap();
    assert!(case.list() == all[len - 200..len - 100]);
    case.reclaim().unwrap();
    assert!(case.entries(PAGES).len() < 110, "the free nodes are left");
    let info = case.run(async |db| db.key_info(KEY).await).unwrap().unwrap();
    assert!((110_000..115_000).contains(&info.value_bytes), "{}", info.value_bytes);
    case.delete_and_assert_all_reclaimed();
}

#[test]
fn writers_free_what_they_detach_without_the_reclaimer() {
    let case = Case::open("memory:", SimMachine::new(1));
    let round = numbered(0..200, 1100);
    for _ in 0..20 {
        case.push_all(&round);
        case.run(async |db| db.list_trim(KEY, -10, -1).await).unwrap();
    }
    assert!(case.entries(PAGES).len() < 2 * round.len());
}

#[test]
fn freeing_touches_no_watch_and_waits_for_a_transaction() {
    let case = Case::open("memory:", SimMachine::new(1));
    case.push_all(&numbered(0..200, 1100));
    let trim = async |db: &mut Db<'_>| {
        let mut scope = db.begin(KeySet::of([(KeyspaceId(0), KEY)])).await;
        db.within(&mut scope).list_trim(KEY, -10, -1).await?;
        db.store().run_expiry_cycle(100).await?;
        db.commit(scope).await
    };
    case.run(trim).unwrap();
    let mut watches = WatchList::default();
    let mut tally = Tally::default();
    case.host.wait(case.store.watch(&mut watches, KeyspaceId(0), KEY, &mut tally)).unwrap();
    assert!(case.page_bytes() > 200_000);
    case.reclaim().unwrap();
    assert!(case.page_bytes() < 15_000);
    assert!(!watches.is_touched(case.store.now()));
    case.store.unwatch(&mut watches);
}

#[test]
fn detached_nodes_are_found_after_a_crash_in_a_copy_and_at_the_data_limit() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    case.push_all(&numbered(0..200, 1100));
    case.run(async |db| db.list_trim(KEY, -10, -1).await).unwrap();
    let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::ProcessKill));
    case.run(async |db| db.copy(KEY, (KeyspaceId(3), b"copy"), false).await).unwrap();
    case.reclaim().unwrap();
    assert!(case.page_bytes() < 30_000);
    case.push_all(&numbered(0..200, 1100));
    case.run(async |db| db.list_trim(KEY, -10, -1).await).unwrap();
    while case.store.may_reclaim() {
        case.run(async |db| case.store.reclaim_step(db.tally()).await).unwrap();
    }
    assert!(case.page_bytes() < 30_000);
}

#[test]
fn members_of_a_removed_range_are_gone_at_once_and_may_return() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let members = numbered(0..3000, 60);
    case.add_scored(&members);
    let before = case.logged_bytes();
    let range = Interval::Scores(Included(100.0), Included(2899.0));
    assert_eq!(case.run(async |db| db.sorted_set_remove_range(KEY, range).await).unwrap(), 2800);
    assert!(case.logged_bytes() - before < 30_000);
    // One returns with its old score, and one with another.
    let returning = [(&members[1000][..], 1000.0), (&members[2000][..], 0.5)];
    let added = case.run(async |db| db.sorted_set_add(KEY, &returning, Default::default()).await);
    assert_eq!(added.unwrap().new, 2);
    let expected = numbered((0..100).chain([1000, 2000]).chain(2900..3000), 60);
    for _before_and_after_the_freeing in 0..2 {
        assert!(case.scanned() == expected);
        let asked = [1000, 1001, 2000, 2900].map(|index| &members[index][..]);
        let mut scores = Vec::new();
        case.run(async |db| db.sorted_set_scores(KEY, &asked, &mut |it| scores.push(it)).await)
            .unwrap();
        assert_eq!(scores, [Some(1000.0), None, Some(0.5), Some(2900.0)]);
        assert_eq!(case.run(async |db| db.sorted_set_remove(KEY, &asked[1..2]).await).unwrap(), 0);
        case.reclaim().unwrap();
    }
    assert!(case.page_bytes() < 35_000, "{}", case.page_bytes());
}

#[test]
fn a_sorted_set_ends_with_its_last_member_whatever_its_table_has() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let members = numbered(0..2000, 60);
    case.add_scored(&members);
    let mut popped = Vec::new();
    let mut keep = |member: &[u8], _| popped.push(member.to_vec());
    case.run(async |db| db.sorted_set_pop(KEY, End::Front, 1999, &mut keep).await).unwrap();
    assert!(popped == members[..1999]);
    let rest = Interval::Scores(Unbounded, Unbounded);
    assert_eq!(case.run(async |db| db.sorted_set_remove_range(KEY, rest).await).unwrap(), 1);
    assert!(case.run(async |db| db.key_info(KEY).await).unwrap().is_none());
    case.assert_all_reclaimed();
}

#[test]
fn a_stream_with_a_backlog_is_capped_and_counts_its_nodes() {
    let approximate = |threshold| Trim::Approximate { threshold, limit: Some(usize::MAX) };
    let trims = [
        (Trim::Exact(Threshold::MaxLen(150)), 150, 2),
        (Trim::Exact(Threshold::MaxLen(0)), 0, 0),
        (approximate(Threshold::MaxLen(150)), 201, 3),
        (approximate(Threshold::MinId(StreamId::new(1801, 0))), 201, 3),
        (approximate(Threshold::MinId(StreamId::new(1800, 0))), 301, 4),
    ];
    for (index, (trim, len, nodes)) in trims.into_iter().enumerate() {
        let case = Case::open("memory:", SimMachine::new(1));
        case.add_entries(2000, 10);
        if index % 2 == 0 {
            // This empties the second node, so that the numbers of the nodes have a gap.
            let ids: Vec<_> = (101..=200).map(|millis| StreamId::new(millis, 0)).collect();
            case.run(async |db| db.stream_remove(KEY, &ids).await).unwrap();
        }
        let options = AddOptions { trim: Some(trim), ..AddOptions::default() };
        case.run(async |db| db.stream_add(KEY, &[(b"f", b"v")], options).await).unwrap();
        let info = case.run(async |db| db.stream_info(KEY, None).await).unwrap();
        let first = if len == 0 { 0 } else { 2002 - len as u64 };
        let expected = (len, nodes + u64::from(len == 150), first);
        assert_eq!((info.len, info.nodes, info.first_id.millis), expected, "{trim:?}");
    }
}

#[test]
fn a_consumer_and_a_group_go_with_more_pending_entries_than_a_batch_has() {
    let case = Case::open("hybridlog:data?memory=128KiB&page=8KiB", SimMachine::new(1));
    case.add_entries(4000, 1);
    let position = GroupPosition { last_id: Some(StreamId::MIN), entries_read: None };
    let name = |group| ConsumerName { group, consumer: b"worker" };
    for group in [b"a", b"b"] {
        case.run(async |db| db.stream_create_group(KEY, group, position, false).await).unwrap();
        let read =
            GroupRead { name: name(group), count: 4000, skips_pending: false, is_retry: false };
        let before = case.page_bytes();
        case.run(async |db| db.stream_read_group(&[KEY], &[None], read, &mut |_| {}).await)
            .unwrap();
        assert!(case.page_bytes() - before > case.batch_bytes_max());
        case.reclaim().unwrap();
    }
    assert_eq!(
        case.run(async |db| db.stream_remove_consumer(KEY, name(b"a")).await).unwrap(),
        4000
    );
    assert!(case.run(async |db| db.stream_remove_group(KEY, b"b").await).unwrap());
    let groups = case.run(async |db| db.stream_groups(KEY).await).unwrap();
    assert_eq!((groups.len(), groups[0].pending_count), (1, 0));
    case.reclaim().unwrap();
    assert!(case.page_bytes() < 4000 * 30);
    case.delete_and_assert_all_reclaimed();
}

#[test]
fn scattered_members_are_removed_beyond_the_size_of_a_batch() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let members = numbered(0..4000, 150);
    for chunk in slices(&members).chunks(50) {
        case.run(async |db| db.set_add(KEY, chunk).await).unwrap();
    }
    assert!(case.page_bytes() > 3 * case.batch_bytes_max());
    let named = case.run(async |db| db.set_remove(KEY, &slices(&members[..1000])).await);
    assert_eq!(named.unwrap(), 1000);
    let mut found = Vec::new();
    let mut keep = |member: &[u8]| found.push(member.to_vec());
    assert_eq!(case.run(async |db| db.set_pop(KEY, 2900, &mut keep).await).unwrap(), 2900);
    case.run(async |db| db.set_scan(KEY, 0, usize::MAX, &mut keep).await).unwrap();
    found.sort();
    assert!(found == members[1000..]);
    case.reclaim().unwrap();
    assert!(case.page_bytes() < 20_000);
    case.delete_and_assert_all_reclaimed();
}

#[test]
fn lrem_honours_its_search_across_its_parts() {
    let all = numbered((0..15_000).map(|number| number % 3 / 2), 1);
    for from in [End::Front, End::Back] {
        let case = Case::open("memory:", SimMachine::new(1));
        case.push_all(&all);
        let search = ListSearch { from, skipped: 5, found_max: 9000, compared_max: 14_000 };
        assert_eq!(case.run(async |db| db.list_remove(KEY, b"0", search).await).unwrap(), 9000);
        let mut expected = all.clone();
        let turn = |list: &mut [_]| (from == End::Back).then(|| list.reverse());
        let mut occurrences = 0..;
        turn(&mut expected);
        expected.retain(|it| it != b"0" || !(5..9005).contains(&occurrences.next().unwrap()));
        turn(&mut expected);
        assert!(case.list() == expected);
    }
}

#[test]
fn a_sorted_set_and_a_stream_are_whole_after_their_free_nodes_have_gone() {
    let case = Case::open("memory:", SimMachine::new(1));
    let members = numbered(0..1200, 1100);
    case.add_scored(&members);
    case.run(async |db| db.sorted_set_remove_range(KEY, Interval::Ranks(10, -11)).await).unwrap();
    (0..2).for_each(|_| case.reclaim().unwrap());
    assert!(case.entries(PAGES).len() < 120);
    assert!(case.scanned() == numbered((0..10).chain(1190..1200), 1100));
    case.add_scored(&members[..100]);
    let rank = case.run(async |db| db.sorted_set_rank(KEY, &members[1190], End::Front).await);
    assert_eq!(rank.unwrap(), Some((100, 1190.0)));
    case.delete_and_assert_all_reclaimed();

    case.add_entries(1200, 1100);
    let position = GroupPosition { last_id: Some(StreamId::MIN), entries_read: None };
    let name = ConsumerName { group: b"group", consumer: b"worker" };
    let read = GroupRead { name, count: 1200, skips_pending: false, is_retry: false };
    let deliver_and_trim = async |db: &mut Db<'_>| {
        db.stream_create_group(KEY, name.group, position, false).await?;
        db.stream_read_group(&[KEY], &[None], read, &mut |_| {}).await?;
        db.stream_trim(KEY, Trim::Exact(Threshold::MaxLen(20))).await?;
        db.peek_contents(KEY).await
    };
    let before = case.run(deliver_and_trim).unwrap();
    (0..2).for_each(|_| case.reclaim().unwrap());
    assert!(case.entries(PAGES).len() < 120);
    assert!(case.run(async |db| db.peek_contents(KEY).await).unwrap() == before);
    case.delete_and_assert_all_reclaimed();
}

/// Lets a crash strike during a removal and the freeing after it.
fn assert_whole_after_crashes(
    url: &str,
    before: &[Vec<u8>],
    after: &[Vec<u8>],
    remove: impl AsyncFn(&mut Db<'_>) -> Result<()>,
) {
    let filled = || {
        let case = Case::open(url, SimMachine::new(1));
        case.push_all(before);
        case
    };
    let case = filled();
    let first = case.machine.io_count();
    case.run(&remove).and_then(|()| case.reclaim()).unwrap();
    let end = case.machine.io_count();
    for io in (first..end).step_by((end - first).div_ceil(8) as usize) {
        println!("{url}, I/O {io}");
        let case = filled();
        case.machine.crash_at(io);
        let is_done = case.run(&remove).is_ok();
        let _ = case.reclaim();
        let case = Case::open(url, case.machine.crash(CrashMode::Random(io)));
        (0..2).for_each(|_| case.reclaim().unwrap());
        let found = case.list();
        assert!(found == after || found == before && !is_done);
        assert!(case.page_bytes() < found.len() * 1200 + 4 * before.len());
        assert_eq!(case.entries(OWNERS).len(), 2);
        case.delete_and_assert_all_reclaimed();
    }
}

#[test]
fn a_crash_leaves_a_trim_whole_and_loses_no_node() {
    let all = numbered(0..400, 1100);
    for url in DURABLE {
        let trim = async |db: &mut Db<'_>| db.list_trim(KEY, 300, -51).await;
        assert_whole_after_crashes(url, &all, &all[300..350], trim);
    }
}

#[test]
fn a_crash_leaves_a_trim_of_packed_leaves_whole() {
    let all = numbered(0..400, 1000);
    let trim = async |db: &mut Db<'_>| db.list_trim(KEY, 303, -54).await;
    assert_whole_after_crashes(HYBRIDLOG, &all, &all[303..347], trim);
}

#[test]
fn a_crash_leaves_a_compaction_whole_and_loses_no_page() {
    let all = numbered(0..1100, 1100);
    let trim = async |db: &mut Db<'_>| db.list_trim(KEY, 0, 99).await;
    assert_whole_after_crashes(HYBRIDLOG, &all, &all[..100], trim);
}

#[test]
fn a_crash_leaves_a_relocation_whole_and_loses_no_page() {
    let all = numbered((0..1200).map(|number| number % 3), 500);
    let rest = numbered((0..800).map(|number| 1 + number % 2), 500);
    for is_in_transaction in [false, true] {
        let remove = async |db: &mut Db<'_>| {
            let search = ListSearch::first(usize::MAX, End::Front);
            if !is_in_transaction {
                return db.list_remove(KEY, &all[0], search).await.map(drop);
            }
            let mut scope = db.begin(KeySet::all()).await;
            db.within(&mut scope).list_push(KEY, End::Back, &[&all[0]], false).await?;
            db.within(&mut scope).list_remove(KEY, &all[0], search).await?;
            db.store().run_expiry_cycle(100).await?;
            db.commit(scope).await
        };
        assert_whole_after_crashes(HYBRIDLOG, &all, &rest, remove);
    }
}
