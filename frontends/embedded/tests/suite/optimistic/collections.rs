//! Collections in transactions: their pages, the reclaimer and waiters.

use ferrokit::End;

use super::{INVALID, SECOND, is_pending};
use crate::common::{Case, many_names, on_every_engine};
use crate::pages::{has_pages, let_time_pass};

on_every_engine!(
    all_types_commit_together_and_wake_waiters,
    a_changed_page_is_unseen_and_a_conflict,
    pages_are_freed_while_a_reader_keeps_them,
    an_expired_head_does_not_come_back_without_its_pages,
    a_flushed_head_does_not_come_back_without_its_pages,
    a_rollback_to_a_savepoint_keeps_the_pages,
);

async fn fill(case: &Case) -> ferrokit::Result<usize> {
    case.kv
        .transact(|txn| async move { txn.list("k").push_many(End::Back, many_names()).await })
        .await
}

fn all_types_commit_together_and_wake_waiters(case: &Case) {
    let kv = &case.kv;
    let done = case.kv.list("done");
    case.run(async {
        fill(case).await?;
        let txn = kv.begin().await?;
        let mut waiting = Box::pin(done.wait_pop_front(None));
        assert_eq!(txn.list("done").wait_pop_front(None).await?, None);
        txn.list("done").push_back(txn.list("k").pop_front().await?.unwrap()).await?;
        txn.hash("hash").set("a", "1").await?;
        txn.unordered_set("from").add_many(many_names()).await?;
        assert!(txn.unordered_set("from").move_to("to", &many_names()[7]).await?);
        txn.sorted_set("board").add("a", 1.0).await?;
        txn.stream("log").add([("a", "1")]).await?;
        assert!(is_pending(&mut waiting) && !kv.exists("hash").await?);
        txn.commit().await?;
        assert_eq!(waiting.await?.unwrap(), many_names()[0]);
        assert_eq!(kv.list("k").range(..).to_vec().await?, many_names()[1..]);
        assert_eq!(kv.unordered_set("from").members().await?.len(), 299);
        assert_eq!(kv.del_many(["hash", "to", "board", "log"]).await?, 4);
        Ok(())
    });
}

fn a_changed_page_is_unseen_and_a_conflict(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        fill(case).await?;
        let txn = kv.begin().await?;
        kv.list("k").set(150, [b'x'; 100]).await?;
        assert_eq!(txn.list("k").get(150).await?.unwrap(), many_names()[150]);
        txn.set("other", "").await?;
        assert!(txn.commit().await.unwrap_err().is_retryable());
        Ok(())
    });
}

fn pages_are_freed_while_a_reader_keeps_them(case: &Case) {
    let kv = &case.kv;
    for is_blind in [false, true] {
        case.wait(fill(case)).unwrap();
        let_time_pass(case);
        let reader = case.wait(kv.read_only()).unwrap();
        let txn = case.wait(kv.begin()).unwrap();
        case.run(async {
            if is_blind { txn.clear("k").await } else { txn.del("k").await.map(drop) }
        });
        let_time_pass(case);
        assert!(has_pages(case));
        case.wait(txn.commit()).unwrap();
        // Only the search finds the pages of a key that was not read.
        if is_blind {
            let_time_pass(case)
        } else {
            case.host.settle()
        }
        assert!(!has_pages(case), "blind: {is_blind}");
        assert_eq!(case.wait(reader.list("k").pop_front()).unwrap_err().kind(), INVALID);
        assert_eq!(case.wait(reader.list("k").range(..).to_vec()).unwrap(), many_names());
    }
}

fn an_expired_head_does_not_come_back_without_its_pages(case: &Case) {
    case.wait(fill(case)).unwrap();
    case.wait(case.kv.expire("k", SECOND)).unwrap();
    let txn = case.wait(case.kv.begin()).unwrap();
    assert!(case.wait(txn.persist("k")).unwrap());
    let_time_pass(case);
    assert!(!has_pages(case));
    assert!(case.wait(txn.commit()).unwrap_err().is_retryable());
}

fn a_flushed_head_does_not_come_back_without_its_pages(case: &Case) {
    let kv = &case.kv;
    case.wait(fill(case)).unwrap();
    let reader = case.wait(kv.read_only()).unwrap();
    let txn = case.wait(kv.begin()).unwrap();
    case.wait(txn.list("k").push_back("late")).unwrap();
    case.run(kv.delete_all_keys_in_all_databases());
    let_time_pass(case);
    assert!(!has_pages(case));
    assert!(case.wait(txn.commit()).unwrap_err().is_retryable());
    assert_eq!(case.wait(reader.list("k").range(..).to_vec()).unwrap(), many_names());
}

fn a_rollback_to_a_savepoint_keeps_the_pages(case: &Case) {
    case.wait(fill(case)).unwrap();
    case.run(case.kv.transact(|txn| async move {
        txn.list("k").pop_front().await?;
        let savepoint = txn.savepoint().await?;
        txn.del("k").await?;
        txn.unordered_set("k").add_many(many_names()).await?;
        txn.rollback_to(savepoint).await
    }));
    let_time_pass(case);
    assert_eq!(case.wait(case.kv.list("k").range(..).to_vec()).unwrap(), many_names()[1..]);
    case.wait(case.kv.del("k")).unwrap();
    let_time_pass(case);
    assert!(!has_pages(case));
}
