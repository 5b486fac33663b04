//! Brings a new or outdated store up to date, while it serves clients.
//!
//! | step of the [`Receiver`] | what it does to a key |
//! |---|---|
//! | prepare | adopts it, or moves its late changes to the present epoch |
//! | take | replaces its known epochs by those of the [`Source`], element by element |
//! | finish | removes its known epochs, if no source has sent it |
//!
//! Each step may be repeated. A note in the shadow keeps a second attempt from treating the source's
//! elements as the store's own. No deltas may be applied meanwhile. Afterwards the log is void,
//! because it has removals that were dropped, and merges in both directions must follow.

mod adopt;
mod arrival;
mod census;
mod late;
mod lists;
mod part;
mod receiver;
mod shareable;
mod source;
mod strip;
mod sweep;
mod visit;

pub(crate) use census::{Census, Question, list_late};
pub use receiver::Receiver;
pub use shareable::check_shareable;
pub(crate) use source::Bookmark;
pub use source::Source;
pub(crate) use sweep::{Name, Sweep};
