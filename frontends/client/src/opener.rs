//! [`Opener`]: opens the link to an address, and says why that failed.

use std::time::Duration;

use ferrokit_proto::certificate_advice;
use ferrokit_proto::v1::{Reason, StatusResponse};
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;

use crate::error::{Error, ErrorKind, Result};
use crate::link::Link;
use crate::options::Options;
use crate::pool::{was_connected, within};

pub(crate) struct Opener {
    pub(crate) options: Options,
    authorization: Option<AsciiMetadataValue>,
}

impl Opener {
    pub(crate) fn new(options: Options) -> Result<Self> {
        let authorization = options.token.as_ref().map(|token| format!("Bearer {token}").parse());
        let mut authorization: Option<AsciiMetadataValue> =
            authorization.transpose().map_err(|_| Error::invalid("a token must be printable"))?;
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        Ok(Self { options, authorization })
    }

    pub(crate) async fn open(
        &self,
        address: &str,
        patience: Duration,
    ) -> Result<(Link, StatusResponse)> {
        let opening = self.link(address)?.open();
        within(patience, async { opening.await.map_err(|status| self.explain(status)) }).await
    }

    /// The members that a node names, although it may serve no data.
    pub(crate) async fn members_at(
        &self,
        address: &str,
        patience: Duration,
    ) -> Result<Vec<String>> {
        Ok(within(patience, self.link(address)?.members()).await?.addresses)
    }

    fn link(&self, address: &str) -> Result<Link> {
        let endpoint = self.options.endpoint(address)?;
        Ok(Link::new(address, endpoint, self.authorization.clone(), self.options.connections))
    }

    /// Names the usual causes if a new connection has failed. The network does not tell them.
    fn explain(&self, status: Status) -> Error {
        let is_closed = Reason::of(&status) == Reason::Unspecified && was_connected(&status);
        let error = Error::from(status);
        if let Some(advice) = certificate_advice(&error.to_string()) {
            return error.with_advice(advice);
        }
        if !is_closed || error.kind() != ErrorKind::Unavailable {
            return error;
        }
        let wish = match self.options.tls {
            Some(_) => "a trusted client certificate that has basicConstraints=CA:FALSE",
            None => "TLS",
        };
        error.with_advice(format!("the node may need {wish}, or be at its max-connections"))
    }
}
