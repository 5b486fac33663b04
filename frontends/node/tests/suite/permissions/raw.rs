//! Calls of any method, message by message.

use std::net::SocketAddr;

use ferrokit_client::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message;
use tokio::net::TcpStream;
use tonic::{Code, Result, Status};

use crate::process::PATIENCE;

const PREFIX_BYTES: usize = 5;

pub(super) struct Raw(SendRequest<Bytes>);

pub(super) struct RawCall {
    requests: SendStream<Bytes>,
    response: ResponseFuture,
    answers: Option<RecvStream>,
}

impl Raw {
    pub(super) async fn to(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        // An unread stream must not hold up the others.
        let mut builder = h2::client::Builder::new();
        let handshake = builder.initial_connection_window_size(1 << 30).handshake(socket);
        let (sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    pub(super) fn begin(&self, path: &str, token: &str) -> RawCall {
        let request = http::Request::post(format!("http://node.test{path}"))
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {token}"));
        let sent = self.0.clone().send_request(request.body(()).unwrap(), false);
        let (response, requests) = sent.unwrap();
        RawCall { requests, response, answers: None }
    }

    /// Sends the one request of a method of `ferrokit.v1`.
    pub(super) fn call(&self, method: &str, token: &str, request: &impl Message) -> RawCall {
        let mut call = self.begin(&format!("/ferrokit.v1.{method}"), token);
        call.send(&request.encode_to_vec(), true);
        call
    }
}

impl RawCall {
    pub(super) fn send(&mut self, message: &[u8], is_last: bool) {
        let length = (message.len() as u32).to_be_bytes();
        // The node may have refused the call already.
        _ = self.requests.send_data([&[0], &length[..], message].concat().into(), is_last);
    }

    /// The next message, which must be short.
    pub(super) async fn answer<M: Message + Default>(&mut self) -> Result<M> {
        Ok(M::decode(self.chunk().await?.unwrap().slice(PREFIX_BYTES..)).unwrap())
    }

    pub(super) async fn end(&mut self) -> Result<()> {
        while self.chunk().await?.is_some() {}
        Ok(())
    }

    pub(super) async fn chunk(&mut self) -> Result<Option<Bytes>> {
        if self.answers.is_none() {
            let response = (&mut self.response).await.unwrap();
            check(response.headers())?;
            self.answers = Some(response.into_body());
        }
        let answers = self.answers.as_mut().unwrap();
        let Some(chunk) = tokio::time::timeout(PATIENCE, answers.data()).await.unwrap() else {
            return check(&answers.trailers().await.unwrap().unwrap()).map(|()| None);
        };
        let chunk = chunk.unwrap();
        answers.flow_control().release_capacity(chunk.len()).unwrap();
        Ok(Some(chunk))
    }
}

fn check(headers: &http::HeaderMap) -> Result<()> {
    Status::from_header_map(headers).filter(|it| it.code() != Code::Ok).map_or(Ok(()), Err)
}
