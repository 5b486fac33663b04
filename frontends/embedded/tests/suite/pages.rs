//! Large collections, whose pages the rest of the API must hide, keep and free.

use std::time::Duration;

use ferrokit::engine::{KeyspaceId, ReadOptions, SweepCursor};
use ferrokit::{Batch, Builder, End, ErrorKind, Type};
use ferrokit_storage::sim::SimMachine;

use crate::common::{Case, many_names, on_every_engine};

on_every_engine!(
    only_the_key_is_visible,
    a_watch_tells_of_a_changed_page,
    pages_are_freed_unasked,
    copies_and_backups_have_the_pages
);

const SECOND: Duration = Duration::from_secs(1);
const CACHE: &str = "lsm:data?data_limit=8KiB&eviction=allkeys-lru";

pub(crate) fn has_pages(case: &Case) -> bool {
    let mut next = Some(SweepCursor::start());
    let mut found = false;
    let options = ReadOptions::default();
    while let Some(cursor) = next {
        let swept = case.wait(case.kv.engine().sweep(
            KeyspaceId(16),
            &cursor,
            1000,
            &options,
            &mut |_, _| found = true,
        ));
        next = swept.unwrap().next;
    }
    found
}

fn fill(case: &Case) {
    case.wait(case.kv.list("k").push_many(End::Back, many_names())).unwrap();
    assert!(has_pages(case));
}

pub(crate) fn let_time_pass(case: &Case) {
    for _ in 0..2 {
        case.machine.clock().advance(SECOND);
        case.wait(case.kv.exists("any key")).unwrap();
        case.host.settle();
    }
}

fn reopen(case: Case, url: &str) -> Case {
    case.wait(case.kv.close()).unwrap();
    Case::open(url, case.machine)
}

fn only_the_key_is_visible(case: &Case) {
    let kv = &case.kv;
    fill(case);
    case.run(async {
        assert_eq!(kv.keys().to_vec().await?, ["k"]);
        assert_eq!((kv.dbsize().await?.entries, kv.key_type("k").await?), (1, Some(Type::List)));
        assert_eq!(kv.mget(["k"]).await?, [None]);
        assert_eq!(kv.get_del("k").await.unwrap_err().kind(), ErrorKind::WrongType);
        assert!(kv.db(16).is_err());
        if let Ok(scan) = kv.scan(..) {
            assert!(scan.to_vec().await?.is_empty());
        }
        if let Ok(snapshot) = kv.snapshot().await {
            assert_eq!(snapshot.keys().to_vec().await?, ["k"]);
            assert_eq!(snapshot.get("k").await.unwrap_err().kind(), ErrorKind::WrongType);
            assert!(snapshot.db(16).is_err());
        }
        Ok(())
    });
}

fn a_watch_tells_of_a_changed_page(case: &Case) {
    let kv = &case.kv;
    let names = many_names();
    case.wait(kv.hash("k").set_many(names.iter().map(|name| (name, "0")))).unwrap();
    case.run(async {
        let mut watch = kv.watch("k").await?;
        kv.hash("k").set(&names[7], "1").await?;
        assert_eq!(watch.changed().await.unwrap()?, Some(Type::Hash));
        let mut transaction = kv.transaction(["k"]).await;
        transaction.hash("k").set(&names[7], "2").await?;
        transaction.commit().await?;
        assert_eq!(watch.next().await.unwrap().unwrap_err().kind(), ErrorKind::WrongType);
        kv.del("k").await?;
        assert_eq!(watch.changed().await.unwrap()?, None);
        Ok(())
    });
}

fn pages_are_freed_unasked(case: &Case) {
    let kv = &case.kv;
    let removals: [&dyn Fn(); _] = [
        &|| _ = case.wait(kv.del_many(["k", "other"])).unwrap(),
        &|| _ = case.wait(kv.expire("k", SECOND)).unwrap(),
        &|| case.wait(kv.write(Batch::new().del("k"))).unwrap(),
        &|| case.wait(kv.delete_all_keys()).unwrap(),
        &|| case.wait(kv.delete_all_keys_in_all_databases()).unwrap(),
        &|| case.wait(kv.set("k", "a string")).unwrap(),
    ];
    for (number, remove) in removals.into_iter().enumerate() {
        fill(case);
        remove();
        let_time_pass(case);
        assert!(!has_pages(case), "removal {number}");
    }
}

fn copies_and_backups_have_the_pages(case: &Case) {
    let kv = &case.kv;
    fill(case);
    case.run(async {
        kv.copy("k", "copy").await?;
        kv.rename("copy", "k").await?;
        kv.move_to("k", 1).await?;
        kv.swap_databases(0, 1).await
    });
    let_time_pass(case);
    assert_eq!(case.wait(kv.list("k").range(..).to_vec()).unwrap(), many_names());
    if kv.capabilities().checkpoint {
        case.wait(kv.checkpoint("backup")).unwrap();
        let builder = Builder::new(format!("{}:restored", kv.capabilities().engine));
        let restored = builder.host(case.host.clone()).restore("backup").open_blocking().unwrap();
        assert_eq!(case.wait(restored.list("k").range(..).to_vec()).unwrap(), many_names());
    }
}

#[test]
fn eviction_is_refused_while_there_are_pages() {
    let case = Case::on("lsm");
    fill(&case);
    // This must not make the store forget that it has had pages.
    case.wait(case.kv.delete_all_keys_in_all_databases()).unwrap();
    fill(&case);
    case.wait(case.kv.close()).unwrap();
    let refused = Builder::new(CACHE).host(case.host.clone()).open_blocking().unwrap_err();
    assert!(refused.to_string().contains("large collections"), "{refused}");
    let engine = ferrokit_engines::open(&case.host, CACHE).unwrap();
    assert!(case.wait(Builder::with_engine(engine.clone()).open()).is_err());
    case.wait(engine.close()).unwrap();

    let case = reopen(case, "lsm:data?data_limit=1GiB");
    fill(&case);
    let elements = case.wait(case.kv.list("k").range(..).to_vec()).unwrap();
    assert_eq!(elements, [many_names(), many_names()].concat());
    case.wait(case.kv.expire("k", SECOND)).unwrap();

    // Pages are deleted even if no collection is used after opening.
    let case = reopen(case, "lsm:data");
    let_time_pass(&case);
    let case = reopen(case, CACHE);
    case.wait(case.kv.list("k").push_many(End::Back, many_names())).unwrap();
    assert!(!has_pages(&case));
}

#[test]
fn the_background_job_does_not_keep_a_dropped_store_open() {
    let machine = SimMachine::new(7);
    for len in 1..4 {
        let kv = Builder::new("lsm:data").host(machine.threaded_host()).open_blocking().unwrap();
        assert_eq!(kv.list("k").blocking().push_back("a").unwrap(), len);
    }
}
