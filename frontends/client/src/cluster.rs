//! The commands of a cluster's operator. Each may arrive twice without harm, so each is resent.

use ferrokit_proto::v1::{
    CancelDecommissionRequest, DecommissionRequest, DescribeRequest, MergeRequest, Position,
    RecoverRequest, RecoverResponse, SetReplicasRequest, SplitRequest,
};

use crate::client::Client;
use crate::error::{ErrorKind, Result};
use crate::pool::Effect;
use crate::{ClusterDescription, copy};

macro_rules! command {
    ($pool:expr, $method:ident, $message:expr) => {{
        let message = &$message;
        $pool
            .call(Effect::None, &|link| {
                let request = link.request(Clone::clone(message));
                Box::pin(
                    async move { Ok(link.cluster_stub().$method(request).await?.into_inner()) },
                )
            })
            .await
    }};
}

/// A node by itself answers these with [`Unsupported`](ErrorKind::Unsupported).
impl Client {
    /// The nodes and the groups of the cluster. It also works without a majority.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription> {
        command!(self.pool, describe, DescribeRequest {})
    }

    /// Lets a range begin at a key of this namespace, and keeps it from merging with the one before.
    pub async fn split_at(&self, key: impl AsRef<[u8]>) -> Result<()> {
        let request = SplitRequest { at: Some(self.position(key.as_ref())?) };
        command!(self.pool, split, request).map(drop)
    }

    /// Undoes [`split_at`](Self::split_at). The ranges merge once both are small and quiet.
    pub async fn merge_at(&self, key: impl AsRef<[u8]>) -> Result<()> {
        let request = MergeRequest { at: Some(self.position(key.as_ref())?) };
        command!(self.pool, merge, request).map(drop)
    }

    /// Begins to move all replicas off a node. Then the node is removed for good.
    /// It is refused if too few nodes could take the replicas.
    pub async fn decommission(&self, node: u64) -> Result<()> {
        command!(self.pool, decommission, DecommissionRequest { node }).map(drop)
    }

    /// Like [`decommission`](Self::decommission), even if groups are left with fewer replicas.
    pub async fn force_decommission(&self, node: u64) -> Result<()> {
        match command!(self.pool, force_decommission, DecommissionRequest { node }) {
            // A node without this call forces every decommission.
            Err(error) if error.kind() == ErrorKind::Unsupported => self.decommission(node).await,
            answer => answer.map(drop),
        }
    }

    /// Keeps a node that is leaving, and is not removed yet.
    pub async fn cancel_decommission(&self, node: u64) -> Result<()> {
        command!(self.pool, cancel_decommission, CancelDecommissionRequest { node }).map(drop)
    }

    /// Raises the replicas of each group to 3, 5 or 7, if there are nodes for them. The groups follow
    /// in the background.
    pub async fn set_replicas(&self, replicas: u32) -> Result<()> {
        command!(self.pool, set_replicas, SetReplicasRequest { replicas, force: false }).map(drop)
    }

    /// Like [`set_replicas`](Self::set_replicas), also to a lower number, or with too few nodes.
    pub async fn force_replicas(&self, replicas: u32) -> Result<()> {
        command!(self.pool, set_replicas, SetReplicasRequest { replicas, force: true }).map(drop)
    }

    /// Goes on without nodes that are lost for good, although they were a majority. Returns the
    /// groups that had lost their majority. Acknowledged commits that only those nodes had are
    /// lost, and so may be parts of transactions.
    pub async fn recover(&self, lost: &[u64]) -> Result<Vec<u64>> {
        Ok(self.recover_with_report(lost).await?.groups)
    }

    /// Like [`recover`](Self::recover), and also returns the ranges that may be affected.
    pub async fn recover_with_report(&self, lost: &[u64]) -> Result<RecoverResponse> {
        command!(self.pool, recover, RecoverRequest { lost: lost.to_vec() })
    }

    fn position(&self, key: &[u8]) -> Result<Position> {
        self.pool.limits().check_key(key)?;
        Ok(Position { namespace: self.namespace, key: copy(key) })
    }
}
