//! ARRING with another size rewrites its array page by page.

use std::num::NonZeroU64;
use std::ops::ControlFlow;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::arrays::{Indexes, LAST};
use ferrokit_redis::{CombinedWrite, Db, Ending, KeySet, Result};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::{Case, HYBRIDLOG, elements, slices};

const KEY: &[u8] = b"ring";

async fn insert(db: &mut Db<'_>, size: usize, values: &[Vec<u8>]) -> Result<u64> {
    let size = NonZeroU64::new(size as u64).unwrap();
    db.array_insert_in_ring(KEY, size, &slices(values)).await
}

impl Case {
    /// Returns the values by index. The array must have no gap.
    fn ring(&self) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        let mut keep = |index: u64, value: &[u8]| {
            assert_eq!(index, all.len() as u64);
            all.push(value.to_vec());
            ControlFlow::Continue(())
        };
        let indexes = Indexes { start: 0, end: LAST };
        self.run(async |db| db.array_scan(KEY, indexes, &mut keep).await).unwrap();
        all
    }

    fn assert_ring_is_reclaimed(&self) {
        self.run(async |db| db.delete(&[KEY]).await).unwrap();
        self.assert_all_reclaimed();
    }
}

/// A ring that has got more values than its size.
fn wrapped(size: usize, values: &[Vec<u8>]) -> Case {
    let case = Case::open(HYBRIDLOG, SimMachine::new(3));
    for some in values.chunks(100) {
        case.run(async |db| insert(db, size, some).await).unwrap();
    }
    case
}

#[test]
fn a_ring_larger_than_memory_logs_its_elements_once_and_survives_a_crash() {
    let all: Vec<_> = (0..4001).map(|number| format!("{number:0500}").into_bytes()).collect();
    let case = wrapped(3000, &all[..4000]);
    let logged = || case.store.engine().stats().get("log_bytes").unwrap();
    let before = logged();
    assert_eq!(case.run(async |db| insert(db, 5000, &all[4000..]).await).unwrap(), 3000);
    assert!(logged() - before < 3000 * 600, "{}", logged() - before);
    let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::ProcessKill));
    assert!(case.ring() == all[1000..]);
    case.assert_ring_is_reclaimed();
}

#[test]
fn a_resize_keeps_the_expiry_and_the_earlier_commands_of_a_combined_write() {
    let all = elements(0..702);
    // The smaller ring fits into its head.
    for size in [300, 3] {
        let case = wrapped(500, &all[..700]);
        let expire_at = Some(case.store.now().plus(1000));
        let mut expire = |_: Option<ferrokit_engine::Parts<'_>>, _: &mut ferrokit_engine::Edit| {
            ferrokit_engine::Update::Put { expire_at }
        };
        case.run(async |db| db.edit(KEY, &[], &mut expire).await).unwrap();
        let mut write = CombinedWrite::default();
        case.combine(&mut write, async |db| insert(db, 500, &all[700..701]).await).unwrap();
        case.combine(&mut write, async |db| insert(db, size, &all[701..]).await).unwrap();
        assert!(matches!(write.take_ending(), Some(Ending::Written(_))));
        assert!(case.ring() == [&all[701..], &all[702 - size..701]].concat());
        let info = case.run(async |db| db.key_info(KEY).await).unwrap();
        assert_eq!(info.unwrap().expire_at, expire_at);
        case.assert_ring_is_reclaimed();
    }
}

#[test]
fn a_transaction_resizes_a_ring_twice_or_not_at_all() {
    let all = elements(0..702);
    let case = wrapped(500, &all[..700]);
    let before = case.ring();
    for commits in [false, true] {
        assert!(case.ring() == before);
        let resize = async |db: &mut Db<'_>| {
            let mut scope = db.begin(KeySet::of([(KeyspaceId(0), KEY)])).await;
            insert(&mut db.within(&mut scope), 400, &all[700..701]).await?;
            insert(&mut db.within(&mut scope), 600, &all[701..]).await?;
            if commits { db.commit(scope).await } else { Ok(()) }
        };
        case.run(resize).unwrap();
        case.reclaim().unwrap();
    }
    assert!(case.ring() == all[301..]);
    case.assert_ring_is_reclaimed();
}
