//! What flushes, compactions and ingests share when they write tables.
//!
//! | file | subject |
//! |---|---|
//! | `gc` | which versions are dropped |
//! | `table_files` | how table files are created, installed and removed |
//! | `warm` | which of the new blocks are cached |

pub(crate) mod gc;
pub(crate) mod table_files;
pub(crate) mod warm;
