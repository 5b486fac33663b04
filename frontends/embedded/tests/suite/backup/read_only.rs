//! Stores and checkpoints that are opened read-only.

use std::time::Duration;

use ferrokit::EngineErrorKind::{InvalidArgument, Locked, NotFound, Unsupported};
use ferrokit::{Builder, Ferrokit, Host, Result, UnixMillis};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::sample::{DURABLE, Scratch, assert_fails, builder, check, fill, open};

fn read(host: &Host, url: &str, directory: &str) -> Result<Ferrokit> {
    builder(host, url, directory).read_only().open_blocking()
}

async fn check_writes_are_refused(kv: &Ferrokit) {
    let refused = |outcome: Result<()>| assert_fails(outcome, Unsupported, "read-only");
    refused(kv.set("plain", "w").await);
    refused(kv.incr("count").await.map(drop));
    refused(kv.del("plain").await.map(drop));
    refused(kv.set_range("long", 7, "w").await.map(drop));
    refused(kv.list("list").pop_front().await.map(drop));
    refused(kv.hash("hash").set("field", "w").await.map(drop));
    refused(kv.swap_databases(0, 15).await);
    refused(kv.transact(|txn| async move { txn.set("plain", "w").await }).await);
    refused(kv.checkpoint("again").await.map(drop));
}

#[tokio::test]
async fn two_readers_open_real_files() -> Result<()> {
    let scratch = Scratch::new("read-only");
    for engine in ["lsm", "hybridlog"] {
        let url = format!("{engine}:{}", scratch.path(engine));
        let kv = ferrokit::open(&url).await?;
        kv.set("k", "v").await?;
        kv.close().await?;
        let read_only = format!("{url}?read_only=true");
        let readers = [ferrokit::open(&read_only).await?, ferrokit::open(&read_only).await?];
        assert_fails(ferrokit::open(&url).await, Locked, "open read-only");
        for reader in readers {
            assert!(reader.exists("k").await? && reader.set("k", "w").await.is_err());
        }
        ferrokit::open(&url).await?.close().await?;
    }
    Ok(())
}

#[test]
fn readers_write_nothing_to_a_closed_store_a_crashed_one_or_a_checkpoint() {
    for url in DURABLE {
        for is_closed in [true, false] {
            let machine = SimMachine::new(3);
            let host = machine.host();
            let kv = open(&host, url, "data").unwrap();
            host.wait(fill(&kv)).unwrap();
            assert_fails(read(&host, url, "data"), Locked, "");
            let mut directories = vec!["data"];
            if is_closed {
                directories.extend(host.wait(kv.checkpoint("backup")).ok().map(|_| "backup"));
                host.wait(kv.close()).unwrap();
            }
            let machine = machine.crash(CrashMode::Random(3));
            let host = machine.host();
            for directory in directories {
                let writes = machine.io_count();
                let readers = [(); 2].map(|()| read(&host, url, directory).unwrap());
                for reader in &readers {
                    host.wait(check_writes_are_refused(reader));
                    host.wait(check(reader)).unwrap();
                }
                host.settle();
                assert_eq!(machine.io_count(), writes, "{url}");
                for reader in &readers {
                    assert_fails(open(&host, url, directory), Locked, "");
                    host.wait(reader.close()).unwrap();
                    assert!(host.wait(reader.get("plain")).unwrap_err().is_closed());
                }
                host.wait(check(&open(&host, url, directory).unwrap())).unwrap();
            }
        }
    }
}

/// A writer removes the expired keys that it meets. That would take more memory than there is.
#[test]
fn keys_expire_without_a_write_and_do_not_return() {
    for url in DURABLE {
        let machine = SimMachine::new(4);
        let host = machine.host();
        let kv = open(&host, url, "data").unwrap();
        let began = kv.now();
        host.wait(async {
            kv.set("lasting", "v").await?;
            for number in 0..400 {
                kv.set_ex(format!("{number:01000}"), "v", Duration::from_secs(3600)).await?;
            }
            kv.close().await
        })
        .unwrap();
        let kv = read(&host, url, "data").unwrap();
        let key = format!("{:01000}", 7);
        let found =
            || (host.wait(kv.keys().to_vec()).unwrap().len(), host.wait(kv.exists(&key)).unwrap());
        assert_eq!(found(), (401, true), "{url}");
        machine.clock().set_wall(UnixMillis(began.0 + 7_200_000));
        assert_eq!(found(), (1, false), "{url}");
        machine.clock().set_wall(began);
        assert_eq!(found(), (1, false), "{url}");
    }
}

#[test]
fn an_object_tier_is_read_and_left_alone() {
    let url = format!("{}&object=objects&disk=64KiB", DURABLE[1]);
    let machine = SimMachine::new(6);
    let host = machine.host();
    let kv = open(&host, &url, "data").unwrap();
    host.wait(fill(&kv)).unwrap();
    host.wait(kv.close()).unwrap();
    let kv = open(&host, &url, "data").unwrap();
    host.wait(kv.del("absent")).unwrap();
    host.settle();
    host.wait(kv.close()).unwrap();
    assert!(!host.fs.list("objects").unwrap().is_empty());
    let writes = machine.io_count();
    host.wait(check(&read(&host, &url, "data").unwrap())).unwrap();
    host.settle();
    assert_eq!(machine.io_count(), writes);
    let converted = builder(&host, DURABLE[0], "new").restore(url.replace("DIR", "data"));
    host.wait(check(&converted.open_blocking().unwrap())).unwrap();
}

#[test]
fn what_cannot_be_read_is_refused_and_not_created() {
    let machine = SimMachine::new(5);
    let host = machine.host();
    host.fs.create_dir_all("empty").unwrap();
    host.wait(open(&host, "lsm:DIR", "data").unwrap().close()).unwrap();
    let writes = machine.io_count();
    assert_fails(read(&host, "lsm:DIR", "absent"), NotFound, "absent");
    assert_fails(read(&host, "lsm:DIR", "empty"), NotFound, "no store");
    assert_fails(read(&host, "hybridlog:DIR", "data"), InvalidArgument, "store of lsm");
    assert_fails(read(&host, "memory:", ""), InvalidArgument, "needs the directory");
    assert_fails(read(&host, "lsm:DIR?read_only=false", "data"), InvalidArgument, "read_only");
    assert_fails(open(&host, "lsm:DIR?read_only_memory=1", "data"), InvalidArgument, "needs");
    assert_eq!(machine.io_count(), writes);
    let kv = read(&host, "lsm:DIR?read_only=true&data_limit=1&eviction=allkeys-lru", "data");
    let over_engine = Builder::with_engine(kv.unwrap().engine().clone()).read_only();
    assert_fails(over_engine.open_blocking(), InvalidArgument, "read_only");
}
