//! A full device accepts the commands that only remove elements, and gets their space back.

use std::time::Duration;

use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::sorted_sets::Interval;
use ferrokit_redis::streams::{
    AddOptions, ConsumerName, GroupPosition, GroupRead, NewId, StreamId, Threshold, Trim,
};
use ferrokit_redis::{ClientId, CombinedWrite, Db, End, Ending, KeySet, Result};
use ferrokit_storage::sim::SimMachine;

use super::{Case, HYBRIDLOG, elements, slices};

const LSM: &str = "lsm:data?memory=1MiB&memtable=64KiB&compression=none";
const JOBS_AT_ONCE: usize = 20;

fn urls() -> [String; 4] {
    [HYBRIDLOG.into(), LSM.into(), format!("mvcc+{HYBRIDLOG}"), format!("mvcc+{LSM}")]
}

impl Case {
    fn push_jobs(&self) -> Result<usize> {
        let jobs = [&[7; 1000][..]; JOBS_AT_ONCE];
        self.run(async |db| db.list_push(b"queue", End::Back, &jobs, false).await)
    }

    fn rest(&self) {
        for _ in 0..3 {
            self.machine.clock().advance(Duration::from_secs(1));
            // Reading the statistics makes a full engine look for space.
            self.store.engine().stats();
            self.host.settle();
        }
    }

    fn free_removed_pages(&self) {
        for _ in 0..10 {
            self.reclaim().unwrap();
            self.rest();
        }
    }

    /// Fills the device with a queue, and returns the queue's length.
    fn fill_device(&self) -> usize {
        self.fill_free_bytes(2 << 20)
    }

    fn fill_free_bytes(&self, free_bytes: u64) -> usize {
        self.machine.set_capacity_bytes(self.machine.used_bytes() + free_bytes);
        loop {
            while self.push_jobs().is_ok() {
                self.host.settle();
            }
            self.rest();
            if self.push_jobs().is_err() {
                return self.run(async |db| db.list_len(b"queue").await).unwrap();
            }
        }
    }
}

#[test]
fn a_queue_that_has_filled_the_device_can_be_drained() {
    for url in urls() {
        let case = Case::open(&url, SimMachine::new(1));
        let jobs = case.fill_device();
        assert!(jobs > 500, "{url}: {jobs} jobs");
        for _ in 0..jobs / JOBS_AT_ONCE * 3 / 4 {
            let pop = async |db: &mut Db<'_>| {
                db.list_pop(b"queue", End::Front, JOBS_AT_ONCE, &mut |_| {}).await
            };
            assert_eq!(case.run(pop).unwrap(), Some(JOBS_AT_ONCE), "{url}");
        }
        case.free_removed_pages();
        for _ in 0..10 {
            // A stepped machine has no timer that tells lsm of idle writers. So it flushes the last
            // removals only after it has refused writes.
            let is_accepted = |_| case.push_jobs().inspect_err(|_| case.rest()).is_ok();
            assert!((0..3).any(is_accepted), "{url}");
        }
    }
}

fn id(millis: u64) -> StreamId {
    StreamId { millis, sequence: 0 }
}

async fn fill_collections(db: &mut Db<'_>, elements: &[&[u8]]) -> Result<()> {
    db.list_push(b"list", End::Back, elements, false).await?;
    db.list_push(b"short", End::Back, &elements[1..9], false).await?;
    db.set_add(b"set", elements).await?;
    db.hash_set(b"hash", &elements.iter().map(|it| (*it, *it)).collect::<Vec<_>>()).await?;
    let members: Vec<_> = elements.iter().map(|it| (*it, 1.0)).collect();
    db.sorted_set_add(b"sorted", &members, Default::default()).await?;
    for (millis, element) in (1..).zip(elements) {
        let options = AddOptions { id: NewId::Exactly(id(millis)), ..AddOptions::default() };
        db.stream_add(b"stream", &[(b"f", element)], options).await?;
    }
    db.stream_create_group(b"stream", b"group", GroupPosition::default(), false).await
}

const REMOVALS: usize = 16;

/// Each removal makes a change in each of two rounds.
async fn remove(db: &mut Db<'_>, removal: usize, round: usize, elements: &[&[u8]]) -> Result<()> {
    let element = &elements[100 + round..][..1];
    let entry = [id(1 + round as u64)];
    let name = ConsumerName { group: b"group", consumer: b"worker" };
    let read = GroupRead { name, count: 1, skips_pending: false, is_retry: false };
    let trim = Trim::Exact(Threshold::MaxLen(100 - round));
    match removal {
        0 => db.list_pop(b"short", End::Front, 1, &mut |_| {}).await.map(drop),
        1 => db.list_pop(b"list", End::Back, 5, &mut |_| {}).await.map(drop),
        2 => db.list_remove(b"list", element[0], ListSearch::first(1, End::Front)).await.map(drop),
        3 => db.list_trim(b"list", 10, -1).await,
        4 => db.list_move((b"list", End::Front), (b"taken", End::Back)).await.map(drop),
        5 => db.hash_remove(b"hash", element).await.map(drop),
        6 => db.set_move(b"set", b"done", elements[round]).await.map(drop),
        7 => db.set_remove(b"set", element).await.map(drop),
        8 => db.set_pop(b"set", round, &mut |_| {}).await.map(drop),
        9 => db.sorted_set_remove(b"sorted", element).await.map(drop),
        10 => db.sorted_set_pop(b"sorted", End::Back, 2, &mut |_, _| {}).await.map(drop),
        11 => db.sorted_set_remove_range(b"sorted", Interval::Ranks(0, 5)).await.map(drop),
        12 => db.stream_read_group(&[b"stream"], &[None], read, &mut |_| {}).await.map(drop),
        13 => db.stream_acknowledge(b"stream", b"group", &entry).await.map(drop),
        14 => db.stream_remove(b"stream", &[id(150 + round as u64)]).await.map(drop),
        _ => db.stream_trim(b"stream", trim).await.map(drop),
    }
}

#[test]
fn a_full_device_accepts_removals_alone_and_in_transactions_and_nothing_else() {
    let elements = elements(0..200);
    let elements = slices(&elements);
    for url in urls() {
        let case = Case::open(&url, SimMachine::new(2));
        case.run(async |db| fill_collections(db, &elements).await).unwrap();
        case.fill_device();
        for removal in 0..REMOVALS {
            let alone = case.run(async |db| remove(db, removal, 0, &elements).await);
            assert!(alone.is_ok(), "{url}, removal {removal}: {alone:?}");
        }
        let transaction = |sets: bool| {
            case.run(async |db| {
                let mut scope = db.begin(KeySet::all()).await;
                let mut inside = db.within(&mut scope);
                for removal in 0..REMOVALS {
                    remove(&mut inside, removal, 1, &elements).await?;
                }
                if sets {
                    inside.set(b"new", &[0; 5000], None).await?;
                }
                db.commit(scope).await
            })
        };
        // The removals may have made room.
        while case.push_jobs().is_ok() {}
        assert!(transaction(true).is_err(), "{url}");
        transaction(false).expect(&url);
    }
}

#[test]
fn an_engine_at_its_data_limit_accepts_a_removal_in_a_transaction() {
    let case = Case::open("memory:?data_limit=100KiB", SimMachine::new(3));
    while case.push_jobs().is_ok() {}
    let pop = async |db: &mut Db<'_>| db.list_pop_first(&[b"none", b"queue"], End::Front, 1).await;
    assert!(case.run(pop).unwrap().is_some());
}

#[test]
fn a_full_device_refuses_a_push_that_is_combined_with_pops() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(4));
    case.fill_device();
    let pop = async |db: &mut Db<'_>| db.list_pop(b"queue", End::Front, 1, &mut |_| {}).await;
    let mut write = CombinedWrite::default();
    let push = async |db: &mut Db<'_>| db.list_push(b"queue", End::Back, &[b"job"], false).await;
    case.combine(&mut write, push).unwrap();
    case.combine(&mut write, pop).unwrap();
    case.combine(&mut write, pop).unwrap();
    let ending = case.host.wait(write.commit(&case.store, ClientId(0)));
    assert!(matches!(ending, Ending::Discarded), "{ending:?}");

    case.combine(&mut write, pop).unwrap();
    case.combine(&mut write, pop).unwrap();
    let ending = case.host.wait(write.commit(&case.store, ClientId(0)));
    assert!(matches!(ending, Ending::Written(_)), "{ending:?}");
}

#[test]
fn a_large_trim_frees_a_full_device() {
    for url in urls() {
        let case = Case::open(&url, SimMachine::new(4));
        case.fill_device();
        case.run(async |db| db.list_trim(b"queue", -50, -1).await).expect(&url);
        case.free_removed_pages();
        case.push_jobs().expect(&url);
    }
}

/// The trim starts a compaction. Whether that leaves the last blocks to its checkpoint depends on
/// the size of the device.
#[test]
fn a_compaction_of_a_full_device_is_no_dead_end() {
    for free_bytes in ((2 << 20)..).step_by(8 << 10).take(20) {
        println!("{free_bytes} bytes");
        let case = Case::open(&format!("mvcc+{HYBRIDLOG}"), SimMachine::new(4));
        case.fill_free_bytes(free_bytes);
        case.run(async |db| db.list_trim(b"queue", -50, -1).await).unwrap();
        case.free_removed_pages();
        case.push_jobs().unwrap();
    }
}

#[test]
fn a_capped_producer_leaves_the_reserve_to_the_consumers() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(5));
    let trim = Some(Trim::Exact(Threshold::MaxLen(5)));
    let options = AddOptions { trim, ..AddOptions::default() };
    let add = async |db: &mut Db<'_>| db.stream_add(b"capped", &[(b"f", b"v")], options).await;
    (0..10).for_each(|_| _ = case.run(add).unwrap());
    case.fill_device();
    assert!((0..10_000).any(|_| case.run(add).is_err()));
    case.run(async |db| db.list_pop(b"queue", End::Front, 1, &mut |_| {}).await).unwrap();
}
