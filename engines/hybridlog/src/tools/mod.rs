//! Tools for a store that is not open: [`verify`] reads every byte back, and [`repair`] rebuilds a
//! damaged store from its readable records. The programs `ferrokit` and `ferrokit-hybridlog`
//! (feature `cli`) run them.
//!
//! | file | subject |
//! |---|---|
//! | `reading` | reads checkpoints and pages, even from damaged files |
//! | `verify`, `repair` | the tools |
//! | `exchange` | replaces the damaged store with the repaired one |

pub(crate) mod exchange;
mod reading;
mod repair;
mod verify;

pub use repair::{Repaired, repair};
pub use verify::{Verified, verify};

use ferrokit_engine::{Error, ErrorKind, Result};

/// Adds an error that indicates damage to `damage`, and returns `None`. Other errors propagate.
fn as_damage<T>(result: Result<T>, damage: &mut Vec<Error>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_damage(&error) => {
            damage.push(error);
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Returns whether an error means lost data, as opposed to a lack of permission or memory.
fn is_damage(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Corruption | ErrorKind::NotFound => true,
        ErrorKind::Io => {
            let source = std::error::Error::source(error);
            let source = source.and_then(|it| it.downcast_ref::<std::io::Error>());
            let is_ours = |it: &std::io::Error| {
                matches!(
                    it.kind(),
                    std::io::ErrorKind::PermissionDenied | std::io::ErrorKind::OutOfMemory
                )
            };
            !source.is_some_and(is_ours)
        }
        _ => false,
    }
}
