//! Edits: what they cost, and that a checkpoint is the exact state for their replay.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_conformance::Rng;
use ferrokit_engine::{
    Edit, EditBatch, EditBatches, Entry, KvEngine, KvEngineExt, Parts, Span, Update, WriteBatch,
    WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{KS, MEMORY, OS, PAGE, config, stat};

pub(crate) fn edit(
    host: &Host,
    engine: &HybridLogEngine,
    key: &[u8],
    edit: &Edit,
    options: &WriteOptions,
) {
    let mut change = |_: Option<Parts<'_>>, out: &mut Edit| {
        out.extend(edit.splices());
        Update::Put { expire_at: None }
    };
    host.wait(engine.edit(KS, key, &[], options, &mut change)).unwrap();
}

#[test]
fn a_long_value_on_disk_is_read_and_edited_by_the_piece() {
    let host = SimMachine::new(1).host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    for key in [b"k", b"a", b"b"] {
        host.wait(engine.put(KS, key, &[7; 70_000], None, &OS)).unwrap();
    }
    host.settle();
    let costs = || ["cold_reads", "log_bytes"].map(|name| stat(&engine, name));
    let before = costs();
    for _ in 0..10 {
        edit(&host, &engine, b"k", Edit::new().write(30_000, b"x"), &OS);
    }
    let spans = [29_999, 30_000, 50_000, 50_001, 50_002].map(|at| Span::at(at, 1));
    let mut found = Vec::new();
    let mut visit = |parts: Parts<'_>| found = spans.map(|it| parts.span(it).unwrap()).concat();
    host.wait(engine.get_parts_with(KS, b"k", &spans, &Default::default(), &mut visit)).unwrap();
    assert_eq!(found, [7, b'x', 7, 7, 7]);
    let reads = costs()[0] - before[0];
    let logged = costs()[1] - before[1];
    assert!((2..=4).contains(&reads) && logged < 1000, "{reads} reads, {logged} bytes logged");
}

#[test]
fn a_sweep_of_keys_copies_no_large_values() {
    let (_machine, engine) = crate::common::open(crate::common::tiny(64));
    for len in [1500, 9000] {
        crate::common::put(&engine, b"k", &vec![7; len]);
        let mut found = Vec::new();
        let mut visit =
            |key: &[u8], entry: Entry<'_>| found.push((key.to_vec(), entry.value.len()));
        engine
            .sweep_keys(KS, &Default::default(), 9, &Default::default(), &mut visit)
            .wait()
            .unwrap();
        assert_eq!(found, [(b"k".to_vec(), 0)]);
    }
}

#[test]
fn appends_move_a_value_ever_more_rarely() {
    let (machine, engine) = crate::common::open(crate::common::tiny(1024));
    for len in (0..40_000).step_by(10) {
        edit(&machine.host(), &engine, b"k", Edit::new().write(len, &[1; 10]), &MEMORY);
    }
    assert_eq!(machine.host().wait(engine.get(KS, b"k")).unwrap().unwrap(), [1; 40_000]);
    let pages = stat(&engine, "pages_used_bytes") / PAGE + stat(&engine, "pages_compacted");
    assert!(pages < 20, "{pages} pages were written");
}

/// Edits fall between all steps of the checkpoints. With two buckets, keys share their chains.
#[test]
fn a_checkpoint_is_the_exact_state_at_its_position() {
    for (seed, buckets) in (0..6).zip([2, 2, 1024].into_iter().cycle()) {
        let config = HybridLogConfig { index_bytes: 64, index_bytes_max: buckets * 64, ..config() };
        let machine = SimMachine::new(seed);
        let mut rng = Rng::new(seed);
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, config.clone()).unwrap();
        let mut values: Vec<_> = (0..60).map(|n| vec![0; if n < 3 { 3000 } else { 100 }]).collect();
        for (key, value) in (0..).zip(&values) {
            host.wait(engine.put(KS, &[key], value, None, &OS)).unwrap();
        }
        for directory in ["first", "second"] {
            let mut backup = engine.as_checkpoint().unwrap().checkpoint(directory);
            while ferrokit_conformance::world::poll_once(&mut backup).is_pending() {
                host.background.step();
                for _ in 0..8 {
                    let key = rng.below(values.len());
                    let mut change = Edit::new();
                    change.splice(rng.below(100), 9 * rng.below(2), &[rng.next_u64() as u8; 9]);
                    change.splices().apply(&mut values[key]);
                    edit(&host, &engine, &[key as u8], &change, &OS.applied());
                }
            }
        }
        host.wait(engine.sync(OS.durability)).unwrap();
        let host = machine.crash(CrashMode::ProcessKill).host();
        let engine = HybridLogEngine::open(&host, config).unwrap();
        for (key, value) in (0..).zip(values) {
            assert!(
                host.wait(engine.get(KS, &[key])).unwrap() == Some(value),
                "seed {seed}, key {key}"
            );
        }
    }
}

#[test]
fn constant_edits_do_not_starve_an_update_of_a_long_value() {
    let host = SimMachine::new(1).threaded_host();
    let engine = HybridLogEngine::open(&host, crate::common::tiny(4096)).unwrap();
    host.wait(engine.put(KS, b"k", &vec![0; 1 << 20], None, &MEMORY)).unwrap();
    let is_done = AtomicBool::new(false);
    let mut runs = 0;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for n in (0..u64::MAX).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                edit(&host, &engine, b"k", Edit::new().write(8, &n.to_le_bytes()), &MEMORY);
            }
        });
        let mut count = |old: Option<Entry<'_>>, new: &mut Vec<u8>| {
            runs += 1;
            new.extend_from_slice(old.unwrap().value);
            new[0] += 1;
            if runs < 100 { Update::Put { expire_at: None } } else { Update::Keep }
        };
        let updated = (0..5)
            .try_for_each(|_| host.wait(engine.update(KS, b"k", &MEMORY, &mut count)).map(drop));
        is_done.store(true, Ordering::Relaxed);
        updated.unwrap();
    });
    assert!(runs <= 20, "five updates took {runs} runs");
    assert_eq!(host.wait(engine.get(KS, b"k")).unwrap().unwrap()[0], 5);
}

#[test]
fn a_reader_of_parts_sees_an_edit_of_many_pieces_whole_or_not_at_all() {
    const PLACES: [usize; 3] = [0, 20_000, 40_000];
    let host = SimMachine::new(1).threaded_host();
    let engine = HybridLogEngine::open(&host, crate::common::tiny(4096)).unwrap();
    host.wait(engine.put(KS, b"k", &vec![0; 100_000], None, &MEMORY)).unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for number in (0..20_000_u64).map(u64::to_le_bytes) {
                let mut change = Edit::new();
                PLACES.into_iter().for_each(|at| _ = change.write(at, &number));
                edit(&host, &engine, b"k", &change, &MEMORY);
            }
        });
        let spans = PLACES.map(|at| Span::at(at, 8));
        while !writer.is_finished() {
            let mut check = |parts: Parts<'_>| {
                let [first, second, third] = PLACES.map(|at| parts.get(at..at + 8).unwrap());
                assert!(first == second && second == third, "{first:?} {second:?} {third:?}");
            };
            host.wait(engine.get_parts_with(KS, b"k", &spans, &Default::default(), &mut check))
                .unwrap();
        }
    });
}

/// The large batch cuts even these short values into pieces. All must be in memory at once.
#[test]
fn a_batch_edits_more_values_than_the_memory_holds() {
    let host = SimMachine::new(1).host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let mut puts = WriteBatch::new();
    let mut edits = EditBatch::new();
    for key in (0..700_u16).map(u16::to_le_bytes) {
        puts.put(KS, &key, &[0; 100], None);
        edits.edit(KS, &key, Edit::new().write(99, b"x").splices(), None);
    }
    host.wait(engine.write(&puts, &OS)).unwrap();
    host.wait(engine.write_edits(&edits, &OS)).unwrap();
    for edit in edits.edits() {
        assert_eq!(host.wait(engine.get(KS, edit.key)).unwrap().unwrap()[98..], *b"\0x");
    }
}
