//! A store with data of every kind, and directories on the real machine.

use std::path::PathBuf;
use std::time::Duration;

use ferrokit::engine::{KeyspaceId, KvEngineExt};
use ferrokit::{Builder, EngineErrorKind, ErrorKind, Ferrokit, Host, Result, TableDefinition, Ttl};

use crate::common::{many_names, text};

/// Small, so that the data reach tables and cold pages.
pub(super) const DURABLE: [&str; 8] = [
    "lsm:DIR?memtable=64KiB&log_segment=256KiB&exact_len=true",
    "hybridlog:DIR?memory=256KiB&page=16KiB&segment=64KiB&log_segment=256KiB",
    "logmap:DIR",
    "mvcc+lsm:DIR?memtable=64KiB&log_segment=256KiB",
    "mvcc+hybridlog:DIR?memory=256KiB&page=16KiB&segment=64KiB&log_segment=256KiB",
    "mvcc+logmap:DIR",
    "dash:DIR?log=64KiB",
    "mvcc+dash:DIR?log=64KiB",
];

const LAST_KEYSPACE: KeyspaceId = KeyspaceId(700);
const TABLE: TableDefinition<'_, String, u8> = TableDefinition::new("table");
const LONG_BYTES: usize = 100_000;

pub(super) fn open(host: &Host, url: &str, directory: &str) -> Result<Ferrokit> {
    builder(host, url, directory).open_blocking()
}

pub(super) fn builder(host: &Host, url: &str, directory: &str) -> Builder {
    Builder::new(url.replace("DIR", directory)).host(host.clone())
}

#[track_caller]
pub(super) fn assert_fails<T>(outcome: Result<T>, kind: EngineErrorKind, part: &str) {
    let error = outcome.map(drop).unwrap_err();
    assert!(error.kind() == ErrorKind::Engine(kind) && error.to_string().contains(part), "{error}");
}

pub(super) async fn fill(kv: &Ferrokit) -> Result<()> {
    kv.mset([("plain", "old"), ("deleted", "v"), ("", "")]).await?;
    kv.set("long", vec![5; LONG_BYTES]).await?;
    for name in many_names() {
        kv.list("list").push_back(&name).await?;
    }
    kv.hash("hash").set_many(many_names().iter().map(|name| (name, "v"))).await?;
    kv.unordered_set("set").add_many(many_names()).await?;
    kv.table(TABLE).insert_many(many_names().into_iter().take(50).zip(0..)).await?;
    kv.sorted_set("board").add("ada", 1.5).await?;
    kv.stream("events").add([("field", "v")]).await?;
    kv.set_ex("expiring", "v", Duration::from_secs(3600)).await?;
    kv.db(15)?.set("plain", "of another").await?;
    kv.engine().set(LAST_KEYSPACE, b"raw", b"v").await?;
    kv.del("deleted").await?;
    kv.transact(|txn| async move { txn.set("plain", "new").await }).await
}

pub(super) async fn check(kv: &Ferrokit) -> Result<()> {
    assert_eq!(kv.keys().to_vec().await?.len(), 10);
    assert_eq!(kv.open_table(TABLE).await?.keys().to_vec().await?, many_names()[..50]);
    assert_eq!(text(kv.get("plain").await?).unwrap(), "new");
    assert_eq!(text(kv.get("").await?).unwrap(), "");
    assert!(kv.get("long").await?.unwrap() == vec![5; LONG_BYTES]);
    assert_eq!(kv.get_range("long", 10, 11).await?, [5, 5][..]);
    assert_eq!(kv.list("list").range(..).to_vec().await?, many_names());
    assert_eq!(kv.hash("hash").get_all().await?.len(), 300);
    assert_eq!(kv.unordered_set("set").members().await?.len(), 300);
    assert_eq!(kv.sorted_set("board").score("ada").await?, Some(1.5));
    assert_eq!(kv.stream("events").range(..).to_vec().await?.len(), 1);
    assert!(!matches!(kv.ttl("expiring").await?, Ttl::Absent | Ttl::Forever));
    assert_eq!(text(kv.db(15)?.get("plain").await?).unwrap(), "of another");
    assert!(kv.engine().contains(LAST_KEYSPACE, b"raw").await?);
    assert!(kv.snapshot().await?.exists("plain").await?);
    assert!(kv.dbsize().await?.entries > 0);
    Ok(())
}

/// A directory that is removed at the end.
pub(super) struct Scratch(PathBuf);

impl Scratch {
    pub(super) fn new(name: &str) -> Self {
        Self(std::env::temp_dir().join(format!("ferrokit-{name}-{}", std::process::id())))
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}
