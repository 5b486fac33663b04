//! Receiving a request. Memory follows the bytes that have arrived, not the announced length.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_proto::v1::Reason;
use ferrokit_proto::{TRANSACTION_BYTES_MAX, TRANSACTION_ITEMS_MAX};
use futures_util::stream::try_unfold;
use h2::RecvStream;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::body::Body;
use tonic::metadata::MetadataValue;
use tonic::{Result, Status};

use super::budget::{Charge, LARGEST_CALL_BYTES};
use super::routes::Method;

/// The largest commit, with the tags and lengths of its items.
pub(super) const MESSAGE_BYTES_MAX: usize = TRANSACTION_BYTES_MAX + 24 * FIELDS_MAX;
/// For health and reflection.
pub(super) const SHORT_MESSAGE_BYTES_MAX: usize = 1 << 10;
/// The flag of compression and the length, before each message.
pub(super) const PREFIX_BYTES: usize = 5;
/// The items of a commit, and its other fields.
const FIELDS_MAX: usize = TRANSACTION_ITEMS_MAX + 16;
/// The memory of a decoded item, which may have only two bytes in the request.
pub(super) const FIELD_BYTES: usize = 320;
/// A request is held as it came, and as the copy of the decoder or the engine.
pub(super) const COPIES: usize = 2;
/// Reflection prepares answers ahead of the client.
const REFLECTION_BYTES: usize = 96 << 10;

const _: () = assert!(COPIES * MESSAGE_BYTES_MAX + FIELDS_MAX * FIELD_BYTES < LARGEST_CALL_BYTES);

/// What a request says about the compression of its message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Identity,
    /// The node takes the message only if it is not compressed after all.
    Other,
}

impl Encoding {
    pub(super) fn of(head: &http::request::Parts) -> Self {
        match head.headers.get("grpc-encoding") {
            Some(name) if name != "identity" => Self::Other,
            _ => Self::Identity,
        }
    }

    /// The status for a message whose flag of compression is not 0, as gRPC specifies it.
    fn refusal(self, flag: u8) -> Status {
        if self == Self::Identity || flag > 1 {
            return Status::internal(
                "the message's flag of compression does not fit grpc-encoding",
            );
        }
        let mut status = Reason::Unsupported.status("the node takes no compressed requests");
        status
            .metadata_mut()
            .insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
        status
    }
}

/// The HTTP status for what is not gRPC, such as the form of a web page. Its sender would take the
/// 200 of a gRPC error for success.
pub(super) fn refusal_of_plain_http(head: &http::request::Parts) -> Option<StatusCode> {
    let content_type = head.headers.get(CONTENT_TYPE).map_or(&[][..], |it| it.as_bytes());
    if !content_type.starts_with(b"application/grpc") {
        return Some(StatusCode::UNSUPPORTED_MEDIA_TYPE);
    }
    (head.method != http::Method::POST).then_some(StatusCode::METHOD_NOT_ALLOWED)
}

pub(super) fn timeout(head: &http::request::Parts) -> Result<Option<Duration>> {
    let Some(timeout) = head.headers.get("grpc-timeout") else { return Ok(None) };
    let timeout = timeout.to_str().ok().and_then(parse_timeout);
    timeout.map(Some).ok_or_else(|| Reason::Invalid.status("grpc-timeout is malformed"))
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number.parse().ok()?)
}

/// The messages of a call to reflection, as they arrive.
pub(super) fn stream(body: RecvStream, charge: &Charge) -> Result<Body> {
    charge.add(REFLECTION_BYTES)?;
    Ok(Body::new(StreamBody::new(try_unfold(body, |mut body| async move {
        next_chunk(&mut body).await.map(|chunk| Some((Frame::data(chunk?), body)))
    }))))
}

/// The one message of a request, with its prefix.
pub(super) async fn receive(
    method: Method,
    encoding: Encoding,
    mut body: RecvStream,
    charge: &Charge,
) -> Result<Bytes> {
    let limit = if method.is_health() { SHORT_MESSAGE_BYTES_MAX } else { MESSAGE_BYTES_MAX };
    let mut received = Vec::new();
    while let Some(chunk) = next_chunk(&mut body).await? {
        charge.add(COPIES * chunk.len())?;
        received.extend_from_slice(&chunk);
        message(&received, encoding, limit)?;
    }
    let message = message(&received, encoding, limit)?;
    let message = message.ok_or_else(|| Reason::Invalid.status("the request is incomplete"))?;
    if method == Method::Commit {
        charge.add(FIELD_BYTES * count_fields(message)?)?;
    }
    Ok(received.into())
}

pub(super) fn gone(error: h2::Error) -> Status {
    Status::cancelled(error.to_string())
}

pub(super) async fn next_chunk(body: &mut RecvStream) -> Result<Option<Bytes>> {
    let Some(chunk) = body.data().await.transpose().map_err(gone)? else { return Ok(None) };
    body.flow_control().release_capacity(chunk.len()).map_err(gone)?;
    Ok(Some(chunk))
}

/// The one message of a request, once it is complete.
fn message(received: &[u8], encoding: Encoding, limit: usize) -> Result<Option<&[u8]>> {
    let Some(length) = announced_length(received, encoding, limit)? else { return Ok(None) };
    let message = &received[PREFIX_BYTES..];
    if message.len() > length {
        return Err(Reason::Invalid.status("the request has more than one message"));
    }
    Ok((message.len() == length).then_some(message))
}

/// The length of the first message, once its prefix has arrived.
pub(super) fn announced_length(
    received: &[u8],
    encoding: Encoding,
    limit: usize,
) -> Result<Option<usize>> {
    let Some(&[flag, length @ ..]) = received.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(length) as usize;
    if flag != 0 {
        return Err(encoding.refusal(flag));
    }
    if length > limit {
        let message = format!("{length} bytes in a request exceed the limit of {limit}");
        return Err(Reason::TransactionTooLarge.status(message));
    }
    Ok(Some(length))
}

/// Counts the fields of a message without decoding them.
fn count_fields(mut message: &[u8]) -> Result<usize> {
    for count in 0..=FIELDS_MAX {
        if message.is_empty() {
            return Ok(count);
        }
        decode_key(&mut message)
            .and_then(|(tag, wire)| skip_field(wire, tag, &mut message, DecodeContext::default()))
            .map_err(|error| Reason::Invalid.status(error.to_string()))?;
    }
    let message = format!("a transaction is limited to {TRANSACTION_ITEMS_MAX} reads and writes");
    Err(Reason::TransactionTooLarge.status(message))
}
