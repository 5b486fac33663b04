//! The messages of `ranges.proto`, and their failures.

use ferrokit_cluster::{CallError, Deposed, MapError, NodeId};
use ferrokit_proto::v1::Reason;
use ferrokit_proto::{full_store, is_full_store};
use tonic::Status;

use self::failure::Kind;
pub(super) use self::generated::*;
use super::span::Side;

#[allow(unreachable_pub, clippy::all, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/ferrokit.ranges.rs"));
}

pub(super) type Outcome<T = Response> = Result<T, Failure>;

impl Failure {
    pub(super) fn new(kind: Kind, message: impl ToString) -> Self {
        Self { kind: kind.into(), message: message.to_string(), ..Self::default() }
    }

    pub(super) fn refused(reason: Reason, message: impl Into<String>) -> Self {
        reason.status(message).into()
    }

    pub(super) fn no_leader() -> Self {
        Self::new(Kind::Elsewhere, "the node cannot reach a majority of the key's replicas")
    }

    /// The failure for a range that does not hold a request's keys.
    pub(super) fn moved(range: &RangeState) -> Self {
        Self {
            range: Some(Box::new(range.clone())),
            ..Self::new(Kind::Moved, "the ranges keep changing")
        }
    }

    /// Whether no copy of the commit can ever succeed, unless one has.
    pub(super) fn is_final(&self) -> bool {
        self.kind() == Kind::Refused
            && [Reason::Conflict as i32, Reason::TooOld as i32].contains(&self.reason)
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self {
            reason: Reason::of(&status).into(),
            is_full_store: is_full_store(&status),
            ..Self::new(Kind::Refused, status.message())
        }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        match failure.kind() {
            Kind::Unknown => {
                Self::unavailable(format!("the leader's answer was lost: {}", failure.message))
            }
            Kind::Refused if failure.is_full_store => full_store(failure.message),
            Kind::Refused => {
                Reason::try_from(failure.reason).unwrap_or_default().status(failure.message)
            }
            Kind::Elsewhere => Reason::Draining.status(failure.message),
            Kind::Moved | Kind::Yielded => Reason::Busy.status(failure.message),
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Lost(why) => Self::new(Kind::Unknown, why),
            _ => Self::no_leader(),
        }
    }
}

impl From<MapError> for Failure {
    fn from(error: MapError) -> Self {
        match error {
            MapError::Refused(why) => Self::refused(Reason::Invalid, why),
            MapError::Unavailable => Self::new(Kind::Elsewhere, error),
        }
    }
}

impl From<Deposed> for Failure {
    fn from(_: Deposed) -> Self {
        Self::no_leader()
    }
}

impl Request {
    pub(super) fn new(key: &bytes::Bytes, call: request::Call) -> Self {
        Self { key: key.clone(), is_before: false, call: Some(call) }
    }

    pub(super) fn side(&self) -> Side {
        if self.is_before { Side::Before } else { Side::At }
    }
}

/// The node in a field of a message, where 0 stands for none.
pub(super) fn known_node(field: NodeId) -> Option<NodeId> {
    Some(field).filter(|node| *node != 0)
}

impl Response {
    pub(super) fn at(timestamp: u64) -> Self {
        Self { timestamp, ..Self::default() }
    }

    pub(super) fn into_outcome(mut self) -> Outcome {
        self.failure.take().map_or(Ok(self), Err)
    }
}
