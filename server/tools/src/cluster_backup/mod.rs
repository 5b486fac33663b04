//! `ferrokit-server cluster-backup` and `cluster-restore`. The design of `ferrokit-slots` describes them.
//!
//! | module | subject |
//! |---|---|
//! | `connection` | requests to one server |
//! | `layout` | the primaries of a cluster, and their slots |
//! | [`backup`] | fetches files until they cover all slots |
//! | `choice` | which source supplies which slots |
//! | `sources` | turns files, archives and checkpoints into stores that can be read |
//! | `tenants` | unites what the sources say of each tenant |
//! | `loading` | gives their keys to a cluster |
//! | [`restore`] | the arguments and the steps of a restore |

pub(crate) mod backup;
mod choice;
mod connection;
mod layout;
mod loading;
pub(crate) mod restore;
mod sources;
mod tenants;

use ferrokit_engine::{Error, Result};
use ferrokit_server_core::system::pool;

const OPERATION: &str = "cluster";

fn refused(why: impl Into<String>) -> Error {
    Error::invalid(OPERATION, why.into())
}

/// Names the file or the server that has failed.
fn failed(name: &str) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::io(OPERATION, error).with_file(name)
}

fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = pool::runtime();
    runtime.map_err(|error| Error::io(OPERATION, error))?.block_on(Box::pin(work))
}
