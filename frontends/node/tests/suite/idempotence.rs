//! Commits that arrive more than once, and answers that never do.

use std::time::Duration;

use ferrokit_client::{ErrorKind, Txn};
use ferrokit_proto::v1::{BeginRequest, CommitRequest, Operation, Reason};
use futures_util::future::join_all;

use crate::relay::{Network, Relay};
use crate::support::{LSM, Served, commit, connect, kind, reason, until, write};

/// Appends to a key. If it `reads`, it conflicts with its own first copy.
pub(crate) async fn append(served: &Served, reads: bool) -> CommitRequest {
    let begun = served.stub().begin(BeginRequest::default()).await.unwrap().into_inner();
    let mut request = commit(vec![write(Operation::Append, "log", "x")]);
    request.transaction_id = begun.transaction_id;
    if reads {
        request.read_timestamp = begun.read_timestamp;
        request.read_keys = vec!["log".into()];
    }
    request
}

pub(crate) async fn send(served: &Served, request: &CommitRequest) -> tonic::Result<Vec<u8>> {
    Ok(served.stub().commit(request.clone()).await?.into_inner().versionstamp.into())
}

#[tokio::test]
async fn copies_get_the_first_result_also_after_a_restart() {
    for reads in [false, true] {
        let served = Served::new(LSM);
        let mut request = append(&served, reads).await;
        // A long commit, so that the copies overlap.
        request.writes.extend((0..1000).map(|key| write(Operation::Set, key.to_string(), "")));
        let stamps = join_all([(); 8].map(|()| send(&served, &request))).await;
        let stamp = stamps[0].clone().unwrap();
        assert_eq!(stamp.len(), 10);
        stamps.into_iter().for_each(|other| assert_eq!(other.unwrap(), stamp));
        served.outlive_transactions().await;
        assert_eq!(send(&served, &request).await.unwrap(), stamp);

        let served = served.after_power_loss();
        served.machine.clock().advance(Duration::from_secs(280));
        assert_eq!(send(&served, &request).await.unwrap(), stamp);
        assert_eq!(served.client().await.get("log").await.unwrap().unwrap(), "x");
    }
}

#[tokio::test]
async fn an_id_that_is_reused_with_other_writes_is_refused() {
    let served = Served::new(LSM);
    let request = append(&served, false).await;
    send(&served, &request).await.unwrap();
    let served = served.after_power_loss();
    for other in [write(Operation::Append, "log", "y"), write(Operation::Set, "log", "x")] {
        let reused = CommitRequest { writes: vec![other], ..request.clone() };
        assert_eq!(reason(send(&served, &reused).await), Reason::Invalid);
    }
    assert_eq!(served.client().await.get("log").await.unwrap().unwrap(), "x");
}

#[tokio::test]
async fn a_commit_that_was_too_old_stays_so_on_an_idle_store_and_after_a_restart() {
    let served = Served::new(LSM);
    let first = append(&served, true).await;
    served.outlive_transactions().await;
    assert_eq!(reason(send(&served, &first).await), Reason::TooOld);
    let second = append(&served, true).await;
    assert_eq!(reason(send(&served, &first).await), Reason::TooOld);

    let served = served.after_power_loss();
    let third = append(&served, true).await;
    assert_eq!(reason(send(&served, &second).await), Reason::TooOld);
    send(&served, &third).await.unwrap();
}

#[tokio::test]
async fn after_a_lost_answer_and_a_restart_the_closure_does_not_run_again() {
    let served = Served::new(LSM);
    let relay = &Relay::to(served.address()).await;
    let client = connect(relay.address, &|_| ()).await.unwrap();
    let mut runs = 0;
    let transaction = client.run_transaction(|txn| {
        runs += 1;
        assert_eq!(runs, 1);
        async move {
            txn.get("count").await?;
            relay.set(Network::LosesAnswers);
            txn.add("count", 1).await
        }
    });
    let (outcome, _served) = tokio::join!(transaction, async {
        until(&|| served.calls("Commit") == 1).await;
        let served = served.after_power_loss();
        relay.cut(Some(served.address()));
        served
    });
    outcome.unwrap();
    assert_eq!(client.get("count").await.unwrap().unwrap()[..], 1_i64.to_le_bytes());
}

#[tokio::test]
async fn what_cannot_be_found_out_is_called_unknown() {
    let served = Served::new("logmap:/data");
    let relay = Relay::to(served.address()).await;
    let client = connect(relay.address, &|_| ()).await.unwrap();
    let lose_answer = async {
        relay.set(Network::LosesAnswers);
        until(&|| served.calls("Set") == 1).await;
        relay.cut(Some(served.address()));
    };
    assert_eq!(kind(tokio::join!(lose_answer, client.set("a", "1")).1), ErrorKind::OutcomeUnknown);
    client.status().await.unwrap();
    assert_eq!(served.calls("Set"), 1, "a write without an id is not sent again");
    let add = || client.run_transaction(|txn| async move { txn.add("count", 1).await });
    let lose_answer_and_record = async {
        relay.set(Network::LosesAnswers);
        until(&|| served.calls("Commit") == 1).await;
        let with_record = served.metric("engine_data_bytes");
        served.machine.clock().advance(Duration::from_secs(600));
        // The note of the forgotten ids takes the place of the record, which has 34 bytes.
        let with_note = with_record + "ferrokit-node/forgotten-ids".len() as u64 + 16 - 34;
        until(&|| served.metric("engine_data_bytes") == with_note).await;
        relay.cut(Some(served.address()));
    };
    assert_eq!(kind(tokio::join!(lose_answer_and_record, add()).1), ErrorKind::OutcomeUnknown);

    // A client with a wrong idea of the node's time learns the right one.
    served.machine.clock().advance(Duration::from_secs(3600));
    add().await.unwrap();
    assert_eq!(client.get("count").await.unwrap().unwrap()[..], 2_i64.to_le_bytes());
}

#[tokio::test]
async fn a_commit_whose_answer_was_lost_is_not_sent_to_a_restored_store() {
    for reads in [false, true] {
        let served = Served::new("memory:");
        let restored = Served::new("memory:");
        // A backup has the writes of a commit, but not the record of its id.
        restored.client().await.set("count", 1_i64.to_le_bytes()).await.unwrap();
        let relay = &Relay::to(served.address()).await;
        let client = connect(relay.address, &|_| ()).await.unwrap();
        let mut runs = 0;
        let transaction = client.run_transaction(|txn| {
            runs += 1;
            async move {
                if reads {
                    txn.get("count").await?;
                }
                if runs == 1 {
                    relay.set(Network::LosesAnswers);
                }
                txn.add("count", 1).await
            }
        });
        let (outcome, ()) = tokio::join!(transaction, async {
            until(&|| served.calls("Commit") == 1).await;
            relay.cut(Some(restored.address()));
        });
        assert_eq!(client.get("count").await.unwrap().unwrap()[..], 1_i64.to_le_bytes());
        assert_eq!(kind(outcome), ErrorKind::OutcomeUnknown);
    }
}

#[tokio::test]
async fn old_records_are_removed_even_if_they_have_filled_the_store() {
    let served = Served::new("logmap:/data?data_limit=4KiB");
    let client = served.client().await;
    let add = || client.run_transaction(|txn| async move { txn.add("count", 1).await });
    while add().await.is_ok() {}
    let full = served.metric("engine_data_bytes");
    served.machine.clock().advance(Duration::from_secs(400));
    until(&|| served.metric("engine_data_bytes") < full / 2).await;
    add().await.unwrap();
}
