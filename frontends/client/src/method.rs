//! [`Method`]: the requests that can travel alone or in a pipeline.

use ferrokit_proto::v1::{
    ClearRequest, ClearResponse, CommitRequest, CommitResponse, GetReadVersionRequest,
    GetReadVersionResponse, GetRequest, GetResponse, SetRequest, SetResponse, answer, call,
};
use prost::Message;
use tonic::Request;

use crate::hints::Place;
use crate::link::Stub;

pub(crate) trait Method: Message + Clone + 'static {
    type Response: Send;

    /// The key whose node serves the call best.
    fn place(&self) -> Option<Place<'_>>;

    fn with_epoch(&self, shard_epoch: u64) -> Self;

    fn into_call(self) -> call::Request;

    /// `None` for the response of another method.
    fn from_answer(response: answer::Response) -> Option<Self::Response>;

    fn send_alone(
        stub: Stub,
        request: Request<Self>,
    ) -> impl Future<Output = tonic::Result<Self::Response>> + Send;
}

macro_rules! method {
    ($name:ident, $method:ident, $request:ty, $response:ty, |$this:pat_param| $place:expr) => {
        impl Method for $request {
            type Response = $response;

            fn place(&self) -> Option<Place<'_>> {
                let $this = self;
                $place
            }

            fn with_epoch(&self, shard_epoch: u64) -> Self {
                let mut request = Clone::clone(self);
                request.shard_epoch = shard_epoch;
                request
            }

            fn into_call(self) -> call::Request {
                call::Request::$name(self)
            }

            fn from_answer(response: answer::Response) -> Option<$response> {
                match response {
                    answer::Response::$name(response) => Some(response),
                    _ => None,
                }
            }

            async fn send_alone(
                mut stub: Stub,
                request: Request<Self>,
            ) -> tonic::Result<$response> {
                Ok(stub.$method(request).await?.into_inner())
            }
        }
    };
}

method!(Get, get, GetRequest, GetResponse, |get| Some(Place::new(get.namespace, &get.key)));
method!(Set, set, SetRequest, SetResponse, |set| Some(Place::new(set.namespace, &set.key)));
method!(Clear, clear, ClearRequest, ClearResponse, |clear| {
    Some(Place::new(clear.namespace, &clear.key))
});
method!(Commit, commit, CommitRequest, CommitResponse, |commit| {
    commit.writes.iter().map(|write| Place::new(commit.namespace, &write.key)).min()
});
method!(GetReadVersion, get_read_version, GetReadVersionRequest, GetReadVersionResponse, |_| None);
