//! Pages that stay in memory between the writes of a busy collection.

use std::ops::Range;

use ferrokit_engine::WriteOptions;
use ferrokit_redis::dump::Contents;
use ferrokit_redis::sorted_sets::{AddConditions, Interval};
use ferrokit_redis::{ClientId, CombinedWrite, Db, End, Ending, KeySet, Result};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_testing::effort;

use super::{Case, HYBRIDLOG, LSM, PAGES, elements, slices};

const BUDGET: usize = 1 << 20;

impl Case {
    fn with_resident_pages(url: &str, machine: SimMachine, budget: usize) -> Self {
        let Self { store, host, machine } = Self::open(url, machine);
        Self { store: store.with_resident_pages(budget), host, machine }
    }

    /// Adds members to the set one by one, and returns how many were new.
    fn add_members(&self, numbers: Range<usize>) -> Result<usize> {
        let add = |member: &Vec<u8>| self.run(async |db| db.set_add(b"set", &[member]).await);
        elements(numbers).iter().map(add).sum()
    }

    fn contents(&self) -> Option<Contents> {
        self.run(async |db| db.peek_contents(b"set").await).unwrap()
    }

    fn stat(&self, name: &str) -> u64 {
        self.store.engine().stats().get(name).unwrap()
    }

    /// What a data limit counts.
    fn counted_bytes(&self) -> u64 {
        let inventory = self.store.engine().as_inventory().unwrap();
        while !self.host.wait(inventory.count()).unwrap() {}
        inventory.usage().bytes
    }

    /// Ticks and cycles, as in a server without writes.
    fn stay_idle(&self) {
        for _ in 0..10 {
            self.store.tick();
            self.reclaim().unwrap();
        }
    }
}

/// A set whose pages are all resident.
fn with_set(budget: usize) -> Case {
    let case = Case::with_resident_pages(LSM, SimMachine::new(1), budget);
    case.add_members(0..500).unwrap();
    assert_eq!(case.add_members(0..500).unwrap(), 0);
    case
}

#[test]
fn a_write_reads_no_page_that_an_earlier_one_has_left_until_a_tick_finds_it_idle() {
    let case = with_set(BUDGET);
    case.host.wait(case.store.engine().clear_keyspace(PAGES, &WriteOptions::default())).unwrap();
    case.store.tick();
    assert_eq!(case.add_members(0..500).unwrap(), 0);
    case.store.tick();
    assert!(case.store.resident_bytes() > 0);
    case.store.tick();
    assert_eq!(case.store.resident_bytes(), 0);
    case.add_members(0..1).unwrap_err();
}

#[test]
fn all_collections_together_stay_within_the_budget() {
    let budget = 100 << 10;
    let case = Case::with_resident_pages(LSM, SimMachine::new(1), budget);
    let members = elements(0..300);
    let mut most = 0;
    for (member, key) in members.iter().flat_map(|it| (0..12).map(move |key| (it, [key]))) {
        case.run(async |db| db.set_add(&key, &[member]).await).unwrap();
        most = most.max(case.store.resident_bytes());
    }
    assert!((budget / 2..=budget).contains(&most), "{most} bytes");
}

#[test]
fn the_pages_of_running_commands_count_against_the_budget() {
    let budget = 100 << 10;
    let case = Case::with_resident_pages(LSM, SimMachine::new(1), budget);
    let present = elements(0..400);
    let absent = elements(400..800);
    let mut writes = Vec::new();
    for key in (0..12).map(|key| [key]) {
        case.run(async |db| db.set_add(&key, &slices(&present)).await).unwrap();
        case.run(async |db| db.set_remove(&key, &[b"absent"]).await).unwrap();
        let mut write = CombinedWrite::default();
        case.combine(&mut write, async |db| db.set_remove(&key, &slices(&absent)).await).unwrap();
        assert!(write.is_open());
        writes.push(write);
    }
    let bytes = case.store.resident_bytes();
    assert!((budget / 2..=budget).contains(&bytes), "{bytes} bytes");
}

#[test]
fn a_collection_that_does_not_fit_is_not_resident() {
    let case = with_set(BUDGET);
    case.store.set_resident_bytes_max(case.store.resident_bytes());
    for _ in 0..2 {
        case.add_members(0..2).unwrap();
        case.store.tick();
    }
    assert_eq!(case.store.resident_bytes(), 0);
}

#[test]
fn a_write_sees_what_a_transaction_has_changed() {
    let case = with_set(BUDGET);
    let members = elements(0..50);
    let remove = async |db: &mut Db<'_>| {
        let mut scope = db.begin(KeySet::all()).await;
        db.within(&mut scope).set_remove(b"set", &slices(&members)).await?;
        db.commit(scope).await
    };
    case.run(remove).unwrap();
    assert_eq!(case.add_members(0..500).unwrap(), 50);
}

#[test]
fn a_write_that_a_full_device_has_refused_leaves_no_trace() {
    let case = with_set(BUDGET);
    case.machine.set_capacity_bytes(case.machine.used_bytes());
    let refused = (500..).find(|number| case.add_members(*number..number + 1).is_err()).unwrap();
    case.machine.set_capacity_bytes(u64::MAX);
    let added = (0..100).find_map(|_| {
        case.machine.clock().advance(std::time::Duration::from_secs(1));
        case.host.settle();
        case.add_members(refused..refused + 1).ok()
    });
    assert_eq!(added, Some(1));
}

/// One command on the sorted set, with its answer. Some fail after their first change.
async fn command(db: &mut Db<'_>, roll: u64) -> Result<usize> {
    let number = (roll >> 8) as usize % 1500;
    let members = elements(number..number + 1 + (roll >> 24) as usize % 12);
    let score = |index: usize| ((roll >> 32) as usize * (index + 1) % 400) as f64;
    let mut scored: Vec<_> =
        members.iter().enumerate().map(|(index, it)| (it.as_slice(), score(index))).collect();
    match roll % 64 {
        0 => db.sorted_set_remove_range(b"set", Interval::Ranks(20, number as i64)).await,
        1..4 => db.sorted_set_pop(b"set", End::Back, members.len(), &mut |_, _| {}).await,
        4..12 => db.sorted_set_remove(b"set", &slices(&members)).await,
        kind => {
            scored.extend((kind == 12).then_some((b"last".as_slice(), f64::NAN)));
            Ok(db.sorted_set_add(b"set", &scored, AddConditions::default()).await?.changed)
        }
    }
}

/// Runs some commands in the way that `roll` selects. Returns their answers, if they took effect.
fn step(case: &Case, roll: u64) -> Option<Vec<usize>> {
    let next = |roll: &u64| Some(roll.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(23));
    let mut rolls = std::iter::successors(Some(roll), next).skip(1).take(4);
    match roll % 16 {
        0 => {
            let in_transaction = async |db: &mut Db<'_>| {
                let mut scope = db.begin(KeySet::all()).await;
                let answer = command(&mut db.within(&mut scope), roll >> 4).await?;
                db.commit(scope).await.map(|()| vec![answer])
            };
            case.run(in_transaction).ok()
        }
        1 => case.reclaim().ok().map(|()| Vec::new()),
        2..8 => {
            let mut write = CombinedWrite::default();
            let mut answers = Vec::new();
            let ending = rolls.find_map(|roll| {
                answers.extend(case.combine(&mut write, async |db| command(db, roll).await));
                write.take_ending()
            });
            let commit = || case.host.wait(write.commit(&case.store, ClientId(0)));
            matches!(ending.unwrap_or_else(commit), Ending::Written(_)).then_some(answers)
        }
        _ => rolls.map(|roll| case.run(async |db| command(db, roll).await).ok()).collect(),
    }
}

fn rolls(seed: u64) -> impl Iterator<Item = u64> {
    let next = |random: &u64| Some(random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    std::iter::successors(Some(seed), next).skip(1).map(|random| random >> 16)
}

#[test]
fn random_writes_give_the_same_answers_and_data_with_and_without_resident_pages() {
    for (seed, url, budget) in [(1, HYBRIDLOG, BUDGET), (2, LSM, 150 << 10)] {
        println!("seed {seed}");
        let resident = Case::with_resident_pages(url, SimMachine::new(seed), budget);
        let plain = Case::open(url, SimMachine::new(seed));
        let mut most = 0;
        for (number, roll) in rolls(seed).take(effort(400, 4000)).enumerate() {
            assert_eq!(step(&resident, roll), step(&plain, roll), "step {number}");
            most = most.max(resident.store.resident_bytes());
        }
        assert!(most > 0);
        assert!(url != HYBRIDLOG || resident.stat("behind_edits") > 0);
        assert!(resident.contents() == plain.contents());
    }
}

/// A sorted set in an engine that writes behind. Some of its pages are unstored.
fn with_unstored_pages() -> Case {
    let case = Case::with_resident_pages(HYBRIDLOG, SimMachine::new(1), BUDGET);
    for (number, member) in elements(0..600).iter().enumerate() {
        let scored = [(member.as_slice(), (number % 50) as f64)];
        case.run(async |db| db.sorted_set_add(b"set", &scored, AddConditions::default()).await)
            .unwrap();
        case.host.settle();
        if number >= 400 && case.stat("behind_bytes") > 0 {
            return case;
        }
    }
    panic!("no page is unstored");
}

#[test]
fn ticks_store_the_pages_of_a_collection_that_has_become_idle() {
    let case = with_unstored_pages();
    let contents = case.contents();
    for _ in 0..10 {
        case.store.tick();
        case.host.settle();
    }
    assert_eq!((case.stat("behind_bytes"), case.store.resident_bytes()), (0, 0));
    assert!(case.contents() == contents);
}

#[test]
fn a_data_limit_counts_unstored_pages_as_if_they_were_stored() {
    println!("seed 5");
    let case = with_unstored_pages();
    let mut rolls = rolls(5).filter(|roll| roll % 64 != 0);
    let mut checks = 0;
    // The first count meets pages that are unstored already.
    for _ in 0..12 {
        let unstored = case.stat("behind_bytes");
        let counted = case.counted_bytes();
        case.stay_idle();
        assert_eq!((case.stat("behind_bytes"), case.counted_bytes()), (0, counted));
        checks += usize::from(unstored > 0);
        for roll in rolls.by_ref().take(30) {
            case.host.settle();
            _ = case.run(async |db| command(db, roll).await);
        }
    }
    assert!(checks >= 6, "only {checks} rounds have written behind");
}

#[test]
fn an_idle_page_is_stored_although_a_data_limit_needs_its_record_from_the_device() {
    let url = format!("{HYBRIDLOG}&checkpoint=1GiB");
    let case = Case::with_resident_pages(&url, SimMachine::new(1), BUDGET);
    case.counted_bytes();
    for number in 0..600 {
        case.add_members(number..number + 1).unwrap();
        case.host.settle();
    }
    for key in elements(0..300) {
        case.run(async |db| db.set_many(&[(&key, &[7; 2000])], false).await).unwrap();
        case.host.settle();
    }
    case.store.tick();
    case.store.tick();
    assert!(case.stat("behind_bytes") > 0);
    let counted = case.counted_bytes();
    case.stay_idle();
    assert_eq!((case.stat("behind_bytes"), case.counted_bytes()), (0, counted));
    assert_eq!(case.add_members(0..600).unwrap(), 0);
}

#[test]
fn a_deleted_collection_leaves_no_unstored_page() {
    let case = with_unstored_pages();
    case.run(async |db| db.delete(&[b"set"]).await).unwrap();
    case.assert_all_reclaimed();
    assert_eq!(case.stat("behind_bytes"), 0);
    let case = with_unstored_pages();
    case.run(async |db| db.flush().await).unwrap();
    case.assert_all_reclaimed();
    assert_eq!(case.stat("behind_bytes"), 0);
}

#[test]
fn a_crash_while_pages_are_unstored_leaves_whole_commands() {
    // These commands never fail halfway, so each error is the crash.
    let history: Vec<_> = rolls(3).filter(|roll| roll % 64 != 12).take(400).collect();
    let run = |case: &Case, roll: u64| {
        case.host.background.step();
        if roll.is_multiple_of(23) {
            case.store.tick();
        }
        case.run(async |db| command(db, roll).await)
    };
    let open = || Case::with_resident_pages(HYBRIDLOG, SimMachine::new(1), BUDGET);
    let whole = open();
    let first = whole.machine.io_count();
    history.iter().for_each(|roll| _ = run(&whole, *roll).unwrap());
    assert!(whole.stat("behind_edits") > 200);
    let end = whole.machine.io_count();
    for io in (first..end).step_by(((end - first) / effort(8, 100)) as usize | 1) {
        println!("seed 3, I/O {io}");
        let case = open();
        case.machine.crash_at(io);
        let done = history.iter().take_while(|roll| run(&case, **roll).is_ok()).count();
        let found = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::Random(io))).contents();
        let model = Case::open("memory:", SimMachine::new(1));
        history[..done].iter().for_each(|roll| _ = run(&model, *roll).unwrap());
        if model.contents() != found {
            run(&model, history[done]).unwrap();
        }
        assert!(model.contents() == found, "after {done} commands");
    }
}
