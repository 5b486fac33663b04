//! [`Link`]: the connections to one node. Each is opened by its first call.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ferrokit_proto::CALLS_PER_CONNECTION;
use ferrokit_proto::v1::node_client::NodeClient;
use ferrokit_proto::v1::{StatusRequest, StatusResponse};
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};

use crate::lock;

pub(crate) type Stub = NodeClient<Channel>;

pub(crate) struct Link {
    pub(crate) epoch: u64,
    pub(crate) store_id: Bytes,
    endpoint: Endpoint,
    authorization: Option<AsciiMetadataValue>,
    for_calls: Vec<Stub>,
    turn: AtomicUsize,
    /// Each open stream holds a reference to its connection.
    for_streams: Mutex<Vec<Arc<Stub>>>,
}

impl Link {
    pub(crate) async fn open(
        endpoint: &Endpoint,
        authorization: Option<AsciiMetadataValue>,
        connections: usize,
    ) -> tonic::Result<(Self, StatusResponse)> {
        let link = Self {
            epoch: 0,
            store_id: Bytes::new(),
            endpoint: endpoint.clone(),
            authorization,
            for_calls: (0..connections).map(|_| Stub::new(endpoint.connect_lazy())).collect(),
            turn: 0.into(),
            for_streams: Mutex::default(),
        };
        let status = link.stub().status(link.request(StatusRequest {})).await?.into_inner();
        Ok((Self { epoch: status.shard_epoch, store_id: status.store_id.clone(), ..link }, status))
    }

    pub(crate) fn stub(&self) -> Stub {
        self.for_calls[self.turn.fetch_add(1, Ordering::Relaxed) % self.for_calls.len()].clone()
    }

    /// A connection with room for a stream that may stay open for long.
    pub(crate) fn lease(&self) -> Arc<Stub> {
        let mut stubs = lock(&self.for_streams);
        let free = stubs.iter().find(|it| Arc::strong_count(it) < CALLS_PER_CONNECTION as usize);
        free.cloned().unwrap_or_else(|| {
            let stub = Arc::new(Stub::new(self.endpoint.connect_lazy()));
            stubs.push(Arc::clone(&stub));
            stub
        })
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(authorization) = &self.authorization {
            request.metadata_mut().insert("authorization", authorization.clone());
        }
        request
    }
}
