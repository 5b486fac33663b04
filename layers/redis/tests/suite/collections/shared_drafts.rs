//! The work that commands on one key share: combined writes, kept reads, and reading ahead.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, StoppableClock};
use ferrokit_redis::db::PlainPut;
use ferrokit_redis::read_ahead::Target;
use ferrokit_redis::sorted_sets::AddConditions;
use ferrokit_redis::{ClientId, CombinedWrite, Db, End, Ending, KeptRead, Result, Tally};
use ferrokit_storage::sim::SimMachine;

use super::{Case, HYBRIDLOG, PAGES, elements, slices};

const DB: KeyspaceId = KeyspaceId(0);

impl Case {
    pub(super) fn combine<T>(
        &self,
        write: &mut CombinedWrite,
        command: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut tally = Tally::default();
        self.host.wait(command(&mut self.store.db(DB, ClientId(0), &mut tally).combining(write)))
    }

    fn push_combined(&self, write: &mut CombinedWrite) -> usize {
        let push = async |db: &mut Db<'_>| db.list_push(b"list", End::Back, &[b"x"], false).await;
        self.combine(write, push).unwrap()
    }

    fn list_len(&self) -> usize {
        self.run(async |db| db.list_len(b"list").await).unwrap()
    }

    fn first_element(&self, kept: &mut KeptRead) -> Result<Vec<u8>> {
        let mut tally = Tally::default();
        let mut db = self.store.db(DB, ClientId(0), &mut tally).keeping_read(kept);
        let mut first = Vec::new();
        self.host.wait(db.list_range(b"list", 0, 0, |it| first = it.to_vec()))?;
        Ok(first)
    }

    fn expire_list_in_a_second(&self) {
        let at = self.store.now().plus(1000);
        let mut set = |_: Option<ferrokit_engine::Parts<'_>>, _: &mut ferrokit_engine::Edit| {
            ferrokit_engine::Update::Put { expire_at: Some(at) }
        };
        self.run(async |db| db.edit(b"list", &[], &mut set).await).unwrap();
    }
}

fn with_list() -> Case {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let elements = elements(0..200);
    case.run(async |db| db.list_push(b"list", End::Back, &slices(&elements), false).await).unwrap();
    case
}

#[test]
fn other_readers_see_combined_commands_only_after_their_write() {
    let case = with_list();
    let mut write = CombinedWrite::default();
    for len in 201..=250 {
        assert_eq!(case.push_combined(&mut write), len);
    }
    assert_eq!(case.list_len(), 200);
    assert!(!write.accepts(&case.store, DB, b"other"));
    let ending = case.host.wait(write.commit(&case.store, ClientId(0)));
    assert!(matches!(ending, Ending::Written(_)), "{ending:?}");
    assert_eq!(case.list_len(), 250);
    assert!(write.accepts(&case.store, DB, b"other"));
}

#[test]
fn a_combined_write_has_the_strongest_durability_of_its_commands() {
    let case = with_list();
    case.store.set_durability(Durability::Os).unwrap();
    for level in [Durability::Os, Durability::Synced] {
        let mut write = CombinedWrite::default();
        case.push_combined(&mut write);
        let mut tally = Tally::default();
        let db = case.store.db(DB, ClientId(0), &mut tally);
        let mut db = db.with_durability(level).combining(&mut write);
        case.host.wait(db.list_push(b"list", End::Back, &[b"x"], false)).unwrap();
        case.push_combined(&mut write);
        let ending = case.host.wait(write.commit(&case.store, ClientId(0)));
        let Ending::Written(ticket) = ending else { panic!("{ending:?}") };
        assert_eq!(ticket.synced >= ticket.os, level == Durability::Synced, "{ticket:?}");
    }
}

#[test]
fn a_combined_write_ends_by_itself_before_it_outgrows_a_batch() {
    let case = with_list();
    let mut write = CombinedWrite::default();
    let element = [7; 1000];
    let push = async |db: &mut Db<'_>| db.list_push(b"list", End::Back, &[&element], false).await;
    let len = (0..300).map(|_| (case.combine(&mut write, push).unwrap(), write.take_ending()));
    let ended = len.into_iter().find_map(|(len, ending)| Some((len, ending?)));
    let Some((len, Ending::Written(_))) = ended else { panic!("{ended:?}") };
    assert_eq!(case.list_len(), len);
}

#[test]
fn a_command_that_fails_midway_discards_the_write() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let add = |members: &'static [(&[u8], f64)]| {
        async move |db: &mut Db<'_>| {
            db.sorted_set_add(b"set", members, AddConditions::default()).await
        }
    };
    case.run(add(&[(b"stored", 1.0)])).unwrap();
    let mut write = CombinedWrite::default();
    case.combine(&mut write, add(&[(b"earlier", 2.0)])).unwrap();
    case.combine(&mut write, add(&[(b"before any change", f64::NAN)])).unwrap_err();
    assert!(write.is_open());
    case.combine(&mut write, add(&[(b"half", 3.0), (b"done", f64::NAN)])).unwrap_err();
    assert!(matches!(write.take_ending(), Some(Ending::Discarded)));
    // This also shows that the key is no longer locked.
    case.run(add(&[(b"later", 4.0)])).unwrap();
    assert_eq!(case.run(async |db| db.sorted_set_len(b"set").await).unwrap(), 2);
}

#[test]
fn no_command_joins_a_write_whose_key_has_expired() {
    let case = with_list();
    case.expire_list_in_a_second();
    let mut write = CombinedWrite::default();
    case.push_combined(&mut write);
    assert!(write.accepts(&case.store, DB, b"list"));
    case.machine.clock().advance(Duration::from_secs(1));
    assert!(!write.accepts(&case.store, DB, b"list"));
    case.host.wait(write.commit(&case.store, ClientId(0)));
    assert_eq!(case.list_len(), 0);
}

#[test]
fn a_kept_read_needs_no_page_until_its_key_changes_or_expires() {
    let case = with_list();
    let mut kept = KeptRead::default();
    case.first_element(&mut kept).unwrap();
    case.run(async |db| db.list_set(b"list", 0, b"new").await).unwrap();
    case.expire_list_in_a_second();
    assert_eq!(case.first_element(&mut kept).unwrap(), b"new");
    let options = ferrokit_engine::WriteOptions::default();
    case.host.wait(case.store.engine().clear_keyspace(PAGES, &options)).unwrap();
    assert_eq!(case.first_element(&mut kept).unwrap(), b"new");
    case.first_element(&mut KeptRead::default()).unwrap_err();
    case.machine.clock().advance(Duration::from_secs(1));
    assert_eq!(case.first_element(&mut kept).unwrap(), b"");
}

#[test]
fn a_write_finds_the_pages_that_were_read_ahead() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let add = |members: &[(&[u8], f64)]| {
        case.run(async |db| db.sorted_set_add(b"set", members, AddConditions::default()).await)
    };
    let members = elements(0..5000);
    let scored: Vec<_> = slices(&members).into_iter().zip((0..).map(f64::from)).collect();
    scored.chunks(100).for_each(|chunk| _ = add(chunk).unwrap());
    case.host.settle();
    let disk_reads = || case.store.engine().stats().get("reads_disk").unwrap();
    let before = disk_reads();
    let target = Target::Scored(&members[1], Some(1000.5));
    case.host.wait(case.store.read_ahead(DB, b"set", target)).unwrap();
    let ahead = disk_reads();
    assert!(ahead >= before + 2, "the leaves of both scores are on disk");
    add(&[(&members[1], 1000.5)]).unwrap();
    assert_eq!(disk_reads(), ahead);
}

/// Its commands are then admitted again, and get the answer of a replica.
#[test]
fn combined_puts_are_discarded_if_the_store_has_become_a_replica() {
    let Case { store, host, machine } = Case::open(HYBRIDLOG, SimMachine::new(1));
    let clock = &host.env.clock;
    let view = ferrokit_engines::read_only_view(Arc::clone(store.engine()), Arc::clone(clock));
    let store = store.replicable(Arc::new(StoppableClock::stopped(Arc::clone(clock))), view);
    let case = Case { store, host, machine };
    let mut write = CombinedWrite::default();
    let put = async |db: &mut Db<'_>| {
        db.put_combined(&[PlainPut { key: b"key", value: b"value", expire_at: None }]).await;
        Ok(())
    };
    case.combine(&mut write, put).unwrap();
    case.host.wait(case.store.become_replica());
    assert!(matches!(case.host.wait(write.commit(&case.store, ClientId(0))), Ending::Discarded));
}
