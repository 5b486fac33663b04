//! Lists a hash for a payload or a file, in which the count of the fields precedes them.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use super::live::{self, VisitExpiring};
use super::times;
use crate::collection::Collection;

/// The fields of a hash that have not expired at one moment.
#[derive(Clone, Copy)]
pub(crate) struct LiveFields {
    now: UnixMillis,
    pub(crate) len: usize,
    /// None of them expires before this.
    pub(crate) earliest: UnixMillis,
}

impl LiveFields {
    /// `None` if no field has an expiry.
    pub(crate) async fn of(hash: &mut Collection<'_>) -> Result<Option<Self>> {
        let Some(earliest) = hash.deadline() else { return Ok(None) };
        let now = hash.now();
        Ok(Some(Self { now, len: times::live_len(hash, now).await?, earliest }))
    }

    pub(crate) async fn for_each(
        self,
        hash: &mut Collection<'_>,
        visit: &mut VisitExpiring<'_>,
    ) -> Result<()> {
        live::scan(hash, self.now, 0, usize::MAX, &|_| true, visit).await.map(drop)
    }
}
