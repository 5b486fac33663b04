//! The notifications of new and of missed keys, in the order in which Redis sends them.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::{Entry, KeyspaceId, block_on};
use ferrokit_redis::bits::BitOperation;
use ferrokit_redis::{
    ClientId, Db, Event, EventClass, Interest, Observer, Refusal, SetOptions, Store, Tally,
};
use ferrokit_storage::sim::SimMachine;

const DB0: KeyspaceId = KeyspaceId(0);

#[derive(Default)]
struct Told(Mutex<Vec<String>>);

impl Observer for Told {
    fn event(&self, event: Event, _: KeyspaceId, key: &[u8]) {
        self.0.lock().unwrap().push(format!("{} {}", event.name, key.escape_ascii()));
    }
    fn modified(&self, _: KeyspaceId, _: &[u8], _: ClientId) {}
    fn flushed(&self, _: Option<KeyspaceId>, _: ClientId) {}
}

/// The notifications of each operation, also inside a transaction.
#[test]
fn new_and_missed_keys_are_notified() {
    for is_inside in [false, true] {
        let host = SimMachine::new(1).threaded_host();
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        let told = Arc::new(Told::default());
        assert!(store.set_observer(Arc::<Told>::clone(&told)).is_ok());
        let letters = EventClass::LETTERS.iter().filter(|(letter, _)| !b"oc".contains(letter));
        let classes = letters.map(|(_, class)| Interest::in_events(*class));
        store.set_interest(classes.fold(Interest::NONE, Interest::and));
        let expect = |expected: &[&str], run: &dyn Fn(&mut Db<'_>) -> Result<(), Refusal>| {
            let mut tally = Tally::default();
            let mut db = store.db(DB0, ClientId(1), &mut tally);
            if is_inside {
                let mut scope = block_on(db.begin(ferrokit_redis::KeySet::all()));
                run(&mut db.within(&mut scope)).unwrap();
                block_on(db.commit(scope)).unwrap();
            } else {
                run(&mut db).unwrap();
            }
            assert_eq!(*std::mem::take(&mut *told.0.lock().unwrap()), *expected);
        };
        let gets = SetOptions { gets: true, ..SetOptions::default() };
        expect(&["new k", "set k"], &|db| block_on(db.set(b"k", b"v", None)));
        expect(&["set k"], &|db| block_on(db.set(b"k", b"v", None)));
        expect(&["keymiss q", "new q", "set q"], &|db| {
            block_on(db.set_with(b"q", b"v", &gets, |_| {})).map(|_| ())
        });
        expect(&["new n", "incrby n"], &|db| block_on(db.incr_by(b"n", 1)).map(|_| ()));
        expect(&["new r", "setrange r"], &|db| block_on(db.set_range(b"r", 2, b"x")).map(|_| ()));
        expect(&["keymiss no"], &|db| block_on(db.get(b"no", |_| {})).map(|_| ()));
        expect(&["keymiss no", "keymiss no"], &|db| {
            block_on(db.exist(&[b"no", b"k", b"no"], false)).map(|_| ())
        });
        expect(&["keymiss no"], &|db| block_on(db.get_pair(b"k", b"no")).map(|_| ()));
        expect(&["keymiss no"], &|db| block_on(db.copy(b"no", (DB0, b"c"), false)).map(|_| ()));
        expect(&["new c", "copy_to c"], &|db| {
            block_on(db.copy(b"k", (DB0, b"c"), false)).map(|_| ())
        });
        expect(&["new c", "copy_to c"], &|db| {
            block_on(db.copy(b"k", (DB0, b"c"), true)).map(|_| ())
        });
        expect(&["new q", "rename_from c", "rename_to q"], &|db| {
            block_on(db.rename(b"c", b"q", false)).map(|_| ())
        });
        expect(&["keymiss no", "new b", "set b"], &|db| {
            block_on(db.bit_op(BitOperation::And, b"b", &[b"k", b"no"])).map(|_| ())
        });
        expect(&["new p", "pfadd p"], &|db| block_on(db.pf_add(b"p", &[b"a"])).map(|_| ()));
        expect(&["keymiss pm", "keymiss no", "new pm", "pfadd pm"], &|db| {
            block_on(db.pf_merge(b"pm", &[b"p", b"no"]))
        });
        // Redis stops at the first key that is refused.
        expect(&["keymiss no"], &|db| {
            assert!(block_on(db.pf_merge(b"no", &[b"k", b"no2"])).is_err());
            Ok(())
        });
        expect(&[], &|db| {
            assert!(block_on(db.pf_count(&[b"k", b"no"])).is_err());
            Ok(())
        });
        expect(&[], &|db| block_on(db.delete(&[b"no"])).map(|_| ()));
    }
}

/// A new key has a new idle time, even if its client's accesses do not count.
#[test]
fn a_value_is_as_old_as_its_last_write() {
    let machine = SimMachine::new(2);
    let host = machine.threaded_host();
    let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    let mut tally = Tally::default();
    let mut db = store.db(DB0, ClientId(1), &mut tally).without_touching();
    let mut expect_idle = |secs, run: &dyn Fn(&mut Db<'_>) -> Result<(), Refusal>| {
        machine.clock().advance(Duration::from_secs(100));
        store.tick();
        run(&mut db).unwrap();
        assert_eq!(db.idle_secs(b"k"), secs);
    };
    expect_idle(0, &|db| block_on(db.incr_by(b"k", 1)).map(|_| ()));
    expect_idle(100, &|db| block_on(db.read(b"k", &mut |_: Entry<'_>| {})).map(|_| ()));
    expect_idle(0, &|db| block_on(db.set(b"k", b"v", None)));
    expect_idle(100, &|db| block_on(db.append(b"k", b"v")).map(|_| ()));
}
