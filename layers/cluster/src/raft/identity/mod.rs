//! Recognizes older copies and clones of a node's directory, and keeps them from voting.
//!
//! Raft assumes that a replica remembers its votes and the entries that it has acknowledged. A copy
//! does not. `docs/design.md` has the argument.
//!
//! | file | subject |
//! |---|---|
//! | `lineage` | whether a directory descends from a state that was seen |
//! | `seal` | whether its files were copied |
//! | `floor` | the most that a replica can have forgotten |
//! | `witness` | what a node knows of itself and of the others |
//! | `meeting` | how two nodes compare that |
//! | `quarantine` | how a copy's replicas become voters again |

mod floor;
mod lineage;
mod meeting;
mod quarantine;
mod seal;
mod witness;

pub(super) use self::witness::{Standing, Witness};
