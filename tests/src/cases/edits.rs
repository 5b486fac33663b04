//! Reads and edits of parts of values.

use ferrokit_engine::{
    Change, ChangeBatch, ChangePosition, Delta, DeltaBatch, Durability, Edit, EditBatch, Span,
};
use ferrokit_storage::sim::CrashMode;

use super::prelude::*;
use crate::parts::{SeenParts, edited, random_edit, random_spans};
use crate::random::Rng;

group! { edits, __suite_edits:
    splices_apply_in_their_order,
    keep_delete_and_expiry_act_as_in_an_update,
    an_edit_beyond_the_limits_changes_nothing,
    long_and_short_values_follow_the_model,
    a_value_grows_by_appends,
    a_sweep_of_keys_has_every_key_with_its_expiry,
    a_refused_batch_changes_nothing: Edits,
    a_batch_of_edits_is_seen_whole: Edits,
    a_snapshot_keeps_the_value_before_an_edit: Snapshots,
    each_edit_is_replayed_once: Synced | Simulated,
    an_edit_makes_an_unlogged_value_durable: Synced | Simulated,
    an_edit_outlives_the_expiry_that_it_has_removed: Synced | Simulated,
    a_checkpoint_has_each_edit_once: Checkpoint,
    a_delta_feed_continues_from_any_position: Changes,
    a_delta_feed_carries_the_edit_and_not_the_value: Changes | Edits,
    a_change_feed_gets_whole_values: Changes,
}

const PUT: Update = Update::Put { expire_at: None };

/// Puts a short, a middling and a long value.
fn some_values(world: &World, rng: &mut Rng) -> Contents {
    let lens = [300, 3000, usize::MAX].map(|len| len.min(world.long_len()));
    let mut values = Contents::new();
    for (n, len) in lens.into_iter().enumerate() {
        let bytes: Vec<u8> = (0..len).map(|_| rng.next_u64() as u8).collect();
        world.put(&key(n), &bytes);
        values.insert(key(n), bytes);
    }
    values
}

/// Edits each value, alone or in one batch, and checks some parts before and after.
fn edit_all(world: &World, values: &mut Contents, rng: &mut Rng) {
    let is_batched = world.engine().as_edit_batches().is_some() && rng.one_in(3);
    let mut batch = EditBatch::new();
    for (key, value) in &mut *values {
        let edit = random_edit(rng, value.len(), 1 + value.len().min(world.long_len()) / 16);
        let spans = random_spans(rng, value.len());
        if is_batched {
            batch.edit(KS, key, edit.splices(), None);
        } else {
            let offered = world.try_edit((KS, key), &spans, &edit, PUT, &world.write_options());
            assert!(
                offered.unwrap() == Some(SeenParts::expected(value, None, &spans)),
                "{spans:?}"
            );
        }
        *value = edited(value, &edit);
    }
    if is_batched {
        world.try_write_edits(&batch).unwrap();
    }
    for (key, value) in values {
        let spans = random_spans(rng, value.len());
        let found = world.try_parts(KS, key, &spans).unwrap();
        assert!(found == Some(SeenParts::expected(value, None, &spans)), "{spans:?}");
    }
}

fn splices_apply_in_their_order(lab: &Lab) {
    let world = lab.open();
    assert_eq!(world.try_parts(KS, b"k", &[Span::ALL]).unwrap(), None);
    world.edit(b"k", Edit::new().write(2, b"abc"), None);
    assert_eq!(world.get(b"k").unwrap(), b"\0\0abc");
    world.edit(b"k", Edit::new().splice(0, 2, b"x").splice(2, 0, b"--").splice(5, 99, b"!"), None);
    assert_eq!(world.get(b"k").unwrap(), b"xa--b!");
    world.edit(b"k", Edit::new().resize(1), None);
    world.edit(b"k", Edit::new().resize(4), None);
    assert_eq!(world.get(b"k").unwrap(), b"x\0\0\0", "bytes that were cut off do not return");
    world.edit(b"k", Edit::new().resize(0), None);
    assert_eq!(world.get(b"k").unwrap(), b"");
}

fn keep_delete_and_expiry_act_as_in_an_update(lab: &Lab) {
    let world = lab.open();
    let mut edit = Edit::new();
    edit.write(1, b"x");
    for (key, value) in some_values(&world, &mut lab.rng()) {
        let decide =
            |update| world.try_edit((KS, &key), &[], &edit, update, &world.write_options());
        let later = Some(world.now().plus(100_000));
        decide(Update::Keep).unwrap();
        world.edit(&key, &Edit::new(), later);
        let entry = world.entry(KS, &key).unwrap();
        assert!((&entry.value, entry.expire_at) == (&value, later));
        world.pass_millis(100_000);
        assert_eq!(decide(PUT).unwrap(), None, "an expired entry is absent");
        assert_eq!(world.get(&key).unwrap(), b"\0x");
        for removal in [Update::Delete, Update::Put { expire_at: later }] {
            world.put(&key, &value);
            decide(removal).unwrap();
            assert_eq!(world.try_parts(KS, &key, &[]).unwrap(), None);
        }
    }
}

fn an_edit_beyond_the_limits_changes_nothing(lab: &Lab) {
    let world = lab.open();
    world.put(b"k", b"v");
    for offset in [world.capabilities().max_value_bytes, 1 << 60, usize::MAX] {
        for key in [&b"k"[..], b"absent"] {
            let mut edit = Edit::new();
            edit.write(0, b"w").write(offset, b"x").resize(1);
            let result = world.try_edit((KS, key), &[], &edit, PUT, &world.write_options());
            expect_error(result, ErrorKind::InvalidArgument);
        }
    }
    assert_eq!(world.contents(KS), Contents::from([(b"k".to_vec(), b"v".to_vec())]));
}

fn long_and_short_values_follow_the_model(lab: &Lab) {
    let mut world = lab.open();
    let mut rng = lab.rng();
    let mut values = some_values(&world, &mut rng);
    for round in 0..30 {
        edit_all(&world, &mut values, &mut rng);
        match round % 15 {
            5 | 10 => world.churn(KS),
            13 => world.reopen_if_durable(),
            _ => assert!(world.contents(KS) == values, "round {round}"),
        }
    }
}

fn a_value_grows_by_appends(lab: &Lab) {
    let mut world = lab.open();
    let mut expected = Vec::new();
    for n in 0..40 {
        let more = value(n, world.long_len() / 37);
        world.edit(b"k", Edit::new().write(expected.len(), &more), None);
        let found = world.try_parts(KS, b"k", &[Span::last(more.len())]).unwrap().unwrap();
        expected.extend_from_slice(&more);
        assert!((found.value_len, found.parts) == (expected.len(), vec![more]), "append {n}");
    }
    world.reopen_if_durable();
    assert!(world.get(b"k") == Some(expected));
}

fn a_sweep_of_keys_has_every_key_with_its_expiry(lab: &Lab) {
    let world = lab.open();
    let values = some_values(&world, &mut lab.rng());
    let later = Some(world.now().plus(1_000_000));
    values.keys().for_each(|key| world.edit(key, &Edit::new(), later));
    world.churn(KS);
    let mut found = BTreeSet::new();
    let mut next = Some(SweepCursor::start());
    let mut visit = |key: &[u8], entry: Entry<'_>| {
        assert!(entry.expire_at == later && (entry.value.is_empty() || entry.value == values[key]));
        found.insert(key.to_vec());
    };
    while let Some(cursor) = next {
        let swept = world.engine().sweep_keys(KS, &cursor, 2, &ReadOptions::default(), &mut visit);
        next = world.wait(swept).unwrap().next;
    }
    assert!(found.iter().eq(values.keys()));
}

fn a_refused_batch_changes_nothing(lab: &Lab) {
    let world = lab.open();
    let values = some_values(&world, &mut lab.rng());
    world.put_until(b"expired", b"v", world.now().plus(100_000));
    world.pass_millis(100_000);
    for (other, offset, kind) in [
        (&b"absent"[..], 0, ErrorKind::NotFound),
        (b"expired", 0, ErrorKind::NotFound),
        (&key(0), 1 << 60, ErrorKind::InvalidArgument),
        (&key(1), 0, ErrorKind::InvalidArgument),
        (&key(2), 0, ErrorKind::InvalidArgument),
    ] {
        let mut batch = EditBatch::new();
        batch.writes.delete(KS, &key(1));
        batch.edit(KS, &key(2), Edit::new().write(world.long_len(), b"edited").splices(), None);
        batch.edit(KS, other, Edit::new().write(offset, b"edited").splices(), None);
        expect_error(world.try_write_edits(&batch), kind);
        assert!(world.contents(KS) == values, "{}", other.escape_ascii());
    }
}

fn a_batch_of_edits_is_seen_whole(lab: &Lab) {
    let world = lab.open_threaded();
    let keys: [&[u8]; 3] = [b"short", b"long", b"put"];
    let lens = [200.min(world.long_len()), world.long_len(), 1];
    for (key, len) in keys.iter().zip(lens) {
        world.put(key, &vec![0; len]);
    }
    let write = || {
        for round in 1..=60 {
            let mut batch = EditBatch::new();
            for (key, len) in keys[..2].iter().zip(lens) {
                let mut edit = Edit::new();
                batch.edit(
                    KS,
                    key,
                    edit.write(0, &[round]).write(len - 1, &[round]).splices(),
                    None,
                );
            }
            batch.writes.put(KS, b"put", &[round], None);
            world.try_write_edits(&batch).unwrap();
            std::thread::yield_now();
        }
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        while !writer.is_finished() {
            let values = world.get_many(&keys).into_iter().map(Option::unwrap);
            let ends: BTreeSet<u8> = values.flat_map(|it| [it[0], it[it.len() - 1]]).collect();
            assert_eq!(ends.len(), 1, "{ends:?}");
        }
    });
}

fn a_snapshot_keeps_the_value_before_an_edit(lab: &Lab) {
    let world = lab.open();
    let mut rng = lab.rng();
    let mut values = some_values(&world, &mut rng);
    let mut views = Vec::new();
    for _ in 0..4 {
        let snapshot = world.wait(world.engine().as_snapshots().unwrap().snapshot()).unwrap();
        views.push((snapshot, values.clone()));
        edit_all(&world, &mut values, &mut rng);
    }
    for (snapshot, expected) in views {
        assert!(sweep_all(&world, &*snapshot, KS, 7) == expected);
    }
}

fn each_edit_is_replayed_once(lab: &Lab) {
    let mut world = lab.open();
    let mut rng = lab.rng();
    let mut values = some_values(&world, &mut rng);
    for round in 0..12 {
        edit_all(&world, &mut values, &mut rng);
        if rng.one_in(3) {
            world.churn(KS);
        }
        edit_all(&world, &mut values, &mut rng);
        for _ in 0..=rng.below(2) {
            world.crash(CrashMode::Random(rng.next_u64()));
        }
        assert!(world.contents(KS) == values, "round {round}");
    }
}

fn an_edit_makes_an_unlogged_value_durable(lab: &Lab) {
    let mut world = lab.open();
    let mut edit = Edit::new();
    edit.write(20, b"edited");
    world.put(b"k", &value(1, 300));
    world.put_at(Durability::Memory, b"k", &value(2, 300));
    world.edit(b"k", &edit, None);
    world.crash(CrashMode::DropUnsynced);
    assert_eq!(world.get(b"k"), Some(edited(&value(2, 300), &edit)));
}

fn an_edit_outlives_the_expiry_that_it_has_removed(lab: &Lab) {
    let mut edit = Edit::new();
    edit.splice(20, 0, b"edited");
    for is_churned in [false, true] {
        let mut world = lab.open();
        world.put_until(b"k", &value(1, 300), world.now().plus(100_000));
        if is_churned {
            world.churn(KS);
        }
        world.edit(b"k", &edit, None);
        world.pass_millis(200_000);
        world.settle();
        world.crash(CrashMode::DropUnsynced);
        assert_eq!(world.get(b"k"), Some(edited(&value(1, 300), &edit)));
    }
}

fn a_checkpoint_has_each_edit_once(lab: &Lab) {
    let world = lab.open_threaded();
    let path = world.path("copy");
    let first = value(0, 300);
    world.put(b"k", &first);
    std::thread::scope(|scope| {
        let checkpoint = world.engine().as_checkpoint().unwrap();
        scope.spawn(|| world.wait(checkpoint.checkpoint(&path)).unwrap());
        for n in 0..200 {
            world.edit(b"k", Edit::new().splice(0, 0, &[n]), None);
            std::thread::yield_now();
        }
    });
    let copy = world.factory().restore(world.host(), &path, world.engine_options()).unwrap();
    let found = read_entry(&world, &*copy, KS, b"k").unwrap().value;
    assert!(found.len() >= first.len() && world.get(b"k").unwrap().ends_with(&found), "{found:?}");
}

/// Applies all deltas from a position on to a replica. Returns their bytes of values and splices.
fn follow(world: &World, from: ChangePosition, replica: &mut Contents) -> usize {
    let changes = world.engine().as_changes().unwrap();
    let mut feed = world.wait(changes.subscribe_deltas(Some(from))).unwrap();
    let mut bytes = 0;
    let mut visit = |batch: &DeltaBatch<'_>| {
        for delta in batch.deltas {
            let (key, value, carried) = match *delta {
                Delta::Change(Change::Put { key, value, .. }) => (key, value.to_vec(), value),
                Delta::Edit(edit) => {
                    let value = edited(&replica[edit.key], &edit.splices.into());
                    (edit.key, value, edit.splices.as_bytes())
                }
                Delta::Change(other) => panic!("{other:?} was not written"),
            };
            replica.insert(key.to_vec(), value);
            bytes += carried.len();
        }
    };
    while feed.position() < changes.position() {
        world.wait(feed.next_with(1000, &mut visit)).unwrap();
    }
    bytes
}

fn a_delta_feed_continues_from_any_position(lab: &Lab) {
    let world = lab.open();
    let mut rng = lab.rng();
    let changes = world.engine().as_changes().unwrap();
    let _keeps_the_log = world.wait(changes.subscribe_deltas(None)).unwrap();
    let mut starts = vec![(changes.position(), Contents::new())];
    let mut values = some_values(&world, &mut rng);
    for _ in 0..6 {
        starts.push((changes.position(), values.clone()));
        edit_all(&world, &mut values, &mut rng);
    }
    for (position, mut replica) in starts {
        follow(&world, position, &mut replica);
        assert!(replica == values, "from {position:?}");
    }
}

fn a_delta_feed_carries_the_edit_and_not_the_value(lab: &Lab) {
    let world = lab.open();
    let changes = world.engine().as_changes().unwrap();
    let _keeps_the_log = world.wait(changes.subscribe_deltas(None)).unwrap();
    // The first edit of a value that has left memory may be logged whole.
    for key in some_values(&world, &mut lab.rng()).keys() {
        world.edit(key, Edit::new().write(0, b"w"), None);
    }
    let mut values = world.contents(KS);
    let from = changes.position();
    let mut batch = EditBatch::new();
    for key in values.keys() {
        world.edit(key, Edit::new().write(100, b"x"), None);
        batch.edit(KS, key, Edit::new().splice(50, 0, b"y").splices(), None);
    }
    world.try_write_edits(&batch).unwrap();
    let bytes = follow(&world, from, &mut values);
    assert!(bytes < 100, "six edits of a byte took {bytes} bytes");
    assert!(world.contents(KS) == values);
}

fn a_change_feed_gets_whole_values(lab: &Lab) {
    let world = lab.open();
    let mut rng = lab.rng();
    let changes = world.engine().as_changes().unwrap();
    let mut feed = world.wait(changes.subscribe(None)).unwrap();
    let mut values = some_values(&world, &mut rng);
    let mut replica = Contents::new();
    (0..5).for_each(|_| edit_all(&world, &mut values, &mut rng));
    let mut visit = |batch: &ChangeBatch<'_>| {
        for change in batch.changes {
            let Change::Put { key, value, .. } = change else {
                panic!("{change:?} was not written")
            };
            replica.insert(key.to_vec(), value.to_vec());
        }
    };
    while feed.position() < changes.position() {
        world.wait(feed.next_with(1000, &mut visit)).unwrap();
    }
    assert!(replica == values);
}
