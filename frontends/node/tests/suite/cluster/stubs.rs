//! The workloads' calls, over gRPC.

use super::*;

/// Plain stubs, so that the workload alone chooses the node and resends.
pub(super) struct Stubs(Vec<NodeClient<Channel>>);

impl Stubs {
    pub(super) fn to(hosts: &[Host]) -> Self {
        let stub = |host: &Host| {
            let endpoint = Endpoint::from_shared(format!("http://{}:{CLIENT_PORT}", host.ip()));
            NodeClient::new(endpoint.unwrap().connect_lazy())
        };
        Self(hosts.iter().map(stub).collect())
    }

    fn of(&self, node: usize) -> NodeClient<Channel> {
        self.0[node % self.0.len()].clone()
    }
}

fn authorized<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let token = format!("Bearer {CLIENT_TOKEN}").parse().unwrap();
    request.metadata_mut().insert("authorization", token);
    request
}

async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(CALL_TIME, call).await.map_err(|_| Status::deadline_exceeded("no answer"))?
}

impl Api for Stubs {
    fn now_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
    }

    async fn get(&self, node: usize, request: GetRequest) -> Result<(Option<Bytes>, u64)> {
        let mut stub = self.of(node);
        let answer = in_time(stub.get(authorized(request))).await?.into_inner();
        Ok((answer.value, answer.read_timestamp))
    }

    async fn get_range(
        &self,
        node: usize,
        request: GetRangeRequest,
    ) -> Result<(Vec<KeyValue>, u64)> {
        let mut stub = self.of(node);
        let mut pages = in_time(stub.get_range(authorized(request))).await?.into_inner();
        let first = in_time(pages.message()).await?.expect("even an empty range has a page");
        let mut entries = first.entries;
        while let Some(page) = in_time(pages.message()).await? {
            entries.extend(page.entries);
        }
        Ok((entries, first.read_timestamp))
    }

    async fn commit(&self, node: usize, request: CommitRequest) -> Result<Bytes> {
        let mut stub = self.of(node);
        let answer = in_time(stub.commit(authorized(request))).await?.into_inner();
        Ok(answer.versionstamp)
    }

    async fn backup(&self, node: usize) -> Result<Vec<KeyValue>> {
        let mut stub = self.of(node);
        let request = authorized(BackupRequest::default());
        let mut pages = in_time(stub.backup(request)).await?.into_inner();
        let mut entries = Vec::new();
        while let Some(page) = in_time(pages.message()).await? {
            entries.extend(page.entries);
        }
        Ok(entries)
    }
}
