//! Runs the example of the README, and checks that the README shows the same code.

use std::time::Duration;

use ferrokit::{Result, block_on};

use crate::{in_new_directory, page};

const THIS: &str = include_str!("readme.rs");

async fn shown() -> Result<()> {
    // It begins here:
    let kv = ferrokit::open("lsm:./data").await?; // another engine: another URL
    kv.set("greeting", "hello").await?; // durable when it completes
    kv.set_ex("session:7", "ada", Duration::from_secs(1800)).await?;
    kv.incr("visits").await?;

    let mut sessions = kv.scan_prefix("session:")?; // a Stream, in either direction
    while let Some(entry) = sessions.next().await {
        let (key, user) = entry?;
        println!("{key:?} is {user:?}'s");
    }

    kv.transact(|txn| async move {
        // serializable, and run again after a conflict
        let greeting = txn.get("greeting").await?.unwrap_or_default();
        txn.list("outbox").push_back(greeting).await
    })
    .await?;
    kv.checkpoint("./backup").await?; // while reads and writes go on
    kv.close().await?;
    // It ends here.
    Ok(())
}

/// The words between two marks, however they are laid out.
fn words<'t>(source: &'t str, begin: &str, end: &str) -> Vec<&'t str> {
    let (_, rest) = source.split_once(begin).unwrap();
    let (between, _) = rest.split_once(end).unwrap();
    between.split_whitespace().collect()
}

#[test]
fn the_readme_shows_what_is_run_here() {
    let Some(readme) = page("README.md") else { return };
    let begin = "    // It begins here:\n";
    let run = words(THIS, begin, "    // It ends here.\n");
    assert_eq!(words(&readme, "```rust,ignore\n", "```"), run);
}

#[test]
fn what_the_readme_shows_works() {
    in_new_directory(|_| {
        block_on(shown()).unwrap();
        let kv = block_on(ferrokit::open("lsm:./backup")).unwrap();
        assert_eq!(block_on(kv.get("greeting")).unwrap().unwrap(), "hello");
        assert!(block_on(kv.exists("session:7")).unwrap());
        assert_eq!(block_on(kv.list("outbox").pop_front()).unwrap().unwrap(), "hello");
        block_on(kv.close()).unwrap();
    });
}
