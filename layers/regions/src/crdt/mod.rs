//! The replicated data types, without a store.
//!
//! - A local change takes a new [`Stamp`], calls mutators of the [`Head`] and of some [`Cell`]s, and
//!   sends their deltas. A stamp may serve many cells, but changes each of them only once.
//! - A receiver [strips](Delta::strip_known) a delta, and joins its head and then its cells. If the
//!   head's removals have grown, it [applies](Cell::drop_covered) them to all other elements too.
//! - An element without a cell gets its [base](Cell::base) by the head as it was before the change.
//!
//! All lists are sorted, so equal states compare equal.

mod amount;
mod array_sums;
mod array_text;
mod cell;
mod delta;
mod encoding;
mod field_expiry;
mod head;
mod items;
mod number;
mod overwrite;
mod registers;
mod removal;
mod run;
mod stamp;
mod sum;
pub(crate) mod wire;

pub use amount::Amount;
pub use cell::{Assignment, Cell, Joined, Rank};
pub use delta::{Delta, Element, EncodedDelta, Kind};
pub(crate) use field_expiry::FieldExpiry;
pub use head::{Head, JoinedHead, Lifetime};
pub use number::Arithmetic;
pub(crate) use overwrite::Overwrite;
pub use removal::Removal;
pub use run::Run;
pub use stamp::{Epoch, Stamp, Time, Writer};

/// Names and values, most of which are short.
pub type Bytes = smallvec::SmallVec<[u8; 24]>;
