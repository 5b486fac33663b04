//! Many calls in one stream: as the client sends them, and as a careless program might.

use std::time::Duration;

use ferrokit_client::{Bytes, Client, ErrorKind, Namespace, Txn};
use ferrokit_proto::PIPELINE_MESSAGE_BYTES_MAX;
use ferrokit_proto::v1::pipeline_client::PipelineClient;
use ferrokit_proto::v1::{Answers, Call, Calls, GetRequest, Reason, SetRequest, answer, call};
use futures_util::future::{join_all, try_join_all};
use futures_util::{FutureExt, StreamExt, stream};
use h2::{RecvStream, SendStream};
use prost::Message;
use tokio::net::TcpStream;
use tonic::{Status, Streaming};

use crate::process::PATIENCE;
use crate::relay::{Network, Relay};
use crate::support::{LSM, Served, connect, default, fill, kind, reason, until};

/// The client sends calls alone until the node has accepted the stream.
async fn open_pipeline(client: &Client) {
    for _ in 0..5 {
        try_join_all([client.get("warm"), client.get("warm")]).await.unwrap();
    }
}

fn get(id: u64, key: impl Into<Bytes>) -> Call {
    Call { id, request: Some(call::Request::Get(GetRequest { key: key.into(), ..default() })) }
}

fn set(id: u64, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Call {
    let request = SetRequest { key: key.into(), value: value.into(), ..default() };
    Call { id, request: Some(call::Request::Set(request)) }
}

/// Sends one message, and leaves the stream open.
async fn run(served: &Served, calls: Vec<Call>) -> Streaming<Answers> {
    let messages = stream::iter([Calls { calls }]).chain(stream::pending());
    PipelineClient::new(served.channel()).run(messages).await.unwrap().into_inner()
}

/// Sends any bytes as one message, and leaves the stream open.
async fn run_raw(served: &Served, message: &[u8]) -> (RecvStream, SendStream<Bytes>) {
    let socket = TcpStream::connect(served.address()).await.unwrap();
    let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post("http://node.test/ferrokit.v1.Pipeline/Run")
        .header("content-type", "application/grpc");
    let (response, mut calls) = sender.send_request(request.body(()).unwrap(), false).unwrap();
    let length = (message.len() as u32).to_be_bytes();
    calls.send_data([&[0], &length[..], message].concat().into(), false).unwrap();
    (response.await.unwrap().into_body(), calls)
}

#[tokio::test]
async fn concurrent_calls_share_one_stream_which_ends_with_the_client() {
    let served = Served::new("memory:");
    let client = served.client().await;
    open_pipeline(&client).await;
    let keys: Vec<_> = (0..3000).map(|key| key.to_string()).collect();
    // Together these exceed the limit of a message many times.
    try_join_all(keys.iter().map(|key| client.set(key, key.repeat(250)))).await.unwrap();
    let values = try_join_all(keys.iter().map(|key| client.get(key))).await.unwrap();
    for (key, value) in keys.iter().zip(values) {
        assert_eq!(value.unwrap(), key.repeat(250));
    }
    assert_eq!(served.calls("Set"), 3000);
    drop(client);
    until(&|| served.calls("Pipeline") == 1).await;
    until(&|| served.metric("node_connections") == 0).await;
}

#[tokio::test]
async fn a_connection_carries_more_calls_than_it_has_streams() {
    let served = Served::new("memory:");
    let relay = Relay::to(served.address()).await;
    let client = connect(relay.address, &|_| ()).await.unwrap();
    open_pipeline(&client).await;
    relay.set(Network::LosesAnswers);
    // Without answers no stream is freed, so lone calls would stop at the limit of HTTP/2.
    let sets = join_all((0..2000).map(|key| client.set(key.to_string(), "")));
    let all_arrived = || served.calls("Set") == 2000;
    tokio::select! {
        _ = sets => panic!("the answers are lost"),
        () = until(&all_arrived) => {}
    }
}

#[tokio::test]
async fn lone_calls_open_no_stream() {
    let served = Served::new("memory:");
    let client = served.client().await;
    for _ in 0..20 {
        client.get("a").await.unwrap();
    }
    drop(client);
    until(&|| served.metric("node_connections") == 0).await;
    assert_eq!(served.calls("Pipeline"), 0);
}

#[tokio::test]
async fn an_idle_stream_ends_and_later_calls_open_another() {
    let served = Served::new("memory:");
    let client = served.client().await;
    open_pipeline(&client).await;
    until(&|| served.calls("Pipeline") == 1).await;
    open_pipeline(&client).await;
    drop(client);
    until(&|| served.calls("Pipeline") == 2).await;
}

#[tokio::test]
async fn a_call_fails_by_itself() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let closed = client.namespace(Namespace::InternalTxn);
    open_pipeline(&client).await;
    let (first, refused, last) =
        tokio::join!(client.set("a", "1"), closed.get("a"), client.set("b", "2"));
    first.and(last).unwrap();
    assert_eq!(kind(refused), ErrorKind::Denied);
    assert_eq!(kind(client.describe_cluster().await), ErrorKind::Unsupported);

    let calls = vec![get(1, vec![0; 10_001]), Call { id: 2, request: None }, get(3, "a")];
    let mut answers = run(&served, calls).await;
    let mut received = Vec::new();
    while received.len() < 3 {
        received.extend(answers.message().await.unwrap().unwrap().answers);
    }
    received.sort_by_key(|answer| answer.id);
    let failure = |index: usize| match &received[index].response {
        Some(answer::Response::Failure(failure)) => Some(failure.reason()),
        _ => None,
    };
    assert_eq!(
        [0, 1, 2].map(failure),
        [Some(Reason::KeyTooLarge), Some(Reason::Unsupported), None]
    );
}

#[tokio::test]
async fn a_call_that_is_cancelled_before_it_is_sent_has_no_effect() {
    let served = Served::new("memory:");
    let client = served.client().await;
    open_pipeline(&client).await;
    let mut other = Box::pin(client.get("a"));
    assert!(other.as_mut().now_or_never().is_none());
    assert!(client.set("a", "1").now_or_never().is_none());
    other.await.unwrap();
    open_pipeline(&client).await;
    assert_eq!(served.calls("Set"), 0);
}

#[tokio::test]
async fn after_lost_answers_commits_are_applied_once_and_sets_are_unknown() {
    let served = Served::new(LSM);
    let relay = Relay::to(served.address()).await;
    let client = connect(relay.address, &|_| ()).await.unwrap();
    open_pipeline(&client).await;
    relay.set(Network::LosesAnswers);
    let add = |_| client.run_transaction(|txn| async move { txn.add("count", 1).await });
    let commits = try_join_all((0..10).map(add));
    let sets = join_all((0..10).map(|key| client.set([key], "")));
    let cut = async {
        until(&|| served.calls("Commit") == 10 && served.calls("Set") == 10).await;
        relay.cut(Some(served.address()));
    };
    let (commits, sets, ()) = tokio::join!(commits, sets, cut);
    commits.unwrap();
    for set in sets {
        assert_eq!(kind(set), ErrorKind::OutcomeUnknown);
    }
    assert_eq!(client.get("count").await.unwrap().unwrap()[..], 10_i64.to_le_bytes());
    assert_eq!(served.calls("Set"), 10, "a write without an id is not sent again");
}

#[tokio::test]
async fn a_drain_ends_open_streams_and_does_not_wait_for_them() {
    let served = Served::new(LSM);
    let client = served.client().await;
    open_pipeline(&client).await;
    let mut answers = run(&served, vec![set(1, "a", "1")]).await;
    answers.message().await.unwrap().unwrap();
    let drain = tokio::task::spawn_blocking(move || served.node.drain(2 * PATIENCE));
    assert_eq!(reason(answers.message().await), Reason::Draining);
    drop(answers);
    tokio::time::timeout(PATIENCE, drain).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn an_oversized_or_malformed_message_ends_the_stream_without_an_effect() {
    let served = Served::new("memory:");
    let write = Calls { calls: vec![set(1, "a", vec![0; 1000])] }.encode_to_vec();
    let oversized = write.repeat(PIPELINE_MESSAGE_BYTES_MAX / 1000);
    let malformed = [&write[..], &[255]].concat();
    for (message, expected) in
        [(oversized, Reason::TransactionTooLarge), (malformed, Reason::Invalid)]
    {
        let (mut answers, _calls) = run_raw(&served, &message).await;
        let trailers = answers.trailers().await.unwrap().unwrap();
        assert_eq!(Reason::of(&Status::from_header_map(&trailers).unwrap()), expected);
    }
    assert_eq!(served.client().await.get("a").await.unwrap(), None);
}

#[tokio::test]
async fn a_reader_that_never_reads_is_cut_off_and_disturbs_nobody() {
    let served = Served::with("memory:", |config| {
        config.buffer_bytes = 64 << 20;
        config.stall_timeout = Duration::from_secs(1);
    });
    let client = served.client().await;
    fill(&client, 1, 1).await;
    let gets = Calls { calls: (0..5000).map(|id| get(id, "\0")).collect() };
    let _unread = run_raw(&served, &gets.encode_to_vec()).await;
    until(&|| served.calls("Get") > 0).await;
    assert!(served.metric("node_buffer_bytes") <= 64 << 20);
    assert_eq!(client.get([0]).await.unwrap().unwrap().len(), 100_000);
    until(&|| served.calls("Pipeline") == 1).await;
    assert!(served.calls("Get") < 5000, "calls wait while their answers are not taken");
    until(&|| served.metric("node_buffer_bytes") == 0).await;
}
