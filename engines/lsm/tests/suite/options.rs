//! Any combination of accepted options works, also after a change of options.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::varied::Draws;
use ferrokit_conformance::effort;
use ferrokit_engine::{
    Bulk, Direction, Durability, Entry, KeyRange, KeyspaceId, KvEngine, KvEngineExt, Ordered,
    ReadOptions, ScanLimits, Snapshot, Snapshots, WriteOptions,
};
use ferrokit_lsm::LsmEngine;
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const KEYS: u64 = 700;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn key(number: u64) -> Vec<u8> {
    format!("{:x>width$}", number * 7919 % KEYS, width = 3 + (number % 3) as usize).into_bytes()
}

/// Scans all entries, in several steps.
fn scan(
    host: &Host,
    at: &dyn Ordered,
    direction: Direction,
    entries: usize,
) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    let mut rest = Some(KeyRange::ALL);
    while let Some(range) = rest {
        let mut visit =
            |key: &[u8], entry: Entry<'_>| found.push((key.to_vec(), entry.value.to_vec()));
        let limits = ScanLimits::entries(entries);
        let options = ReadOptions::default();
        let chunk = at.scan_with(KS, &range, direction, limits, &options, &mut visit);
        rest = host.wait(chunk).unwrap().rest;
    }
    found
}

fn assert_same(found: Vec<(Vec<u8>, Vec<u8>)>, model: &Model) {
    let differs = found.iter().zip(model).find(|(a, b)| (&a.0, &a.1) != *b);
    let keys = differs.map(|(found, wanted)| (&found.0, wanted.0));
    assert_eq!((found.len(), keys), (model.len(), None));
}

/// Compares all entries with the model: by scans in both directions, and by lookups.
fn check(host: &Host, engine: &LsmEngine, model: &Model, draws: &mut Draws) {
    let entries = draws.size(1, 1000);
    assert_same(scan(host, engine, Direction::Forward, entries), model);
    let mut found = scan(host, engine, Direction::Backward, entries);
    found.reverse();
    assert_same(found, model);
    for _ in 0..50 {
        let key = key(draws.below(KEYS));
        assert_eq!(host.wait(engine.get(KS, &key)).unwrap().as_ref(), model.get(&key));
    }
}

fn run(seed: u64) {
    let mut draws = Draws(seed);
    let host = SimMachine::new(seed).host();
    let mut model = Model::new();
    for _ in 0..3 {
        let config = draws.config("data");
        println!("{seed}: {config:?}");
        let engine = LsmEngine::open(&host, config).unwrap();
        check(&host, &engine, &model, &mut draws);
        let mut snapshots: Vec<(Arc<dyn Snapshot>, Model)> = Vec::new();
        for _ in 0..1500 {
            let key = key(draws.below(KEYS));
            let level = if draws.is(2) { Durability::Os } else { Durability::Synced };
            let options = WriteOptions::with_durability(level);
            match draws.below(200) {
                0 => {
                    let to = [&key[..], b"~"].concat();
                    let range = KeyRange::half_open(&key, &to);
                    host.wait(engine.delete_range(KS, &range, &options)).unwrap();
                    model.retain(|at, _| *at < key || *at >= to);
                }
                1 => snapshots.push((host.wait(engine.snapshot()).unwrap(), model.clone())),
                2..50 => {
                    host.wait(engine.delete(KS, &key, &options)).unwrap();
                    model.remove(&key);
                }
                draw => {
                    let value = vec![draw as u8; draws.below(200) as usize];
                    host.wait(engine.put(KS, &key, &value, None, &options)).unwrap();
                    model.insert(key, value);
                }
            }
            if snapshots.len() > 3 {
                let (snapshot, was) = snapshots.swap_remove(draws.below(4) as usize);
                let ordered = snapshot.as_ordered().unwrap();
                assert_same(scan(&host, ordered, Direction::Forward, 100), &was);
            }
        }
        check(&host, &engine, &model, &mut draws);
        host.settle();
        check(&host, &engine, &model, &mut draws);
        drop(snapshots);
        host.wait(engine.close()).unwrap();
    }
}

#[test]
fn any_accepted_options_work() {
    let cases =
        std::env::var("FERROKIT_CASES").map_or(effort(5, 20), |cases| cases.parse().unwrap());
    (0..cases).for_each(run);
}
