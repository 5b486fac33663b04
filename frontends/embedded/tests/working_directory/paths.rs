//! Tests that a store's path is taken literally, and resolved when the store is opened.

#![expect(clippy::disallowed_methods, reason = "a test of the real file system")]

use std::env::set_current_dir;
use std::path::Path;

use ferrokit::{Builder, block_on};

#[test]
fn a_change_of_directory_moves_no_store() {
    crate::in_new_directory(change_directories);
}

fn change_directories(base: &Path) {
    let enter = |name: &str| {
        std::fs::create_dir_all(base.join(name)).unwrap();
        set_current_dir(base.join(name)).unwrap();
    };
    block_on(async {
        enter("b");
        let b = ferrokit::open("lsm:./data").await.unwrap();
        b.set("where", "b").await.unwrap();
        b.close().await.unwrap();
        drop(b);
        enter("a");
        let a = ferrokit::open_at("lsm:?memtable=64KiB", "data").await.unwrap();
        enter("b");
        for number in 0..2000 {
            a.set(format!("k{number}"), [0; 100]).await.unwrap();
        }
        a.set("where", "a").await.unwrap();
        let info = a.checkpoint_to(Path::new("backup")).await.unwrap();
        assert!(info.files > 0 && base.join("b/backup").exists());
        a.close().await.unwrap();
        drop(a);
        for name in ["a", "b"] {
            enter(name);
            let kv = ferrokit::open("lsm:./data").await.unwrap();
            assert_eq!(kv.get("where").await.unwrap().unwrap(), name);
            kv.close().await.unwrap();
        }
        let two = ferrokit::open_at("lsm:./a", "b").await.unwrap_err();
        assert!(two.to_string().contains("the URL names"), "{two}");
        // Characters that are special in a URL are ordinary in a path.
        for name in ["100%", "50%20off", "why?", "a?memory=1MiB"] {
            let restored = Builder::new("lsm:").directory(base.join("odd").join(name));
            let kv = restored.restore_from(base.join("b/backup")).open().await.unwrap();
            assert_eq!(kv.get("where").await.unwrap().unwrap(), "a");
            kv.close().await.unwrap();
            assert!(base.join("odd").join(name).join("CURRENT").exists());
        }
    });
}
