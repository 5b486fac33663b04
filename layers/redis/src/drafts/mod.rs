//! The copies of a collection that commands work on. They are plain memory, so a frontend can keep
//! them between commands.

mod description;
mod draft;
mod resident;
mod sharing;
mod size;

pub(crate) use self::description::Description;
pub(crate) use self::draft::{
    Buffer, Change, Draft, LentDraft, LentPage, Place, UNCOPIED_BYTES_MIN,
};
pub(crate) use self::resident::{Budget, ResidentPages};
pub use self::sharing::{CombinedWrite, Ending, KeptRead};
pub(crate) use self::sharing::{OpenWrite, ReadSource, Sharing};
pub(crate) use self::size::{Resize, Size};
