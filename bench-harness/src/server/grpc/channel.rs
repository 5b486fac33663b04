//! [`Channel`]: unary gRPC calls directly on HTTP/2. The client shares the cores, so it is light.

use std::net::SocketAddr;

use bytes::Bytes;
use ferrokit_engine::Result;
use h2::client::SendRequest;
use http::header::{CONTENT_TYPE, TE};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderValue, Request, Uri};
use prost::Message;
use tokio::net::TcpStream;

use super::failed;
use crate::server::check::wrong_answer;

/// A flag for compression and the length come before each message.
const PREFIX_BYTES: usize = 5;
/// More than the longest value of a plan.
const ANSWER_BYTES_MAX: usize = 17 << 20;
const WINDOW_BYTES: u32 = 4 << 20;

/// A connection. Its clones share it.
#[derive(Clone)]
pub(super) struct Channel {
    sender: SendRequest<Bytes>,
    authority: Authority,
}

impl Channel {
    pub(super) async fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        // Until the server has stated its limit. It would refuse streams beyond that.
        builder.initial_max_send_streams(1);
        let (sender, connection) = builder.handshake::<_, Bytes>(stream).await.map_err(failed)?;
        // The calls report a failure of the connection.
        tokio::spawn(connection);
        Ok(Self { sender, authority: address.to_string().parse::<Authority>().map_err(failed)? })
    }

    pub(super) async fn call<R: Message + Default>(
        &mut self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<R> {
        let length = request.encoded_len();
        let mut frame = Vec::<u8>::with_capacity(PREFIX_BYTES + length);
        frame.push(0);
        frame.extend_from_slice(&(length as u32).to_be_bytes());
        request.encode(&mut frame).map_err(failed)?;
        R::decode(self.exchange(path, frame.into()).await?).map_err(wrong_answer)
    }

    async fn exchange(&mut self, path: &'static str, frame: Bytes) -> Result<Bytes> {
        let uri = Uri::builder()
            .scheme(Scheme::HTTP)
            .authority(self.authority.clone())
            .path_and_query(PathAndQuery::from_static(path))
            .build()
            .map_err(failed)?;
        let request = Request::post(uri)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(TE, HeaderValue::from_static("trailers"))
            .body(())
            .map_err(failed)?;
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await.map_err(failed)?;
        let (response, mut stream) = self.sender.send_request(request, false).map_err(failed)?;
        stream.send_data(frame, true).map_err(failed)?;
        let (head, mut body) = response.await.map_err(failed)?.into_parts();
        let mut answer = Vec::<u8>::new();
        while let Some(chunk) = body.data().await {
            let chunk = chunk.map_err(failed)?;
            body.flow_control().release_capacity(chunk.len()).map_err(failed)?;
            answer.extend_from_slice(&chunk);
            if answer.len() > ANSWER_BYTES_MAX {
                return Err(wrong_answer("a message that is too long"));
            }
        }
        // A refusal may have its status in the headers.
        check_status(&body.trailers().await.map_err(failed)?.unwrap_or(head.headers))?;
        message_of(answer.into())
    }
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    let text = |name: &str| headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or("none");
    match text("grpc-status") {
        "0" => Ok(()),
        status => Err(failed(format!("status {status}: {}", text("grpc-message")))),
    }
}

fn message_of(frame: Bytes) -> Result<Bytes> {
    match frame.split_first_chunk::<PREFIX_BYTES>() {
        Some((&[0, length @ ..], rest)) if u32::from_be_bytes(length) as usize == rest.len() => {
            Ok(frame.slice(PREFIX_BYTES..))
        }
        _ => Err(wrong_answer("not exactly one message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_whole_message_with_status_zero_is_an_answer() {
        assert_eq!(message_of(Bytes::from("\0\0\0\0\x01a")).unwrap(), "a");
        for frame in ["", "\0\0\0\0\x02a", "\0\0\0\0\0a", "\x01\0\0\0\x01a"] {
            assert!(message_of(Bytes::from(frame)).is_err(), "{frame:?}");
        }
        let mut headers = HeaderMap::new();
        assert!(check_status(&headers).is_err());
        for status in ["0", "14"] {
            headers.insert("grpc-status", HeaderValue::from_static(status));
            assert_eq!(check_status(&headers).is_ok(), status == "0");
        }
    }
}
