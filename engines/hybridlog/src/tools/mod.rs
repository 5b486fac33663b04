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

use ferrokit_engine::{Error, Result};
use ferrokit_storage::lost::tells_of_damage;

/// Adds an error that indicates damage to `damage`, and returns `None`. Other errors propagate.
fn as_damage<T>(result: Result<T>, damage: &mut Vec<Error>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if tells_of_damage(&error) => {
            damage.push(error);
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
