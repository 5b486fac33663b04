//! How a [`Reason`] travels in a gRPC status.

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::v1::{Failure, Reason};

/// The metadata that names the reason of a failure.
pub const REASON_HEADER: &str = "ferrokit-reason";

/// The refusal of a write for lack of room. Its code tells it from a failure of the engine, which
/// has the same reason but leaves the outcome unknown.
#[cold]
pub fn full_store(message: impl Into<String>) -> Status {
    Reason::Storage.status_with(Code::ResourceExhausted, message)
}

/// Whether a failure is a [`full_store`].
pub fn is_full_store(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted && Reason::of(status) == Reason::Storage
}

/// The end of a stream of commits that cannot go on from its cursor. Its code tells it from a
/// transaction that is too old, which may be run again.
#[cold]
pub fn lost_cursor(message: impl Into<String>) -> Status {
    Reason::TooOld.status_with(Code::OutOfRange, message)
}

/// Whether a failure is a [`lost_cursor`].
pub fn is_lost_cursor(status: &Status) -> bool {
    status.code() == Code::OutOfRange && Reason::of(status) == Reason::TooOld
}

impl Reason {
    /// The reason of a failure. It is `Unspecified` for those of the network.
    pub fn of(status: &Status) -> Self {
        let name = status.metadata().get(REASON_HEADER).and_then(|name| name.to_str().ok());
        name.and_then(Self::from_str_name).unwrap_or_default()
    }

    /// A failure with this reason.
    #[cold]
    pub fn status(self, message: impl Into<String>) -> Status {
        self.status_with(self.code(), message)
    }

    fn status_with(self, code: Code, message: impl Into<String>) -> Status {
        let mut status = Status::new(code, message);
        status.metadata_mut().insert(REASON_HEADER, MetadataValue::from_static(self.as_str_name()));
        status
    }

    fn code(self) -> Code {
        match self {
            Self::Unspecified => Code::Unknown,
            Self::Conflict | Self::TooOld => Code::Aborted,
            Self::WrongEpoch | Self::IdExpired => Code::FailedPrecondition,
            Self::Busy => Code::ResourceExhausted,
            Self::Draining => Code::Unavailable,
            Self::KeyTooLarge | Self::ValueTooLarge | Self::TransactionTooLarge | Self::Invalid => {
                Code::InvalidArgument
            }
            Self::Denied => Code::PermissionDenied,
            Self::Unauthenticated => Code::Unauthenticated,
            Self::Unsupported => Code::Unimplemented,
            Self::Storage => Code::Internal,
        }
    }
}

impl From<&Status> for Failure {
    fn from(status: &Status) -> Self {
        let reason = Reason::of(status).into();
        Self { code: status.code().into(), reason, message: status.message().into() }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        match failure.reason() {
            Reason::Unspecified => Self::new(failure.code.into(), failure.message),
            Reason::Storage if Code::from(failure.code) == Code::ResourceExhausted => {
                full_store(failure.message)
            }
            reason => reason.status(failure.message),
        }
    }
}
