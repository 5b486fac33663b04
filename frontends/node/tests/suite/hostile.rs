//! Clients that stall, flood or send nonsense. Others go on, and memory stays bounded.

use std::time::Duration;

use ferrokit_client::{Bytes, Client, Transact, Txn};
use ferrokit_proto::v1::{GetRangeRequest, GetRequest, Reason, WatchRequest};
use futures_util::future::{select_all, try_join_all};
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Status};

use crate::process::PATIENCE;
use crate::support::{Served, connect, default, fill, reason, until};

/// HTTP/2 without the manners of gRPC.
struct Raw(SendRequest<Bytes>);

impl Raw {
    async fn to(served: &Served) -> Self {
        let stream = TcpStream::connect(served.address()).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (sender, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    /// Leaves the request open.
    fn begin(
        &self,
        method: &str,
        timeout: &str,
        bytes: Bytes,
    ) -> (ResponseFuture, SendStream<Bytes>) {
        let request = http::Request::post(format!("http://node.test/ferrokit.v1.Node/{method}"))
            .header("content-type", "application/grpc")
            .header("grpc-timeout", timeout);
        let (answer, mut body) =
            self.0.clone().send_request(request.body(()).unwrap(), false).unwrap();
        body.send_data(bytes, false).unwrap();
        (answer, body)
    }

    fn call(&self, method: &str, timeout: &str, bytes: Bytes) -> ResponseFuture {
        let (answer, mut body) = self.begin(method, timeout, bytes);
        body.send_data(Bytes::new(), true).unwrap();
        answer
    }
}

const LONG: &str = "99999999H";

fn announced(length: u32, message: &[u8]) -> Bytes {
    [&[0], &length.to_be_bytes()[..], message].concat().into()
}

fn framed(message: &[u8]) -> Bytes {
    announced(message.len() as u32, message)
}

async fn status(answer: ResponseFuture) -> Status {
    let (head, mut body) = answer.await.unwrap().into_parts();
    while let Some(Ok(_)) = body.data().await {}
    Status::from_header_map(&body.trailers().await.ok().flatten().unwrap_or(head.headers)).unwrap()
}

/// Overwrites and reads the largest value.
async fn assert_undisturbed(client: &Client) {
    let value = client.run_transaction(|txn| async move {
        txn.get([0]).await?;
        txn.set([0], vec![9; 100_000]).await
    });
    assert_eq!(value.await.and(client.get([0]).await).unwrap().unwrap()[0], 9);
}

#[tokio::test]
async fn nonsense_gets_an_error_and_the_connection_lives() {
    let served = Served::new("memory:");
    let raw = Raw::to(&served).await;
    for (method, timeout, bytes, expected) in [
        ("Get", LONG, Bytes::new(), Reason::Invalid),
        ("Get", LONG, announced(9, &[1]), Reason::Invalid),
        ("Get", LONG, vec![0; 10].into(), Reason::Invalid),
        ("Get", "soon", framed(&[]), Reason::Invalid),
        ("Nothing", LONG, framed(&[]), Reason::Unsupported),
        ("Commit", LONG, announced(u32::MAX, &[]), Reason::TransactionTooLarge),
        // Nested groups.
        ("Commit", LONG, framed(&[0x7b; 10_000]), Reason::Invalid),
        // Empty writes. A decoder would get as far as the wrong byte at the end.
        (
            "Commit",
            LONG,
            framed(&[[0x3a, 0].repeat(200_000), vec![255]].concat()),
            Reason::TransactionTooLarge,
        ),
    ] {
        let status = status(raw.call(method, timeout, bytes)).await;
        assert_eq!(Reason::of(&status), expected, "{status}");
    }
    // The first is decoded by the transport, the second by tonic.
    for method in ["Get", "GetRange"] {
        assert_eq!(status(raw.call(method, LONG, framed(&[255]))).await.code(), Code::Internal);
    }
    assert_eq!(status(raw.call("Get", LONG, framed(&[]))).await.code(), Code::Ok);
}

#[tokio::test]
async fn other_content_and_compression_are_refused_as_grpc_specifies() {
    let served = Served::new("memory:");
    let mut raw = Raw::to(&served).await;
    for (method, content_type, encoding, flag, http_code, grpc_code, accepted) in [
        ("POST", "application/json", "identity", 0, 415, Code::InvalidArgument, None),
        ("GET", "application/grpc", "identity", 0, 405, Code::InvalidArgument, None),
        ("POST", "application/grpc", "gzip", 1, 200, Code::Unimplemented, Some("identity")),
        ("POST", "application/grpc", "identity", 1, 200, Code::Internal, None),
        ("POST", "application/grpc", "gzip", 2, 200, Code::Internal, None),
        ("POST", "application/grpc+proto", "gzip", 0, 200, Code::Ok, None),
    ] {
        let request = http::Request::builder()
            .method(method)
            .uri("http://node.test/ferrokit.v1.Node/Get")
            .header("content-type", content_type)
            .header("grpc-encoding", encoding);
        let (answer, mut body) = raw.0.send_request(request.body(()).unwrap(), false).unwrap();
        body.send_data(vec![flag, 0, 0, 0, 0].into(), true).unwrap();
        let head = answer.await.unwrap().into_parts().0;
        let code = Status::from_header_map(&head.headers).map_or(Code::Ok, |it| it.code());
        let named = head.headers.get("grpc-accept-encoding").map(|it| it.to_str().unwrap());
        assert_eq!((head.status.as_u16(), code, named), (http_code, grpc_code, accepted));
    }
}

#[tokio::test]
async fn watches_leave_room_for_the_other_calls_of_their_connection() {
    let served = Served::new("memory:");
    let mut stub = served.stub();
    let calls = async {
        let mut watches = Vec::new();
        for _ in 0..ferrokit_proto::CALLS_PER_CONNECTION {
            watches.push(stub.watch(WatchRequest::default()).await.unwrap());
        }
        assert_eq!(reason(stub.watch(WatchRequest::default()).await), Reason::Busy);
        stub.get(GetRequest::default()).await.unwrap();
        watches.pop();
        until(&|| served.calls("Watch") == 1).await;
        stub.watch(WatchRequest::default()).await.unwrap();
    };
    tokio::time::timeout(PATIENCE, calls).await.unwrap();
}

#[tokio::test]
async fn an_unread_watch_skips_to_the_newest_value_and_delays_no_drain() {
    let served =
        Served::with("memory:", |config| config.stall_timeout = Duration::from_millis(500));
    let client = served.client().await;
    let request = framed(&WatchRequest { key: "\0".into(), ..default() }.encode_to_vec());
    let mut slow =
        Raw::to(&served).await.call("Watch", LONG, request.clone()).await.unwrap().into_body();
    let _unread = Raw::to(&served).await.call("Watch", LONG, request).await.unwrap();
    for byte in 100..=120 {
        fill(&client, 1, byte).await;
    }
    // The fault is a reader that stalls for longer than the timeout.
    tokio::time::sleep(Duration::from_millis(700)).await;
    let mut received = Vec::new();
    while !received.ends_with(&[120; 8]) {
        let chunk = slow.data().await.unwrap().unwrap();
        slow.flow_control().release_capacity(chunk.len()).unwrap();
        received.extend(chunk);
    }
    assert!(received.len() < 300_000);
    drop(slow);
    let drain = tokio::task::spawn_blocking(move || served.node.drain(2 * PATIENCE));
    tokio::time::timeout(PATIENCE, drain).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn deadlines_end_calls() {
    let served = Served::new("memory:");
    let raw = Raw::to(&served).await;
    for (method, timeout) in [("Watch", "20m"), ("Set", "0n")] {
        assert_eq!(
            status(raw.call(method, timeout, framed(&[]))).await.code(),
            Code::DeadlineExceeded
        );
    }
    assert_eq!(served.client().await.get("").await.unwrap(), None);
    assert_eq!(served.metric("engine_mvcc_watches"), 0);
}

#[tokio::test]
async fn half_requests_cost_what_was_sent_up_to_the_budget() {
    let served = Served::with("memory:", |config| config.buffer_bytes = 64 << 20);
    let raw = Raw::to(&served).await;
    let client = served.client().await;
    let empty: Vec<_> =
        (0..200).map(|_| raw.begin("Commit", LONG, announced(10_000_000, &[]))).collect();
    assert_eq!(status(raw.call("Get", LONG, framed(&[]))).await.code(), Code::Ok);
    assert!((1..2 << 20).contains(&served.metric("node_buffer_bytes")));

    let half = announced(10_000_000, &vec![0; 5_000_000]);
    let (answers, bodies): (Vec<_>, Vec<_>) =
        (0..8).map(|_| raw.begin("Commit", LONG, half.clone())).unzip();
    let (refusal, _, others) = select_all(answers.into_iter().map(|it| Box::pin(status(it)))).await;
    assert_eq!(Reason::of(&refusal), Reason::Busy);
    assert_undisturbed(&client).await;
    drop((empty, bodies, others));
    until(&|| served.metric("node_buffer_bytes") == 0).await;
}

#[tokio::test]
async fn unread_answers_use_up_the_shared_memory_and_no_more() {
    let served = Served::with("memory:", |config| config.buffer_bytes = 64 << 20);
    let client = served.client().await;
    fill(&client, 20, 1).await;
    let range = framed(&GetRangeRequest { range: Some(default()), ..default() }.encode_to_vec());
    let get = framed(&GetRequest { key: "\0".into(), ..default() }.encode_to_vec());
    let mut unread = Vec::new();
    for (method, request) in [("GetRange", &range), ("Get", &get), ("GetRange", &range)] {
        let raw = Raw::to(&served).await;
        unread.push(
            try_join_all((0..250).map(|_| raw.call(method, LONG, request.clone()))).await.unwrap(),
        );
    }
    assert!((63 << 20..=64 << 20).contains(&served.metric("node_buffer_bytes")));
    assert_undisturbed(&client).await;
    served.outlive_transactions().await;
    drop(unread);
    until(&|| served.metric("node_buffer_bytes") == 0).await;
}

#[tokio::test]
async fn stalled_calls_and_silent_connections_are_ended() {
    let served = Served::with("memory:", |config| config.stall_timeout = Duration::from_secs(1));
    let client = served.client().await;
    fill(&client, 8, 1).await;
    let mut backup = client.backup().await.unwrap();
    let mut watch = client.watch("a").await.unwrap();
    let (half, _body) = Raw::to(&served).await.begin("Set", LONG, announced(9, &[]));
    let silent = [&b""[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"].map(async |greeting| {
        let mut stream = TcpStream::connect(served.address()).await?;
        stream.write_all(greeting).await?;
        stream.read_to_end(&mut Vec::new()).await
    });
    try_join_all(silent).await.unwrap();
    assert_eq!(status(half).await.code(), Code::DeadlineExceeded);
    until(&|| served.metric("engine_mvcc_views_open") == 0).await;
    let error = loop {
        match backup.next().await {
            Ok(page) => assert!(page.is_some(), "the backup is not complete"),
            Err(error) => break error,
        }
    };
    assert!(error.to_string().contains("stall-timeout"), "{error}");
    assert_eq!(
        (watch.next().await.unwrap(), served.calls("Watch")),
        (None, 0),
        "waiting is no stall"
    );
}

#[tokio::test]
async fn connections_are_limited() {
    let served = Served::with("memory:", |config| config.max_connections = 2);
    let first = served.client().await;
    let second = served.client().await;
    let error = connect(served.address(), &|_| ()).await.unwrap_err();
    assert!(error.to_string().contains("max-connections"), "{error}");
    assert_undisturbed(&first).await;
    drop(second);
    until(&|| served.metric("node_connections") == 1).await;
    assert_undisturbed(&served.client().await).await;
}

#[tokio::test]
async fn thousands_of_open_transactions_share_one_view() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let open = try_join_all((0..2000).map(|_| client.begin())).await.unwrap();
    try_join_all(open.iter().map(|txn| txn.get([0]))).await.unwrap();
    assert_undisturbed(&client).await;
    assert_eq!(served.metric("engine_mvcc_views_open"), 1);
    assert_eq!(open[0].get([0]).await.unwrap(), None);
    served.outlive_transactions().await;
    assert_eq!(served.metric("engine_mvcc_version_bytes"), 0);
}
