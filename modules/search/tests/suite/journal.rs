//! After a crash, an index reads only the keys that have changed since it was saved.

use ferrokit_module::store::{Durability, KeyspaceId};
use ferrokit_search::{Definition, Field, Source};
use ferrokit_storage::sim::CrashMode;

use crate::case::{Case, Directory, LSM, until};
use crate::files::{copy_directory, files_in};

const ENGINES: [&str; 2] = [LSM, "hybridlog:PATH"];

fn journal_bytes(case: &Case) -> u64 {
    let journal = files_in(&case.files()).into_iter().find(|file| file.ends_with("journal"));
    journal.and_then(|file| file.metadata().ok()).map_or(0, |it| it.len())
}

/// Lets ticks pass until the journal has grown beyond a length.
fn await_journal(case: &Case, bytes: u64) {
    // More would make a save due, which begins a new journal.
    let mut skips = 0..3;
    until("the journal has grown", || {
        case.skip(if skips.next().is_some() { 1000 } else { 0 });
        case.store().wake_jobs();
        journal_bytes(case) > bytes
    });
}

fn sync(case: &Case) {
    case.store().set_durability(Durability::Synced).unwrap();
    case.run(async |db| db.hash_set(b"other", &[(b"synced", b"1")]).await).unwrap();
    case.store().set_durability(Durability::Os).unwrap();
}

/// Ten shops in Oslo, of which `shop:9` lies in pages, saved with a journal.
fn saved(url: &str) -> Case {
    let case = Case::new(url, 1);
    case.store().set_durability(Durability::Os).unwrap();
    (0..10).for_each(|number| case.set(&format!("shop:{number}"), &[("city", "oslo")]));
    (0..400).for_each(|number| case.set("shop:9", &[(&number.to_string(), [7; 100])]));
    sync(&case);
    case.create(Definition::new(Source::Hash, "shop:", [Field::tag("city")]));
    sync(&case);
    await_journal(&case, 50);
    case
}

fn cities(case: &Case) -> [u64; 2] {
    [case.count("@city:{oslo}"), case.count("@city:{rome}")]
}

#[test]
fn the_journal_and_the_log_name_the_changed_keys() {
    for url in ENGINES {
        let mut case = saved(url);
        case.set("shop:0", &[("city", "rome")]);
        let before = journal_bytes(&case);
        (0..50).for_each(|number| case.set(&format!("visit:{number}"), &[("a", [1; 100_000])]));
        await_journal(&case, before);
        case.set("shop:9", &[("city", "rome")]);
        case.set("shop:10", &[("city", "rome")]);
        case.run(async |db| db.delete(&[b"shop:1"]).await).unwrap();
        // The second crash finds the journal that the first start has written.
        for _ in 0..2 {
            case.kill(CrashMode::ProcessKill);
            case.open();
            assert_eq!(cities(&case), [7, 3], "{url}");
            assert_eq!(case.statistics().awaited_keys, 0, "{url}");
            await_journal(&case, 50);
        }
    }
}

#[test]
fn a_file_with_writes_that_the_store_has_lost_is_compared_with_all_keys() {
    let mut case = saved(LSM);
    case.set("shop:0", &[("city", "rome")]);
    assert_eq!(cities(&case), [9, 1]);
    case.machine.freeze();
    case.stop_jobs();
    case.kill(CrashMode::DropUnsynced);
    case.open();
    assert_eq!(cities(&case), [10, 0]);
    assert!(case.statistics().awaited_keys >= 10);
}

#[test]
fn a_swap_of_databases_in_the_log_leads_to_a_scan() {
    let mut case = saved(LSM);
    let files = Directory::new();
    copy_directory(&case.files(), &files.0);
    case.run(async |db| db.swap(KeyspaceId(0), KeyspaceId(1)).await).unwrap();
    case.set("shop:0", &[("city", "rome")]);
    sync(&case);
    case.kill(CrashMode::ProcessKill);
    copy_directory(&files.0, &case.files());
    case.open();
    assert_eq!(cities(&case), [0, 1]);
}

#[test]
fn there_is_no_journal_while_writes_are_not_logged() {
    let case = saved(LSM);
    case.store().set_durability(Durability::Memory).unwrap();
    until("the journal is gone", || {
        case.skip(1000);
        case.store().wake_jobs();
        journal_bytes(&case) == 0
    });
}
