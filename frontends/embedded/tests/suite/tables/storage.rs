//! Tables in the store: crashes, sizes, costs and space. The tests of backups have a table too.

use ferrokit::{Builder, EngineErrorKind, ErrorKind, Ferrokit, Result, TableDefinition};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::{NUMBERS, TEXTS, long_text};
use crate::common::{Case, on_every_engine};
use crate::pages::{has_pages, let_time_pass};

on_every_engine!(rows_have_any_size, tables_are_listed_and_dropped_with_their_pages);

const BLOBS: TableDefinition<'_, Vec<u8>, Vec<u8>> = TableDefinition::new("blobs");
const SMALL_HYBRIDLOG: &str =
    "hybridlog:data?memory=256KiB&page=16KiB&segment=64KiB&log_segment=256KiB";

fn rows_have_any_size(case: &Case) {
    let sizes = [(0, 0), (1, 1_200_000), (2, 1), (3, 40_000), (9_000, 3_000), (9_001, 0)];
    let rows = sizes.map(|(key, value)| (vec![7; key], vec![0xFF; value]));
    case.run(async {
        let blobs = case.kv.table(BLOBS);
        let txn = case.kv.begin().await?;
        for (table, (key, value)) in [&blobs, &txn.table(BLOBS)].iter().cycle().zip(&rows) {
            table.insert(key, value).await?;
        }
        txn.commit().await?;
        assert!(blobs.iter().to_vec().await? == rows);
        assert!(blobs.take(&[7]).await?.unwrap() == rows[1].1);
        Ok(())
    });
}

fn tables_are_listed_and_dropped_with_their_pages(case: &Case) {
    let kv = &case.kv;
    let rows = || (0..150).map(|key| (key, long_text(key)));
    case.run(async {
        kv.transact(|txn| async move { txn.table(TEXTS).insert_many(rows()).await }).await?;
        kv.open_table(NUMBERS).await?;
        kv.set("empty", "").await?;
        kv.copy(TEXTS, "copy").await?;
        kv.transact(|txn| async move { txn.table(TEXTS).remove_range(1..149).await }).await?;
        let tables = kv.tables().await?;
        let tables = Vec::from_iter(tables.iter().map(|it| (&*it.name, &*it.value_type, it.len)));
        assert_eq!(
            tables,
            [("copy", "String", 150), ("numbers", "i32", 0), ("texts", "String", 2)]
        );
        assert_eq!(kv.type_name(TEXTS).await?.unwrap(), "ferro-tbl");
        assert_eq!(kv.drop_table("empty").await.unwrap_err().kind(), ErrorKind::WrongType);

        let txn = kv.begin().await?;
        assert!(txn.drop_table(TEXTS).await?);
        txn.table(TEXTS).insert_many(rows().skip(100)).await?;
        txn.commit().await.map(drop)
    });
    let_time_pass(case);
    case.run(async {
        assert!(kv.table(TEXTS).iter().to_vec().await?.into_iter().eq(rows().skip(100)));
        kv.table(TEXTS).clear().await?;
        assert!(kv.drop_table(TEXTS).await? && !kv.drop_table(TEXTS).await?);
        assert!(kv.transact(|txn| async move { txn.drop_table("copy").await }).await?);
        assert_eq!(kv.tables().await?.len(), 1);
        Ok(())
    });
    let_time_pass(case);
    assert!(!has_pages(case));
}

#[test]
fn a_range_on_a_hash_engine_reads_only_its_pages() {
    let case = Case::open(SMALL_HYBRIDLOG, SimMachine::new(7));
    let texts = case.kv.table(TEXTS);
    case.run(async {
        for start in (0..2000).step_by(50) {
            texts.insert_many((start..start + 50).map(|key| (key, long_text(key)))).await?;
        }
        let before = case.machine.read_count();
        assert_eq!(texts.range(..500).rev().limit(3).to_vec().await?[2].0, 497);
        let of_three = case.machine.read_count() - before;
        assert_eq!(texts.keys().to_vec().await?.len(), 2000);
        let of_all = case.machine.read_count() - before;
        assert!(of_three <= 10 && of_all >= 100, "{of_three} and {of_all} reads");
        Ok(())
    });
}

#[test]
fn a_write_beyond_the_limits_is_refused_and_leaves_nothing() {
    let case = Case::open(SMALL_HYBRIDLOG, SimMachine::new(7));
    let invalid = ErrorKind::Engine(EngineErrorKind::InvalidArgument);
    let limits = case.kv.capabilities();
    case.run(async {
        let blobs = case.kv.table(BLOBS);
        blobs.insert(b"a", b"").await?;
        for len in [limits.max_value_bytes, limits.max_value_bytes + 1] {
            assert_eq!(blobs.insert(b"b", vec![0; len]).await.unwrap_err().kind(), invalid);
        }
        let txn = case.kv.begin().await?;
        let value = vec![0; limits.max_batch_bytes / 3];
        for key in [b"b", b"b", b"b", b"c"] {
            txn.table(BLOBS).insert(key, &value).await?;
        }
        assert_eq!(txn.table(BLOBS).insert(b"d", &value).await.unwrap_err().kind(), invalid);
        txn.commit().await?;
        assert_eq!(blobs.keys().to_vec().await?, [b"a", b"b", b"c"]);
        Ok(())
    });
}

#[test]
fn a_crash_at_any_write_keeps_two_tables_in_step() {
    for url in ["lsm:data?memtable=64KiB&log_segment=256KiB", SMALL_HYBRIDLOG] {
        let survives = |cut: &u64| {
            let machine = SimMachine::new(*cut);
            let host = machine.host();
            let kv = Builder::new(url).host(host.clone()).open_blocking().unwrap();
            machine.crash_at(machine.io_count() + cut);
            let acknowledged = (0..4).take_while(|_| host.wait(append(&kv)).is_ok()).count() as i32;
            let case = Case::open(url, machine.crash(CrashMode::Random(*cut)));
            let appends = case.wait(case.kv.table(NUMBERS).get(0)).unwrap().unwrap_or(0);
            assert!((acknowledged..=acknowledged + 1).contains(&appends), "{url}, cut at {cut}");
            let keys = case.wait(case.kv.table(TEXTS).keys().to_vec()).unwrap();
            assert_eq!(keys, Vec::from_iter(0..4 * appends), "{url}, cut at {cut}");
            acknowledged == 4
        };
        assert!((0..200).find(survives).unwrap() >= 4);
    }
}

async fn append(kv: &Ferrokit) -> Result<()> {
    let txn = kv.begin().await?;
    let appends = txn.table(NUMBERS).get(0).await?.unwrap_or(0);
    txn.table(TEXTS).insert_many((4 * appends..).take(4).map(|key| (key, long_text(key)))).await?;
    txn.table(NUMBERS).insert(0, appends + 1).await?;
    txn.commit().await.map(drop)
}

#[test]
fn a_transaction_steps_over_its_removed_rows_only_once() {
    let case = Case::open(SMALL_HYBRIDLOG, SimMachine::new(7));
    case.run(async {
        for start in (0..1500).step_by(50) {
            let rows = (start..start + 50).map(|key| (key, long_text(key)));
            case.kv.table(TEXTS).insert_many(rows).await?;
        }
        let txn = case.kv.begin().await?;
        let texts = txn.table(TEXTS);
        let first_key = async || texts.first().await.unwrap().unwrap().0;
        let untouched = txn.savepoint().await?;
        for key in 0..600 {
            texts.remove(key).await?;
        }
        assert_eq!(first_key().await, 600);
        let before = case.machine.read_count();
        texts.insert(7, "again").await?;
        for key in [7, 600] {
            assert_eq!(first_key().await, key);
            texts.remove(key).await?;
        }
        let reads = case.machine.read_count() - before;
        assert!(reads <= 20, "{reads} reads");
        txn.rollback_to(untouched).await?;
        assert_eq!(first_key().await, 0);
        Ok(())
    });
}
