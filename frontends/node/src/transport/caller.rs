//! [`Caller`]: the identity behind a call, which is established again after a reload of secrets.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use tonic::{Result, Status};

use super::access::Identity;
use super::connection::Connection;
use super::request::PREFIX_BYTES;
use super::routes::Method;
use super::rules;
use crate::permissions::Rights;

#[derive(Clone)]
pub(super) struct Caller {
    authorization: Option<HeaderValue>,
    identity: Identity,
    /// Of the secrets that gave the identity.
    generation: u64,
}

impl Caller {
    pub(super) fn identify(
        connection: &Connection,
        authorization: Option<HeaderValue>,
    ) -> Result<Self> {
        let generation = connection.transport.access.generation();
        let identity = connection.identify(authorization.as_ref())?;
        Ok(Self { authorization, identity, generation })
    }

    /// Fails if the credentials were revoked.
    pub(super) fn refresh(&mut self, connection: &Connection) -> Result<()> {
        if self.generation != connection.transport.access.generation() {
            *self = Self::identify(connection, self.authorization.clone())?;
        }
        Ok(())
    }

    /// `None` for a caller with all rights.
    pub(super) fn rights(&self) -> Option<&Arc<Rights>> {
        match &self.identity {
            Identity::Unnamed => None,
            Identity::User(rights) => Some(rights),
        }
    }

    pub(super) fn name(&self) -> &str {
        self.rights().map_or("(unnamed)", |rights| &rights.user)
    }

    /// Checks a request, which is a message with its prefix, and logs that of an administrator.
    pub(super) fn authorize(
        &mut self,
        connection: &Connection,
        method: Method,
        request: &Bytes,
    ) -> Result<()> {
        let verdict = self.check(connection, method, request);
        if let Some(show) = rules::logged_as(method) {
            let user = self.name();
            let peer = connection.peer;
            let request = show(request.slice(PREFIX_BYTES..));
            match verdict {
                Ok(()) => tracing::info!(%user, ?method, %peer, request, "an admin call begins"),
                Err(_) => tracing::warn!(%user, ?method, %peer, request, "an admin call is denied"),
            }
        }
        verdict
    }

    /// Completes once the caller may no longer make this request.
    pub(super) async fn revocation(
        mut self,
        connection: &Connection,
        method: Method,
        request: &Bytes,
    ) -> Status {
        loop {
            connection.transport.access.replaced_since(self.generation).await;
            if let Err(status) = self.check(connection, method, request) {
                return status;
            }
        }
    }

    /// Returns a failure as the caller may see it, and logs that of an administrator.
    pub(super) fn note_failure(&self, method: Method, status: Status) -> Status {
        if rules::logged_as(method).is_some() && status.code() != tonic::Code::PermissionDenied {
            let error = status.message();
            tracing::info!(user = %self.name(), ?method, error, "an admin call has failed");
        }
        match self.rights() {
            Some(rights) => rights.redact_error(status),
            None => status,
        }
    }

    fn check(&mut self, connection: &Connection, method: Method, request: &Bytes) -> Result<()> {
        self.refresh(connection)?;
        let Some(rights) = self.rights() else { return Ok(()) };
        rules::check(rights, method, request.slice(PREFIX_BYTES..))
    }
}
