//! What compactions do with range deletes.

use ferrokit_engine::{Bulk, Direction, ErrorKind, KeyRange};

use super::*;
use crate::records::range_deletes::RANGE_DELETES_MAX;

impl Lab {
    fn try_delete_range(&mut self, keys: std::ops::Range<u64>) -> ferrokit_engine::Result<()> {
        let range = KeyRange::half_open(&keys.start.to_be_bytes(), &keys.end.to_be_bytes());
        self.host.wait(self.engine.delete_range(KS, &range, &MEMORY))?;
        self.model.retain(|key, _| !keys.contains(key));
        Ok(())
    }

    fn delete_range(&mut self, keys: std::ops::Range<u64>) {
        self.try_delete_range(keys).unwrap();
    }

    fn range_deletes(&self) -> usize {
        self.engine.tree().view.load().table_set.range_deletes.len()
    }

    /// As [`check`](Lab::check), and also checks that there are no other entries.
    fn check_all(&self) {
        self.check();
        let found = self.host.wait(self.engine.scan(KS, &KeyRange::ALL, Direction::Forward));
        let found: Vec<Vec<u8>> = found.unwrap().into_iter().map(|(key, _)| key).collect();
        let wanted: Vec<Vec<u8>> = self.model.keys().map(|key| key.to_be_bytes().into()).collect();
        assert_eq!(found, wanted);
    }
}

#[test]
fn tables_in_a_deleted_range_are_dropped_without_being_read() {
    let mut lab = Lab::new(config());
    (0..12_000).for_each(|key| lab.put(key, None));
    lab.flush();
    let tables = lab.stat("level6_files");
    let before = lab.stat("compacted_bytes");
    assert!(tables > 20 && before == 0);
    lab.delete_range(1000..11_000);
    lab.check_all();
    lab.flush();
    let compacted = lab.stat("compacted_bytes");
    let table = lab.level(LAST).iter().map(|table| table.file_bytes()).max().unwrap();
    assert!(compacted <= 2 * table, "{compacted} bytes: only the tables at the ends are read");
    assert!(lab.stat("level6_files") <= tables / 4, "{} of {tables}", lab.stat("level6_files"));
    lab.check_all();
    lab.reopen(config());
    lab.check_all();
}

#[test]
fn a_range_delete_is_dropped_when_it_hides_nothing() {
    let delete_age = Duration::from_secs(3600);
    let mut lab = Lab::new(LsmConfig { delete_age, ..config() });
    (0..6000).for_each(|key| lab.put(key, None));
    lab.flush();
    // A few keys of a table are not worth rewriting it.
    lab.delete_range(3000..3010);
    lab.put(3005, None);
    lab.flush();
    lab.wake();
    assert_eq!(lab.range_deletes(), 1);
    lab.reopen(LsmConfig { delete_age, ..config() });
    lab.check_all();
    lab.pass(Duration::from_secs(3700));
    assert_eq!(lab.range_deletes(), 0, "an old range delete is applied");
    lab.check_all();
    // A range delete that hides nothing is dropped.
    lab.delete_range(7000..8000);
    lab.flush();
    assert_eq!(lab.range_deletes(), 0);
    // A snapshot still sees the hidden entries.
    let snapshot = lab.host.wait(lab.engine.snapshot()).unwrap();
    lab.delete_range(0..6000);
    lab.flush();
    lab.pass(Duration::from_secs(3700));
    assert!(lab.range_deletes() > 0 && lab.stat("level6_files") > 10);
    lab.check_all();
    drop(snapshot);
    lab.wake();
    let files: u64 = (0..LEVELS).map(|level| lab.level(level).len() as u64).sum();
    assert_eq!((lab.range_deletes(), files), (0, 0));
    lab.check_all();
}

#[test]
fn the_number_of_range_deletes_is_limited() {
    let mut lab = Lab::new(config());
    (0..10_000).for_each(|key| lab.put(key, None));
    lab.flush();
    let snapshot = lab.host.wait(lab.engine.snapshot()).unwrap();
    let mut removed = 0;
    let refused = loop {
        match lab.try_delete_range(removed * 4..removed * 4 + 2) {
            Ok(()) => removed += 1,
            Err(error) => break error,
        }
    };
    assert_eq!((refused.kind(), removed), (ErrorKind::Busy, RANGE_DELETES_MAX as u64));
    lab.check_all();
    drop(snapshot);
    lab.flush();
    lab.wake();
    assert!(lab.range_deletes() < RANGE_DELETES_MAX / 4, "{} are left", lab.range_deletes());
    // Afterwards as many again can be made.
    for n in removed..removed * 2 {
        lab.delete_range(n * 4..n * 4 + 2);
    }
    lab.flush();
    lab.check_all();
}

#[test]
fn a_scan_does_not_read_deleted_ranges() {
    let mut lab = Lab::new(LsmConfig { memory_bytes: 128 << 10, ..config() });
    (0..10_000).for_each(|key| lab.put(key, None));
    lab.flush();
    lab.delete_range(10..9990);
    lab.put(5000, None);
    for direction in [Direction::Forward, Direction::Backward] {
        let before = lab.machine.read_count();
        let found = lab.host.wait(lab.engine.scan(KS, &KeyRange::ALL, direction)).unwrap();
        let reads = lab.machine.read_count() - before;
        assert!(found.len() == 21 && reads < 10, "{} entries, {reads} reads", found.len());
    }
}
