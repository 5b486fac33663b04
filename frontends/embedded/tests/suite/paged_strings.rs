//! The library reads and changes the long strings to which a server has given pages.

use ferrokit::engine::{KeyspaceId, Mutation};
use ferrokit::{Bytes, Swap, Type};
use ferrokit_redis::{ClientId, Store, Tally};
use ferrokit_storage::sim::SimMachine;

use crate::common::Case;

const URL: &str = "lsm:data";
const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Three of these exceed a chunk of a scan.
fn long(key: &str) -> Bytes {
    vec![key.as_bytes()[0]; 400_000].into()
}

fn longer(key: &str) -> Bytes {
    [&long(key)[..], b"!"].concat().into()
}

fn store_of_a_server() -> Case {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let store = Store::new(ferrokit_engines::open(&host, URL).unwrap(), &host.env);
    let store = store.with_paged_strings();
    let mut tally = Tally::default();
    for key in KEYS {
        let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
        host.wait(db.set(key.as_bytes(), &long(key), None)).unwrap();
    }
    host.wait(store.engine().close()).unwrap();
    drop(store);
    let case = Case::open(URL, machine);
    assert_eq!(pages(&case), KEYS.len());
    case
}

fn pages(case: &Case) -> usize {
    let cursor = Default::default();
    let options = Default::default();
    let mut pages = 0;
    let mut count = |_: &[u8], _: ferrokit::engine::Entry<'_>| pages += 1;
    let mut next = Some(cursor);
    while let Some(cursor) = next {
        let sweep = case.kv.engine().sweep(KeyspaceId(16), &cursor, 100, &options, &mut count);
        next = case.wait(sweep).unwrap().next;
    }
    pages
}

#[test]
fn every_kind_of_read_follows_the_head() {
    let case = store_of_a_server();
    let kv = &case.kv;
    let entries: Vec<_> = KEYS.map(|key| (Bytes::from(key), long(key))).into();
    let values = vec![Some(long("b")), None, Some(long("a"))];
    case.run(async {
        assert!(kv.get("a").await? == Some(long("a")));
        assert!(kv.mget(["b", "absent", "a"]).await? == values);
        assert_eq!(kv.key_type("a").await?, Some(Type::String));
        assert!(kv.scan(..)?.to_vec().await? == entries);
        assert!(kv.scan(..)?.reversed().to_vec().await?.iter().eq(entries.iter().rev()));
        let snapshot = kv.snapshot().await?;
        let txn = kv.read_only().await?;
        kv.append("a", "!").await?;
        kv.del("b").await?;
        assert!(snapshot.get("a").await? == Some(long("a")));
        assert!(snapshot.mget(["b", "absent", "a"]).await? == values);
        assert!(snapshot.scan(..)?.to_vec().await? == entries);
        assert!(txn.get("a").await? == Some(long("a")));
        assert_eq!(txn.strlen("b").await?, long("b").len());
        assert!(txn.range(..).into_vec().await? == entries);
        Ok(())
    });
}

#[test]
fn a_change_puts_the_string_back_under_its_key() {
    let case = store_of_a_server();
    let kv = &case.kv;
    case.run(async {
        kv.append("a", "!").await?;
        let swap = kv.compare_and_swap("b", Some(&long("b")), Some(&longer("b"))).await?;
        assert!(matches!(swap, Swap::Done));
        let mut locking = kv.transaction(["c"]).await;
        locking.append("c", "!").await?;
        locking.commit().await?;
        let txn = kv.begin().await?;
        txn.append("d", "!").await?;
        txn.mutate("e", Mutation::Append, "!").await?;
        txn.commit().await?;
        for key in KEYS {
            assert!(kv.get(key).await? == Some(longer(key)), "{key}");
        }
        Ok(())
    });
    // The reclaimer has yet to delete the page that the mutation has replaced.
    assert!(pages(&case) <= 1);
}

#[test]
fn a_transaction_conflicts_with_a_change_of_what_it_depends_on() {
    let case = store_of_a_server();
    let kv = &case.kv;
    case.run(async {
        let reading = kv.begin().await?;
        reading.get("a").await?;
        reading.set("other", "v").await?;
        kv.set_range("a", 5, "!").await?;
        assert!(reading.commit().await.unwrap_err().is_retryable());
        let mutating = kv.begin().await?;
        mutating.mutate("b", Mutation::Append, "!").await?;
        kv.rename("c", "b").await?;
        assert!(mutating.commit().await.unwrap_err().is_retryable());
        assert!(kv.get("b").await? == Some(long("c")));
        Ok(())
    });
}
