//! Consistent views.

use std::sync::Arc;

use crate::engine::KvRead;
use crate::entry::{Sequence, UnixMillis};
use crate::op::Op;

/// Opens snapshots.
pub trait Snapshots: Send + Sync {
    /// Opens a view of the engine at this moment. It completes when everything visible in it is
    /// durable at the level it was written with. So reads of the snapshot need not wait for
    /// durability.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`; `Busy` when too many snapshots are open.
    fn snapshot(&self) -> Op<'_, Arc<dyn Snapshot>>;
}

/// A consistent view. No later write, clear, swap or expiry changes what it reads. Dropping it
/// allows the engine to remove the older versions that it needed.
pub trait Snapshot: KvRead {
    /// Returns the last visible write, if the engine numbers writes.
    fn sequence(&self) -> Option<Sequence>;

    /// Returns the time when the snapshot was opened. It decides what is expired in it.
    fn opened_at(&self) -> UnixMillis;
}
