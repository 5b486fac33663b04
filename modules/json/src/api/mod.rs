//! The commands as functions of a [`Db`](ferrokit_module::Db).
//!
//! Each is atomic, and changes nothing if it fails. Each fails with `WRONG_TYPE` for a key of
//! another type, at a limit, and with the engine's errors.

mod changes;
mod locations;
mod read;
mod text;
mod write;

use ferrokit_module::Refusal;

pub use self::changes::{append_elements, append_text, calculate, insert, pop, toggle, trim};
pub use self::read::{index_of, kinds, lengths, names, select, sizes};
pub use self::text::get;
pub use self::write::{clear, delete, merge, set, set_many};
use crate::refusals;
use crate::{Kind, Path};

/// The outcome for each value that a path selects. A value of the wrong type is left alone, and
/// gives that type.
pub type Outcomes<T> = Vec<Result<T, Kind>>;

/// The refusal of a function that needs a document, for an absent key.
pub const NO_DOCUMENT: Refusal = refusals::NO_DOCUMENT;

/// The refusal for a path that must select something.
#[cold]
pub(crate) fn no_such_path(path: &Path, alternative: &str) -> Refusal {
    let path = ferrokit_module::shown(path.text().as_bytes());
    refusals::absent_path(path, alternative)
}
