//! [`HealthService`]: `grpc.health.v1.Health`, with the answers of the [`Monitor`].

use std::sync::Arc;
use std::time::Duration;

use ferrokit_proto::v1::node_server::SERVICE_NAME;
use futures_util::stream::{BoxStream, unfold};
use tokio::time::sleep;
use tonic::{Request, Response, Result, Status, async_trait};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::drain::Drain;
use crate::monitor::Monitor;

const WATCH_PERIOD: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct HealthService {
    pub(crate) monitor: Monitor,
    pub(crate) drain: Arc<Drain>,
}

impl HealthService {
    fn status(&self, service: &str) -> ServingStatus {
        match service {
            "" | SERVICE_NAME if self.monitor.health().is_ok() => ServingStatus::Serving,
            "" | SERVICE_NAME => ServingStatus::NotServing,
            _ => ServingStatus::ServiceUnknown,
        }
    }

    /// Waits for a status other than the one that was sent. `None` once a drain has been reported.
    async fn next_status(
        &self,
        service: &str,
        sent: Option<ServingStatus>,
    ) -> Option<ServingStatus> {
        loop {
            let is_draining = self.drain.admit().is_err();
            let status = self.status(service);
            if Some(status) != sent {
                return Some(status);
            }
            if is_draining {
                return None;
            }
            tokio::select! {
                () = sleep(WATCH_PERIOD) => {}
                _ = self.drain.begun() => {}
            }
        }
    }
}

#[async_trait]
impl Health for HealthService {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>> {
        match self.status(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("the node has no such service")),
            status => Ok(Response::new(HealthCheckResponse { status: status.into() })),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>> {
        let state = (self.clone(), request.into_inner().service, None);
        Ok(Response::new(Box::pin(unfold(state, |(health, service, sent)| async move {
            let status = health.next_status(&service, sent).await?;
            Some((
                Ok(HealthCheckResponse { status: status.into() }),
                (health, service, Some(status)),
            ))
        }))))
    }
}
