//! The copies of a collection that commands work on. They are plain memory, so a frontend can keep
//! them between commands.

mod buffer;
mod description;
mod draft;
mod puts;
mod resident;
mod sharing;
mod size;

pub(crate) use self::buffer::{Buffer, Change, Finger};
pub(crate) use self::description::Description;
pub(crate) use self::draft::{Draft, LentDraft, LentPage, Place, UNCOPIED_BYTES_MIN};
pub(crate) use self::resident::{Budget, Residency, ResidentPages};
pub use self::sharing::{CombinedWrite, Ending, KeptRead};
pub(crate) use self::sharing::{OpenWrite, ReadSource, Sharing};
pub(crate) use self::size::{Resize, Size};
