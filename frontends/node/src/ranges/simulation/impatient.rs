//! Calls with a short deadline. Their clients leave a node that is cut off, and so go on working while
//! its leaders have not stepped down yet. A commit that they give up may still be under way.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_proto::v1::{CommitRequest, GetRangeRequest, GetRequest, KeyValue};
use tokio::time::timeout;
use tonic::{Result, Status};

use super::workload::Api;
use super::world::Nodes;

const DEADLINE: Duration = Duration::from_millis(100);

pub(super) struct Impatient(pub(super) Nodes);

async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(DEADLINE, call).await.map_err(|_| Status::deadline_exceeded("the client gave up"))?
}

impl Api for Impatient {
    fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    async fn get(&self, node: usize, request: GetRequest) -> Result<(Option<Bytes>, u64)> {
        in_time(self.0.get(node, request)).await
    }

    async fn get_range(
        &self,
        node: usize,
        request: GetRangeRequest,
    ) -> Result<(Vec<KeyValue>, u64)> {
        in_time(self.0.get_range(node, request)).await
    }

    async fn commit(&self, node: usize, request: CommitRequest) -> Result<Bytes> {
        // A commit over many ranges may always need longer. Each resend takes the next node.
        let commit = self.0.commit(node, request);
        if node.is_multiple_of(8) { commit.await } else { in_time(commit).await }
    }

    async fn backup(&self, node: usize) -> Result<Vec<KeyValue>> {
        in_time(self.0.backup(node)).await
    }
}
