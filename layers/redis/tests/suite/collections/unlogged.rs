//! A head that ends by a write without a log record does not return without its pages.

use std::time::Duration;

use ferrokit_engine::{Durability, UnixMillis};
use ferrokit_redis::{Db, End, EvictionPolicy, Result, Tally};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::{Case, HYBRIDLOG, LSM, PAGES, elements, slices};

const ENDINGS: [&str; 6] = ["evict", "del", "set", "expire", "flushdb", "pop"];

async fn end(db: &mut Db<'_>, ending: &str) -> Result<()> {
    let store = db.store();
    let soon = UnixMillis(store.now().0 + 100);
    match ending {
        "evict" => {
            store.evict_one(EvictionPolicy::AllKeysRandom, 5, &mut Tally::default()).await.map(drop)
        }
        "del" => db.remove(b"list").await.map(drop),
        "set" => db.set(b"list", b"text", None).await.map(drop),
        "expire" => db.expire(b"list", soon, Default::default()).await.map(drop),
        "flushdb" => db.flush().await,
        _ => db.list_pop(b"list", End::Front, usize::MAX, &mut |_| {}).await.map(drop),
    }
}

#[test]
fn a_removed_collection_does_not_return_damaged() {
    let elements = elements(0..300);
    let urls = [HYBRIDLOG, LSM, "logmap:data"].map(|url| [url.to_owned(), format!("mvcc+{url}")]);
    for url in urls.as_flattened() {
        for ending in ENDINGS {
            let case = Case::open(url, SimMachine::new(1));
            case.store.set_durability(Durability::Memory).unwrap();
            // As under a data limit, where each write reads what it replaces.
            let inventory = case.store.engine().as_inventory().unwrap();
            case.host.wait(inventory.count()).unwrap();
            case.run(async |db| db.list_push(b"list", End::Back, &slices(&elements), false).await)
                .unwrap();
            case.run(async |db| end(db, ending).await).unwrap();
            for _ in 0..3 {
                case.machine.clock().advance(Duration::from_secs(1));
                case.store.tick();
                case.reclaim().unwrap();
            }
            assert!(case.entries(PAGES).is_empty(), "{url}, {ending}");
            case.host.settle();
            let case = Case::open(url, case.machine.crash(CrashMode::ProcessKill));
            let contents = case.run(async |db| db.peek_contents(b"list").await);
            assert!(contents.is_ok(), "{url}, {ending}: {contents:?}");
        }
    }
}
