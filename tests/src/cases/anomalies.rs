//! Isolation anomalies, each provoked by a fixed interleaving. The names are Adya's.
//!
//! The schedules up to the read-only anomaly are those that Kleppmann's Hermitage describes for
//! FoundationDB. There a transaction takes its view at its first read, here at its beginning.

use ferrokit_engine::{Transaction, TransactionOptions};

use super::prelude::*;

group! { anomalies, __suite_anomalies:
    g0_write_cycle: Transactions,
    g1a_aborted_read: Transactions,
    g1b_intermediate_read: Transactions,
    g1c_circular_information_flow: Serializable,
    otv_observed_transaction_vanishes: Transactions,
    pmp_predicate_many_preceders: Transactions,
    pmp_with_a_write_predicate: Transactions,
    p4_lost_update: Transactions,
    g_single_read_skew: Transactions,
    g_single_with_a_read_predicate: Transactions,
    g_single_with_a_write_predicate: Transactions,
    g_single_with_a_rollback: Transactions,
    g2_item_write_skew: Serializable,
    g2_write_skew_over_a_predicate: Serializable,
    g2_read_only_anomaly: Serializable,
    long_fork: Transactions,
    receipt: Serializable,
}

/// A key and its value, one byte each.
type Row = (u8, u8);

const X: u8 = b'x';
const Y: u8 = b'y';
const Z: u8 = b'z';
const INITIAL: [Row; 2] = [(X, 1), (Y, 2)];

fn open(lab: &Lab) -> World {
    let world = lab.open();
    for (key, value) in INITIAL {
        world.put(&[key], &[value]);
    }
    world
}

/// A transaction with the engine's strongest isolation, whose errors fail the case.
struct Client<'w> {
    world: &'w World,
    transaction: Box<dyn Transaction>,
}

fn begin(world: &World) -> Client<'_> {
    let isolation = world.capabilities().transactions.expect("a capability");
    let transactions = world.engine().as_transactions().expect("a capability");
    let transaction = world.wait(transactions.begin(&TransactionOptions { isolation })).unwrap();
    Client { world, transaction }
}

impl Client<'_> {
    fn get(&self, key: u8) -> Option<u8> {
        read_entry(self.world, &*self.transaction, KS, &[key]).map(|entry| entry.value[0])
    }

    fn rows(&self) -> Vec<Row> {
        let world = self.world;
        let reader = &*self.transaction;
        let entries = if world.capabilities().ordered {
            scan_all(world, reader, KS, &KeyRange::ALL, Direction::Forward, 16)
        } else {
            sweep_all(world, reader, KS, 16).into_iter().collect()
        };
        entries.iter().map(|(key, value)| (key[0], value[0])).collect()
    }

    /// A read by a predicate.
    fn keys_with(&self, value: u8) -> Vec<u8> {
        self.rows().into_iter().filter(|row| row.1 == value).map(|row| row.0).collect()
    }

    fn put(&mut self, key: u8, value: u8) {
        self.transaction.put(KS, &[key], &[value], None).unwrap();
    }

    /// Reads the key first, as an update in SQL does.
    fn update(&mut self, key: u8, value: u8) {
        assert!(self.get(key).is_some());
        self.put(key, value);
    }

    fn delete_with(&mut self, value: u8) {
        for key in self.keys_with(value) {
            self.transaction.delete(KS, &[key]).unwrap();
        }
    }

    #[track_caller]
    fn commits(self) {
        self.world.wait(self.transaction.commit(&self.world.write_options())).unwrap();
    }

    #[track_caller]
    fn conflicts(self) {
        let before = self.world.contents(KS);
        let result = self.world.wait(self.transaction.commit(&self.world.write_options()));
        expect_error(result, ErrorKind::Conflict);
        assert_eq!(self.world.contents(KS), before, "a refused commit has no effect");
    }
}

fn g0_write_cycle(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    first.update(X, 3);
    second.update(X, 5);
    first.update(Y, 4);
    first.commits();
    assert_eq!(begin(&world).rows(), [(X, 3), (Y, 4)]);
    second.update(Y, 6);
    second.conflicts();
}

fn g1a_aborted_read(lab: &Lab) {
    let world = open(lab);
    let mut writer = begin(&world);
    let reader = begin(&world);
    writer.update(X, 3);
    assert_eq!(reader.rows(), INITIAL);
    drop(writer);
    assert_eq!(reader.rows(), INITIAL);
    reader.commits();
    assert_eq!(begin(&world).rows(), INITIAL);
}

fn g1b_intermediate_read(lab: &Lab) {
    let world = open(lab);
    let mut writer = begin(&world);
    let reader = begin(&world);
    writer.update(X, 3);
    assert_eq!(reader.rows(), INITIAL);
    writer.update(X, 4);
    writer.commits();
    assert_eq!(reader.rows(), INITIAL);
    reader.commits();
    assert_eq!(begin(&world).rows(), [(X, 4), (Y, 2)]);
}

/// Neither transaction sees the other's write, so no serial order has both.
fn g1c_circular_information_flow(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    first.update(X, 3);
    second.update(Y, 4);
    assert_eq!(first.rows(), [(X, 3), (Y, 2)]);
    assert_eq!(second.rows(), [(X, 1), (Y, 4)]);
    first.commits();
    second.conflicts();
}

fn otv_observed_transaction_vanishes(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    first.update(X, 3);
    first.update(Y, 4);
    second.update(X, 5);
    first.commits();
    let reader = begin(&world);
    assert_eq!(reader.get(X), Some(3));
    second.update(Y, 6);
    assert_eq!(reader.get(Y), Some(4));
    second.conflicts();
    assert_eq!(reader.rows(), [(X, 3), (Y, 4)]);
    reader.commits();
}

fn pmp_predicate_many_preceders(lab: &Lab) {
    let world = open(lab);
    let reader = begin(&world);
    let mut writer = begin(&world);
    assert!(reader.keys_with(3).is_empty());
    writer.put(Z, 3);
    writer.commits();
    assert!(reader.keys_with(3).is_empty());
    reader.commits();
}

fn pmp_with_a_write_predicate(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    for (key, value) in first.rows() {
        first.put(key, value + 1);
    }
    second.delete_with(2);
    first.commits();
    assert_eq!(second.rows(), [(X, 1)]);
    second.conflicts();
    assert_eq!(begin(&world).rows(), [(X, 2), (Y, 3)]);
}

/// Two increments write the same value. They conflict all the same.
fn p4_lost_update(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    first.update(X, 2);
    second.update(X, 2);
    first.commits();
    second.conflicts();
}

fn g_single_read_skew(lab: &Lab) {
    let world = open(lab);
    let reader = begin(&world);
    let mut writer = begin(&world);
    assert_eq!(reader.get(X), Some(1));
    writer.update(X, 3);
    writer.update(Y, 4);
    writer.commits();
    assert_eq!(reader.get(Y), Some(2));
    reader.commits();
}

fn g_single_with_a_read_predicate(lab: &Lab) {
    let world = open(lab);
    let reader = begin(&world);
    let mut writer = begin(&world);
    assert_eq!(reader.keys_with(1), [X]);
    assert_eq!(writer.keys_with(1), [X]);
    writer.put(X, 3);
    writer.commits();
    assert!(reader.keys_with(3).is_empty());
    reader.commits();
}

fn g_single_with_a_write_predicate(lab: &Lab) {
    let world = open(lab);
    let mut slow = begin(&world);
    let mut fast = begin(&world);
    assert_eq!(slow.get(X), Some(1));
    assert_eq!(fast.rows(), INITIAL);
    fast.put(X, 3);
    fast.put(Y, 4);
    fast.commits();
    slow.delete_with(2);
    assert_eq!(slow.get(Y), None);
    slow.conflicts();
    assert_eq!(begin(&world).rows(), [(X, 3), (Y, 4)]);
}

fn g_single_with_a_rollback(lab: &Lab) {
    let world = open(lab);
    let mut dropped = begin(&world);
    let mut kept = begin(&world);
    assert_eq!(dropped.get(X), Some(1));
    assert_eq!(kept.rows(), INITIAL);
    kept.put(X, 3);
    dropped.delete_with(2);
    kept.put(Y, 4);
    drop(dropped);
    kept.commits();
    assert_eq!(begin(&world).rows(), [(X, 3), (Y, 4)]);
}

fn g2_item_write_skew(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    assert_eq!(first.get(Y), Some(2));
    assert_eq!(second.get(X), Some(1));
    first.update(X, 3);
    second.update(Y, 4);
    first.commits();
    second.conflicts();
}

fn g2_write_skew_over_a_predicate(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    assert!(first.keys_with(3).is_empty());
    assert!(second.keys_with(3).is_empty());
    first.put(Z, 3);
    second.put(b'a', 3);
    first.commits();
    second.conflicts();
}

/// Two anti-dependencies: `slow` precedes `fast`, and the reader sees `fast` without `slow`.
fn g2_read_only_anomaly(lab: &Lab) {
    let world = open(lab);
    let mut slow = begin(&world);
    let mut fast = begin(&world);
    assert_eq!(slow.rows(), INITIAL);
    fast.update(Y, 3);
    fast.commits();
    let reader = begin(&world);
    assert_eq!(reader.rows(), [(X, 1), (Y, 3)]);
    reader.commits();
    slow.update(X, 4);
    slow.conflicts();
}

/// One reader sees only the first write, so no reader may see only the second.
fn long_fork(lab: &Lab) {
    let world = open(lab);
    let mut first = begin(&world);
    let mut second = begin(&world);
    first.put(X, 3);
    second.put(Y, 4);
    let early = begin(&world);
    assert_eq!(early.get(X), Some(1));
    first.commits();
    let late = begin(&world);
    assert_eq!(late.get(Y), Some(2));
    second.commits();
    assert_eq!(late.get(X), Some(3));
    assert_eq!(early.get(Y), Some(2));
    early.commits();
    late.commits();
    assert_eq!(begin(&world).rows(), [(X, 3), (Y, 4)]);
}

/// `X` holds the number of the open batch. A batch gains no receipt after its report (Ports and
/// Grittner, VLDB 2012).
fn receipt(lab: &Lab) {
    let world = open(lab);
    let mut cashier = begin(&world);
    let mut closer = begin(&world);
    let batch = cashier.get(X).unwrap();
    cashier.put(Z, batch);
    closer.update(X, batch + 1);
    closer.commits();
    let report = begin(&world);
    assert_eq!(report.get(X), Some(batch + 1));
    assert!(report.keys_with(batch).is_empty());
    report.commits();
    cashier.conflicts();
}
