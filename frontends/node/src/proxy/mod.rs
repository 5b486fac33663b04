//! [`Proxy`]: the gRPC service. It checks requests, and knows the other parts only by their traits.

mod streams;

use std::sync::Arc;

use ferrokit_engine::{Direction, Env, KeyspaceId, ScanLimits, Sequence};
use ferrokit_proto::TransactionId;
pub(crate) use ferrokit_proto::v1::node_server::Node as Proxy;
use ferrokit_proto::v1::{self, Limits, Namespace, Range, Reason};
use futures_util::stream::BoxStream;
use tonic::{Request, Response, Result, async_trait};

use self::streams::Slots;
use crate::commit::Commit;
use crate::config::Config;
use crate::controller::Controller;
use crate::coordinator::Coordinator;
use crate::monitor::Monitor;
use crate::storage::{Scan, Storage, keyspace_of};

type Answer<T> = Result<Response<T>>;
type Pages<T> = BoxStream<'static, Result<T>>;

/// The parts that serve a shard.
#[derive(Clone)]
pub(crate) struct Shard {
    pub(crate) controller: Arc<dyn Controller>,
    pub(crate) coordinator: Arc<dyn Coordinator>,
    pub(crate) storage: Arc<dyn Storage>,
}

/// The proxy of one shard.
pub(crate) struct ShardProxy {
    shard: Shard,
    limits: Limits,
    env: Env,
    monitor: Monitor,
    watches: Slots,
    backups: Slots,
}

impl ShardProxy {
    pub(crate) fn new(shard: Shard, config: &Config, env: Env, monitor: Monitor) -> Self {
        let watches = Slots::new("watches", config.max_watches);
        let backups = Slots::new("backups", config.max_backups);
        Self { limits: shard.storage.description().limits, shard, env, monitor, watches, backups }
    }

    fn admit(&self, epoch: u64, namespace: i32) -> Result<KeyspaceId> {
        self.shard.controller.admit(epoch)?;
        match Namespace::try_from(namespace) {
            Ok(open @ (Namespace::User | Namespace::System)) => Ok(keyspace_of(open)),
            Ok(_) => Err(Reason::Denied.status("the internal namespaces are closed to clients")),
            Err(_) => Err(Reason::Invalid.status(format!("there is no namespace {namespace}"))),
        }
    }

    /// A missing range is not taken for all keys: a forgotten field must not clear the store.
    fn check_range(&self, range: Option<Range>) -> Result<Range> {
        let range = range.ok_or_else(|| Reason::Invalid.status("the request has no range"))?;
        self.limits.check_range(&range).map(|()| range)
    }

    /// Checks a read timestamp, or obtains one for 0.
    async fn timestamp(&self, given: u64) -> Result<Sequence> {
        match given {
            0 => self.shard.coordinator.read_timestamp().await,
            _ => self.shard.coordinator.check_age(Sequence(given)).map(|()| Sequence(given)),
        }
    }
}

#[async_trait]
impl Proxy for ShardProxy {
    type GetRangeStream = Pages<v1::GetRangeResponse>;
    type WatchStream = Pages<v1::WatchResponse>;
    type BackupStream = Pages<v1::BackupResponse>;

    async fn begin(&self, request: Request<v1::BeginRequest>) -> Answer<v1::BeginResponse> {
        self.shard.controller.admit(request.get_ref().shard_epoch)?;
        Ok(Response::new(v1::BeginResponse {
            read_timestamp: self.timestamp(0).await?.0,
            transaction_id: TransactionId::new(self.shard.coordinator.id_time(), &*self.env.random)
                .into(),
            shard_epoch: self.shard.controller.epoch(),
        }))
    }

    async fn get_read_version(
        &self,
        request: Request<v1::GetReadVersionRequest>,
    ) -> Answer<v1::GetReadVersionResponse> {
        self.shard.controller.admit(request.get_ref().shard_epoch)?;
        Ok(Response::new(v1::GetReadVersionResponse { read_timestamp: self.timestamp(0).await?.0 }))
    }

    async fn get(&self, request: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        let request = request.get_ref();
        let keyspace = self.admit(request.shard_epoch, request.namespace)?;
        self.limits.check_key(&request.key)?;
        let at = match request.read_timestamp {
            0 if !request.begin => None,
            given => Some(self.timestamp(given).await?),
        };
        let value = self.shard.storage.get(keyspace, &request.key, at).await?;
        Ok(Response::new(v1::GetResponse { value, read_timestamp: at.map_or(0, |at| at.0) }))
    }

    async fn get_range(
        &self,
        request: Request<v1::GetRangeRequest>,
    ) -> Answer<Self::GetRangeStream> {
        let request = request.into_inner();
        let limit = |given| usize::try_from(given).ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
        let scan = Scan {
            keyspace: self.admit(request.shard_epoch, request.namespace)?,
            range: (&self.check_range(request.range)?).into(),
            direction: if request.reverse { Direction::Backward } else { Direction::Forward },
            wanted: ScanLimits { entries: limit(request.limit), bytes: limit(request.limit_bytes) },
            at: self.timestamp(request.read_timestamp).await?,
        };
        Ok(Response::new(streams::range(self.shard.clone(), scan)))
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Answer<v1::CommitResponse> {
        let request = request.into_inner();
        let keyspace = self.admit(request.shard_epoch, request.namespace)?;
        let commit = Commit::check(keyspace, request, &self.limits)?;
        let versionstamp = self.shard.coordinator.commit(commit).await?;
        Ok(Response::new(v1::CommitResponse { versionstamp }))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        let request = request.into_inner();
        let keyspace = self.admit(request.shard_epoch, request.namespace)?;
        self.limits.check_key(&request.key)?;
        let slot = self.watches.take()?;
        Ok(Response::new(slot.hold(streams::watch(self.shard.clone(), keyspace, request.key))))
    }

    async fn set(&self, request: Request<v1::SetRequest>) -> Answer<v1::SetResponse> {
        let request = request.get_ref();
        let keyspace = self.admit(request.shard_epoch, request.namespace)?;
        self.limits.check_key(&request.key)?;
        self.limits.check_value(&request.value)?;
        self.shard.storage.set(keyspace, &request.key, &request.value).await?;
        Ok(Response::new(v1::SetResponse {}))
    }

    async fn clear(&self, request: Request<v1::ClearRequest>) -> Answer<v1::ClearResponse> {
        let request = request.get_ref();
        let keyspace = self.admit(request.shard_epoch, request.namespace)?;
        self.limits.check_key(&request.key)?;
        self.shard.storage.clear(keyspace, &request.key).await?;
        Ok(Response::new(v1::ClearResponse {}))
    }

    async fn clear_range(
        &self,
        request: Request<v1::ClearRangeRequest>,
    ) -> Answer<v1::ClearRangeResponse> {
        let request = request.into_inner();
        let keyspace = self.admit(request.shard_epoch, request.namespace)?;
        self.shard.storage.clear_range(keyspace, self.check_range(request.range)?).await?;
        Ok(Response::new(v1::ClearRangeResponse {}))
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Answer<v1::StatusResponse> {
        self.shard.controller.admit(0)?;
        let store = self.shard.storage.description();
        let (own, engine) = (self.monitor.gauges(), self.shard.storage.stats());
        let stats = engine.iter().map(|stat| (stat.name, stat.value)).chain(own);
        Ok(Response::new(v1::StatusResponse {
            version: env!("CARGO_PKG_VERSION").into(),
            engine: store.engine.into(),
            ordered: store.is_ordered,
            durability: store.durability.into(),
            shard_epoch: self.shard.controller.epoch(),
            time_ms: self.shard.coordinator.id_time().0,
            uptime_ms: self.monitor.uptime().as_millis() as u64,
            limits: Some(self.limits),
            stats: stats.map(|(name, value)| (name.to_owned(), value)).collect(),
            store_id: store.store_id.clone(),
        }))
    }

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Answer<Self::BackupStream> {
        self.shard.controller.admit(request.get_ref().shard_epoch)?;
        let slot = self.backups.take()?;
        Ok(Response::new(slot.hold(self.shard.storage.dump().await?)))
    }
}
