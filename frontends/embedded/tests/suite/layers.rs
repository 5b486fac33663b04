//! Directories, versionstamped tuples and typed maps on a store.

use ferrokit_transact::tuple::Stamp;
use ferrokit_transact::{
    Directories, KeyRange, RangeOptions, Subspace, Transact, Txn, TxnError, TypedMap,
};

type Outcome = Result<(), Box<dyn std::error::Error>>;

async fn open(url: &str) -> (impl Transact, Directories) {
    let store = ferrokit::open(url).await.expect("the store opens");
    let tree = Directories::new(&store);
    (store, tree)
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, impl TxnError>, text: &str) {
    let error = result.expect_err(text).to_string();
    assert!(error.contains(text), "{error}");
}

#[tokio::test]
async fn directories_are_created_moved_and_removed() -> Outcome {
    let (store, tree) = open("memory:").await;
    let txn = store.begin().await?;
    let made = tree.create(&txn, &["a", "b"], b"queue").await?;
    txn.set(made.subspace.pack(1)?, "job").await?;
    refused(tree.create(&txn, &["a"], b"").await, "exists already");
    refused(tree.open(&txn, &["a", "b"], b"map").await, "has the layer");
    refused(tree.move_to(&txn, &["a"], &["a", "c"]).await, "into itself");
    refused(tree.move_to(&txn, &["a", "b"], &["a"]).await, "exists already");
    refused(tree.move_to(&txn, &["a"], &["x", "y"]).await, "not found");
    refused(tree.remove(&txn, &[]).await, "root");
    let moved = tree.move_to(&txn, &["a"], &["c"]).await?;
    assert_eq!(txn.get(b"\xfe\x01\xfe\0\x14\x02c\0").await?.unwrap(), moved.subspace.prefix());
    assert_eq!(tree.list(&txn, &[]).await?, ["c"]);
    assert_eq!(tree.create_or_open(&txn, &["c", "b"], b"").await?, made);
    assert!(tree.remove(&txn, &["c"]).await? && !tree.exists(&txn, &["c"]).await?);
    let rest = txn.range(KeyRange::ALL).into_vec().await?;
    assert!(rest.iter().all(|(key, _)| key.starts_with(b"\xfe\x01\xfe\0\x01")), "{rest:?}");
    Ok(())
}

#[tokio::test]
async fn concurrent_allocations_are_unique_and_avoid_other_keys() -> Outcome {
    let (store, tree) = open("memory:").await;
    let txn = store.begin().await?;
    let mut taken = std::collections::HashSet::new();
    for number in 0..64 {
        txn.set(Subspace::new(number)?.pack("own")?, "").await?;
        taken.insert(Subspace::new(number)?);
    }
    txn.commit().await?;
    for round in 0..40 {
        let mut pending = Vec::new();
        for writer in 0..4 {
            let txn = store.begin().await?;
            let made = tree.create(&txn, &[&format!("{round}.{writer}")], b"").await?;
            pending.push((txn, made));
        }
        for (txn, made) in pending {
            match txn.commit().await {
                Ok(_) => assert!(taken.insert(made.subspace)),
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
    }
    assert!(taken.len() > 64 + 120, "most allocations commit: {}", taken.len());
    Ok(())
}

#[tokio::test]
async fn a_directory_does_not_adopt_a_collection() -> Outcome {
    let kv = ferrokit::open("memory:").await?;
    let tree = Directories::new(&kv);
    let txn = kv.begin().await?;
    for number in 0..64 {
        txn.list(Subspace::new(number)?.pack("jobs")?).push_back("job").await?;
    }
    tree.create(&txn, &["a"], b"").await?;
    tree.remove(&txn, &["a"]).await?;
    for number in 0..64 {
        assert!(txn.exists(Subspace::new(number)?.pack("jobs")?).await?, "{number}");
    }
    Ok(())
}

#[tokio::test]
async fn directories_need_an_ordered_engine() -> Outcome {
    let (store, tree) = open("dash:?capacity=64MiB").await;
    refused(tree.exists(&store.begin().await?, &["a"]).await, "order");
    Ok(())
}

#[tokio::test]
async fn the_commit_completes_a_stamp() -> Outcome {
    let (store, _) = open("memory:").await;
    let txn = store.begin().await?;
    let log = Subspace::new("log")?;
    let (key, place) = log.pack_stamped_key(Stamp::incomplete(3))?;
    txn.set_versionstamped(key, "event", place).await?;
    let key = log.pack(Stamp { commit: txn.commit().await?.unwrap(), user_version: 3 })?;
    assert_eq!(store.begin().await?.get(key).await?.unwrap(), "event");
    Ok(())
}

#[tokio::test]
async fn a_typed_map_reads_what_it_stored() -> Outcome {
    let (store, _) = open("memory:").await;
    let txn = store.begin().await?;
    let map = TypedMap::<(u8, i32), f64>::new(Subspace::new("m")?);
    for key in [(1, -5), (1, 7), (2, 0)] {
        map.set(&txn, &key, &0.5).await?;
    }
    map.clear(&txn, &(1, 7)).await?;
    refused(map.set(&txn, &(2, 0), &f64::NAN).await, "JSON");
    assert_eq!(map.get(&txn, &(2, 0)).await?, Some(0.5));
    let mut entries = map.entries(&txn, 1, RangeOptions::default())?;
    assert_eq!(entries.next().await.transpose()?, Some(((1, -5), 0.5)));
    assert!(entries.next().await.is_none());
    Ok(())
}
