//! The reads and writes of the engine API.
//!
//! | file | subject |
//! |---|---|
//! | `reads`, `snapshot` | lookups and scans, now or in a snapshot |
//! | `writes/` | puts, deletes, updates, edits and batches |
//! | `expiry` | removes expired entries |
//! | `keyspace_len`, `inventory` | how many entries and bytes the tree holds |

pub(crate) mod expiry;
pub(crate) mod inventory;
pub(crate) mod keyspace_len;
pub(crate) mod reads;
pub(crate) mod snapshot;
pub(crate) mod writes;
