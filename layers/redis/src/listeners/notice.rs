//! [`Notice`]: tells waiters, followers, the observer and the reclaimer that a key was written.
//!
//! Unlike the [record of changes](crate::changes) it has no values, so it costs a write no read, no
//! copy and no claim. A replica makes it from the log of its primary.

use super::events::ClientId;
use crate::layout::type_name::TypeName;

#[derive(Clone, Copy)]
pub(crate) struct Notice {
    pub(crate) client: ClientId,
    pub(crate) holds: Holds,
    /// The write has set no new expiry, and has named any pages that it made orphans.
    pub(crate) is_edit: bool,
    /// `false` for a write that can serve no waiter, such as XACK.
    pub(crate) wakes: bool,
}

/// What a key holds after a write, for the followers of a type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holds {
    Builtin,
    Module(TypeName),
    /// Any type, or nothing.
    Unknown,
}

impl Notice {
    /// For a write that comes from no client.
    pub(crate) fn of_store(holds: Holds) -> Self {
        Self { client: ClientId::default(), holds, is_edit: false, wakes: true }
    }

    #[inline]
    pub(crate) fn of_edit(self) -> Self {
        Self { is_edit: true, ..self }
    }
}
