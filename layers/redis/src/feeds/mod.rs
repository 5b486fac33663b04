//! Feeds: streams that get every change of some keys. The crate's `docs/changes.md` has the design.
//!
//! A commit stores the [record of its changes](crate::changes) in the *journal*, within its own batch.
//! The *relay* moves these records into the streams. A program calls [`Store::open_feeds`](crate::Store::open_feeds)
//! at each opening, and gives [`Store::run_feeds`](crate::Store::run_feeds) a task.
//!
//! | module | subject |
//! |---|---|
//! | `definitions`, `status` | creates, alters, drops and describes feeds |
//! | `relay`, `reading`, `entry` | a step of the relay; its reads of the journal; the fields of an entry |
//! | `ring` | deletes the records that wait to be overwritten |
//! | `deadlines` | finds the captured keys that expire |
//! | `retention` | trims and measures the streams |
//! | `listing`, `pacing` | the sweep of a snapshot; its wait for the consumers |
//! | `contents`, `elements` | a whole value as changes; a large one in parts |
//! | `whole_value` | a present value as one entry |
//! | `bypass` | feeds that have missed writes, or come from another store |
//! | `parts`, `markers` | in a cluster: the streams of a shard, and how they follow its slots |
//! | `handover`, `moved_deadlines` | what travels with the keys of a move |
//! | `work` | the task that runs all that |
//! | `tap` | the reader that stores nothing |

mod bypass;
mod contents;
mod deadlines;
mod definitions;
mod elements;
mod entry;
mod handover;
mod listing;
mod markers;
mod moved_deadlines;
mod options;
mod pacing;
mod parts;
mod reading;
mod relay;
mod retention;
mod ring;
mod status;
mod tap;
mod whole_value;
mod work;

pub use self::definitions::{FEEDS_MAX, FeedStart, NO_SUCH_FEED};
pub(crate) use self::handover::Frozen;
pub(crate) use self::moved_deadlines::key_of_deadline;
pub(crate) use self::parts::end_of;
pub use self::status::{FeedStatus, RelayStatus};
pub use self::whole_value::WholeValue;
pub use crate::layout::feeds::{Feed, FeedOptions, WhenFull};
pub use crate::listeners::sharding::Sharding;
