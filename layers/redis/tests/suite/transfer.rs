//! Keys move to another store while they change.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::sync::Arc;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::records::Records;
use ferrokit_redis::transfer::{Export, Import, Selection, Unread};
use ferrokit_redis::{Result, Tally};
use ferrokit_storage::sim::SimMachine;

use crate::collections::{Case, HYBRIDLOG, LSM};
use crate::hooks::{STEPS_BEFORE_SWAP, assert_index_agrees, open as open_with_hook, step};

fn all_keys() -> Selection {
    Arc::new(|_| true)
}

struct Move<'c> {
    source: &'c Case,
    target: &'c Case,
    export: Export,
    import: Import,
}

impl<'c> Move<'c> {
    fn begin(source: &'c Case, target: &'c Case, selection: Selection) -> Self {
        let export = source.host.wait(Export::begin(&source.store, selection.clone())).unwrap();
        let import = Import::begin(&target.store, selection);
        Self { source, target, export, import }
    }

    fn catch_up(&mut self) -> Result<()> {
        loop {
            let (chunk, unread) = self.source.host.wait(self.export.next(&self.source.store))?;
            if unread == Unread::Nothing {
                return self.target.host.wait(self.import.sync(&self.target.store));
            }
            if !chunk.is_empty() {
                let mut tally = Tally::default();
                self.target.host.wait(self.import.store(&self.target.store, &chunk, &mut tally))?;
            }
        }
    }
}

/// The keys of database 0, each with the bytes of its DUMP. These are sorted and lack the checksum,
/// because each store has its own order of fields.
fn dumps(case: &Case) -> Vec<(Vec<u8>, Vec<u8>)> {
    let dump = |(key, _): (Vec<u8>, Vec<u8>)| {
        let mut payload = case.run(async |db| db.dump(&key).await).unwrap().unwrap();
        payload.truncate(payload.len() - size_of::<u64>());
        payload.sort_unstable();
        (key, payload)
    };
    let mut dumps: Vec<_> = case.entries(KeyspaceId::DEFAULT).into_iter().map(dump).collect();
    dumps.sort();
    dumps
}

#[test]
fn the_hook_of_the_new_owner_sees_every_change_of_a_moving_key() {
    for (url, steps_before) in [(LSM, 0), (HYBRIDLOG, 0), (HYBRIDLOG, 12)] {
        let source = open_with_hook(url, SimMachine::new(1));
        let target = open_with_hook(url, SimMachine::new(2));
        let take_step = |number| source.run(async |db| step(db, number).await).unwrap();
        (0..steps_before).for_each(take_step);
        let mut moving = Move::begin(&source, &target, all_keys());
        for number in steps_before..STEPS_BEFORE_SWAP {
            take_step(number);
            moving.catch_up().unwrap();
            let context = format!("{url}, step {number}");
            assert!(dumps(&target) == dumps(&source), "{context}");
            assert_index_agrees(&target, &context);
        }
    }
}

#[test]
fn a_follower_of_the_new_owner_learns_of_moved_keys() {
    let source = Case::open(LSM, SimMachine::new(1));
    let target = Case::open(LSM, SimMachine::new(2));
    let follower = target.store.follow(KeyspaceId::DEFAULT, vec![Box::default()]).unwrap();
    source.run(async |db| db.set(b"key", b"1", None).await).unwrap();
    Move::begin(&source, &target, all_keys()).catch_up().unwrap();
    assert_eq!(follower.take(9), [Box::from(*b"key")]);
}

#[test]
fn records_move_only_to_a_store_that_asks_for_them() {
    let named = |name: &str| Records::from([(name.into(), Vec::new())]);
    for asks in [false, true] {
        let source = Case::open(LSM, SimMachine::new(1));
        let target = Case::open(LSM, SimMachine::new(2));
        target.run(async |db| db.set_records(&named("own")).await).unwrap();
        let mut moving = Move::begin(&source, &target, all_keys());
        if asks {
            let mut tally = Tally::default();
            target.host.wait(moving.import.take_records(&target.store, &mut tally)).unwrap();
        }
        for sent in [Records::new(), named("first"), named("second"), Records::new()] {
            source.run(async |db| db.set_records(&sent).await).unwrap();
            moving.catch_up().unwrap();
            let expected = if asks { sent } else { named("own") };
            assert_eq!(target.run(async |db| db.records().await).unwrap(), expected);
        }
    }
}

#[test]
fn a_key_that_only_the_new_owner_would_index_is_refused() {
    let source = Case::open(LSM, SimMachine::new(1));
    let target = open_with_hook(LSM, SimMachine::new(2));
    source.run(async |db| db.set(b"key", b"1", None).await).unwrap();
    let refusal = Move::begin(&source, &target, all_keys()).catch_up().unwrap_err();
    assert!(refusal.to_string().contains("only on the new owner"), "{refusal}");
    assert_eq!(dumps(&target), []);
}

#[test]
fn only_selected_keys_move_and_a_flush_of_either_side_fails_the_move() {
    for flushed in 0..2 {
        let sides = [1, 2].map(|seed| Case::open(HYBRIDLOG, SimMachine::new(seed)));
        let [source, target] = &sides;
        for key in [b"moves", b"stays"] {
            source.run(async |db| db.set(key, b"1", None).await).unwrap();
        }
        let mut moving = Move::begin(source, target, Arc::new(|key| key == b"moves"));
        moving.catch_up().unwrap();
        assert_eq!(dumps(target), dumps(source)[..1]);

        sides[flushed].run(async |db| db.flush().await).unwrap();
        let refusal = moving.catch_up().unwrap_err();
        assert!(refusal.to_string().contains("was flushed"), "{refusal}");
    }
}

#[test]
fn an_export_tells_when_keys_change_faster_than_it_reads_them() {
    let source = Case::open("memory:?change_log=64MiB", SimMachine::new(1));
    let store = &source.store;
    let mut export = source.host.wait(Export::begin(store, all_keys())).unwrap();
    let mut numbers = 0_u32..;
    let mut write_and_read = |chunks: usize| {
        let keys = Vec::from_iter(numbers.by_ref().take(140_000).map(u32::to_be_bytes));
        let pairs = Vec::from_iter(keys.iter().map(|key| (&key[..], &b"v"[..])));
        for pairs in pairs.chunks(1000) {
            source.run(async |db| db.set_many(pairs, false).await).unwrap();
        }
        (0..chunks).for_each(|_| _ = source.host.wait(export.next(store)).unwrap());
        export.take_outrun()
    };
    assert_eq!([1, 1].map(&mut write_and_read), [false, true]);
}
