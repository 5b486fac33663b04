//! The frequent calls with one answer. They go straight to the proxy, because tonic's service would
//! allocate two buffers of 8 KiB and several boxes for each.

use bytes::{Buf, BufMut, Bytes};
use ferrokit_proto::v1::node_server::Node;
use futures_util::future::BoxFuture;
use prost::Message;
use tonic::{Request, Response, Result, Status};

use super::request::PREFIX_BYTES;
use super::routes::Method;
use crate::proxy::Proxy;

/// Whether [`answer`] has the method.
pub(super) fn serves(method: Method) -> bool {
    use Method::{Begin, Clear, Commit, Get, GetReadVersion, Set};
    matches!(method, Get | Set | Clear | Commit | Begin | GetReadVersion)
}

/// The request and the answer are each one message with its prefix.
pub(super) async fn answer(proxy: &Proxy, method: Method, request: Bytes) -> Result<Bytes> {
    match method {
        Method::Get => call(request, |it| proxy.get(it)).await,
        Method::Set => call(request, |it| proxy.set(it)).await,
        Method::Clear => call(request, |it| proxy.clear(it)).await,
        Method::Commit => call(request, |it| proxy.commit(it)).await,
        Method::Begin => call(request, |it| proxy.begin(it)).await,
        Method::GetReadVersion => call(request, |it| proxy.get_read_version(it)).await,
        _ => Err(Status::internal("the method needs its service")),
    }
}

/// A message with its prefix.
pub(super) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    message.encode_raw(&mut bytes);
    bytes.into()
}

async fn call<'a, In: Message + Default, Out: Message>(
    request: Bytes,
    method: impl FnOnce(Request<In>) -> BoxFuture<'a, Result<Response<Out>>>,
) -> Result<Bytes> {
    let response = method(decode(request)?);
    Ok(encode(response.await?.get_ref()))
}

fn decode<In: Message + Default>(mut request: Bytes) -> Result<Request<In>> {
    request.advance(PREFIX_BYTES);
    // gRPC specifies this code for a message that cannot be parsed.
    In::decode(request).map(Request::new).map_err(|error| Status::internal(error.to_string()))
}
