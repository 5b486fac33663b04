//! Feeds: every way of writing is captured once, and a reader can resume.

use std::time::Duration;

use ferrokit::feed::{Change, FeedOptions, FeedStart, Op, Position, WhenFull};
use ferrokit::{Feed, Ferrokit, Reason, Result, TableDefinition};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common::{Case, on_every_engine, url};

on_every_engine!(
    each_kind_of_write_is_captured,
    a_transaction_that_does_not_commit_leaves_nothing,
    a_reader_resumes_and_notices_dropped_changes,
    a_reader_gets_a_snapshot_that_exceeds_its_feed,
    a_table_is_captured_by_its_rows,
    a_full_feed_refuses_writes_until_it_is_released,
);

async fn create(kv: &Ferrokit, options: FeedOptions) -> Result<Feed> {
    let feed = kv.feed("feed");
    feed.create(options.prefix("k"), FeedStart::Now).await?;
    Ok(feed)
}

async fn all_changes(feed: &Feed, after: Position) -> Result<Vec<Change>> {
    let count = feed.end().await?.sequence - after.sequence;
    let mut changes = feed.changes(after);
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(changes.next().await.unwrap()?);
    }
    Ok(all)
}

/// Each change as its op, its command, its key and the fields after the fixed ones.
async fn lines(feed: &Feed) -> Result<Vec<String>> {
    let line = |change: &Change| {
        let rest = change.entry.fields.iter().skip(7);
        let rest =
            rest.map(|(name, value)| format!(" {}={}", name.escape_ascii(), value.escape_ascii()));
        let key = change.key.escape_ascii();
        format!("{:?} {} {key}{}", change.op, change.command, rest.collect::<String>())
    };
    Ok(all_changes(feed, Position::START).await?.iter().map(line).collect())
}

fn each_kind_of_write_is_captured(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let feed = create(kv, FeedOptions::default().with_old_values()).await?;
        kv.set("k1", "a").await?;
        kv.set("other", "a").await?;
        let mut locking = kv.transaction(["k1", "k2"]).await;
        locking.set("k1", "b").await?;
        locking.hash("k2").set("f", "1").await?;
        locking.commit().await?;
        let optimistic = kv.begin().await?;
        optimistic.hash("k2").set("f", "2").await?;
        let savepoint = optimistic.savepoint().await?;
        optimistic.hash("k2").set("undone", "1").await?;
        optimistic.rollback_to(savepoint).await?;
        optimistic.set("k1", "c").await?;
        optimistic.commit().await?;
        kv.transact(|txn| async move { txn.incr_at_commit("k3", 5).await }).await?;
        kv.delete_all_keys().await?;
        let expected = [
            "Create set k1 after=a",
            "Update set k1 after=b before=a",
            "Create hset k2 after.f=1",
            "Update hset k2 after.f=2 before.f=1",
            "Update set k1 after=c before=b",
            "Create set k3 after=5",
            "Truncate flushdb ",
        ];
        assert_eq!(lines(&feed).await?, expected);
        let changes = all_changes(&feed, Position::START).await?;
        assert_eq!(changes.chunk_by(|a, b| a.transaction == b.transaction).count(), 5);
        Ok(())
    });
}

fn a_transaction_that_does_not_commit_leaves_nothing(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let feed = create(kv, FeedOptions::default()).await?;
        let loser = kv.begin().await?;
        loser.get("other").await?;
        loser.set("k1", vec![0; 200_000]).await?;
        kv.set("other", "changed").await?;
        assert!(loser.commit().await.unwrap_err().is_retryable());
        kv.transaction(["k1"]).await.set("k1", "dropped").await?;
        let replacing = kv.begin().await?;
        replacing.set("feed", "string").await?;
        assert_eq!(replacing.commit().await.unwrap_err().reason(), Some(Reason::KeyIsFeed));
        kv.set("k1", "kept").await?;
        assert_eq!(lines(&feed).await?, ["Create set k1 after=kept"]);
        Ok(())
    });
}

fn a_table_is_captured_by_its_rows(case: &Case) {
    const NAMES: TableDefinition<'_, String, String> = TableDefinition::new("k");
    let kv = &case.kv;
    case.run(async {
        let names = kv.table(NAMES);
        names.insert("a", "1").await?;
        let feed = kv.feed("feed");
        feed.create(FeedOptions::default().with_old_values(), FeedStart::Snapshot).await?;
        names.insert("b", "2").await?;
        kv.transact(|txn| async move { txn.table(NAMES).insert("a", "3").await }).await?;
        names.remove_range(..).await?;
        let counts = |it: &Change| {
            let [new, old] = [it.new_elements().count(), it.old_elements().count()];
            format!("{} {new} {old} {}", it.command, it.removed_elements().count())
        };
        let expected = [
            "table.create 0 0 0",
            "table.insert 1 0 0",
            "snapshot-end 0 0 0",
            "table.insert 1 0 0",
            "table.insert 1 1 0",
            "table.remove 0 2 2",
        ];
        assert_eq!(
            Vec::from_iter(all_changes(&feed, Position::START).await?.iter().map(counts)),
            expected
        );
        Ok(())
    });
}

fn a_reader_resumes_and_notices_dropped_changes(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let feed = create(kv, FeedOptions::default().keep(3, WhenFull::Drop)).await?;
        kv.incr("k").await?;
        let first = feed.end().await?;
        assert_eq!(Position::from_bytes(&first.to_bytes()), Some(first));
        for _ in 0..3 {
            kv.incr("k").await?;
        }
        let changes = all_changes(&feed, first).await?;
        assert!(changes.iter().map(|it| &it.new_value().unwrap()[..]).eq([b"2", b"3", b"4"]));
        let missed = feed.changes(Position::START).next().await.unwrap();
        assert_eq!(missed.unwrap_err().reason(), Some(Reason::ChangesDropped));
        feed.remove().await?;
        let gone = feed.changes(first).next().await.unwrap();
        assert_eq!(gone.unwrap_err().reason(), Some(Reason::NoSuchFeed));
        Ok(())
    });
}

fn a_reader_gets_a_snapshot_that_exceeds_its_feed(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        for number in 0..200 {
            kv.set(format!("k{number}"), "v").await?;
        }
        let feed = kv.feed("feed");
        feed.create(FeedOptions::default().keep(100, WhenFull::Drop), FeedStart::Snapshot).await?;
        let mut changes = feed.changes(Position::START);
        let mut keys = std::collections::BTreeSet::new();
        while let Some(change) = changes.next().await.transpose()?.filter(|it| it.op == Op::Read) {
            keys.insert(change.key);
        }
        assert_eq!(keys.len(), 200);
        Ok(())
    });
}

fn a_full_feed_refuses_writes_until_it_is_released(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let feed = create(kv, FeedOptions::default().keep(2, WhenFull::Refuse)).await?;
        kv.incr("k").await?;
        kv.incr("k").await?;
        assert_eq!(kv.incr("k").await.unwrap_err().reason(), Some(Reason::FeedFull));
        let refused = kv.transact(|txn| async move { txn.set("k", "9").await }).await;
        assert_eq!(refused.unwrap_err().reason(), Some(Reason::FeedFull));
        feed.release(feed.end().await?).await?;
        assert_eq!(kv.incr("k").await?, 3);
        Ok(())
    });
}

#[test]
fn a_change_that_was_not_appended_before_a_crash_comes_after_it() {
    let case = Case::open(url("lsm"), SimMachine::new(3));
    case.run(async {
        create(&case.kv, FeedOptions::default()).await?;
        case.kv.set("k", "before").await
    });
    let case = Case::open(url("lsm"), case.machine.crash(CrashMode::DropUnsynced));
    case.run(async {
        case.kv.set("k", "after").await?;
        let expected = ["Create set k after=before", "Update set k after=after"];
        assert_eq!(lines(&case.kv.feed("feed")).await?, expected);
        Ok(())
    });
}

#[test]
fn the_thread_tells_of_an_expiry_and_the_close_ends_the_iterator() {
    let kv = ferrokit::blocking::open("memory:").unwrap();
    let feed = kv.feed("feed");
    feed.create(FeedOptions::default(), FeedStart::Now).unwrap();
    kv.set_ex("k", "v", Duration::from_millis(20)).unwrap();
    let mut changes = feed.changes(Position::START).map(Result::unwrap);
    let expiry = changes.nth(1).unwrap();
    assert_eq!((expiry.op, &expiry.entry.get("cause").unwrap()[..]), (Op::Delete, &b"expired"[..]));
    kv.close().unwrap();
    assert!(changes.next().is_none());
}
