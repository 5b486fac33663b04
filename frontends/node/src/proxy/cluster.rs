//! [`ClusterService`]: the gRPC service `Cluster`.

use std::sync::Arc;

use ferrokit_cluster::wire::order::Action;
use ferrokit_proto::v1::cluster_server::Cluster;
use ferrokit_proto::v1::{self, Position, Reason};
use tonic::{Request, Response, Result, async_trait};

use super::{Answer, open_keyspace};
use crate::backend::Backend;
use crate::drain::Drain;
use crate::permissions::Rights;
use crate::ranges::{Boundary, Ranges};

pub(crate) struct ClusterService {
    pub(crate) ranges: Option<Ranges>,
    pub(crate) drain: Arc<Drain>,
}

impl ClusterService {
    fn ranges(&self) -> Result<&Ranges> {
        let ranges = self.ranges_even_if_retired()?;
        ranges.admit().map(|()| ranges)
    }

    /// A client that knows only a retired node must still learn the others.
    fn ranges_even_if_retired(&self) -> Result<&Ranges> {
        self.drain.admit()?;
        self.ranges
            .as_ref()
            .ok_or_else(|| Reason::Unsupported.status("the node belongs to no cluster"))
    }

    async fn pin(&self, at: Option<Position>, boundary: Boundary) -> Result<()> {
        let ranges = self.ranges()?;
        let at = at.ok_or_else(|| Reason::Invalid.status("the request has no position"))?;
        ranges.store().limits.check_key(&at.key)?;
        ranges.pin(open_keyspace(at.namespace)?, &at.key, boundary).await
    }
}

#[async_trait]
impl Cluster for ClusterService {
    async fn describe(&self, _: Request<v1::DescribeRequest>) -> Answer<v1::DescribeResponse> {
        Ok(Response::new(self.ranges()?.describe().await))
    }

    async fn locate(&self, request: Request<v1::LocateRequest>) -> Answer<v1::LocateResponse> {
        let mut response = self.ranges_even_if_retired()?.locate(request.get_ref());
        if let Some(rights) = request.extensions().get::<Arc<Rights>>() {
            response.hints = rights.redact_hints(response.hints);
        }
        Ok(Response::new(response))
    }

    async fn split(&self, request: Request<v1::SplitRequest>) -> Answer<v1::SplitResponse> {
        self.pin(request.into_inner().at, Boundary::Pinned).await?;
        Ok(Response::new(v1::SplitResponse {}))
    }

    async fn merge(&self, request: Request<v1::MergeRequest>) -> Answer<v1::MergeResponse> {
        self.pin(request.into_inner().at, Boundary::Free).await?;
        Ok(Response::new(v1::MergeResponse {}))
    }

    async fn decommission(
        &self,
        request: Request<v1::DecommissionRequest>,
    ) -> Answer<v1::DecommissionResponse> {
        self.ranges()?.order(Action::Decommission(request.get_ref().node), false).await?;
        Ok(Response::new(v1::DecommissionResponse {}))
    }

    async fn force_decommission(
        &self,
        request: Request<v1::DecommissionRequest>,
    ) -> Answer<v1::DecommissionResponse> {
        self.ranges()?.order(Action::Decommission(request.get_ref().node), true).await?;
        Ok(Response::new(v1::DecommissionResponse {}))
    }

    async fn cancel_decommission(
        &self,
        request: Request<v1::CancelDecommissionRequest>,
    ) -> Answer<v1::CancelDecommissionResponse> {
        self.ranges()?.order(Action::CancelDecommission(request.get_ref().node), false).await?;
        Ok(Response::new(v1::CancelDecommissionResponse {}))
    }

    async fn set_replicas(
        &self,
        request: Request<v1::SetReplicasRequest>,
    ) -> Answer<v1::SetReplicasResponse> {
        let v1::SetReplicasRequest { replicas, force } = request.into_inner();
        self.ranges()?.order(Action::SetReplicas(replicas), force).await?;
        Ok(Response::new(v1::SetReplicasResponse {}))
    }

    async fn recover(&self, request: Request<v1::RecoverRequest>) -> Answer<v1::RecoverResponse> {
        Ok(Response::new(self.ranges()?.recover(&request.get_ref().lost).await?))
    }
}
