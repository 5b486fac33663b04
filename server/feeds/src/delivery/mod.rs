//! Runs the pipelines: a courier for each source stream that this server is the primary of.
//!
//! A courier keeps nothing that must last. So a change of a definition, of the role or of the slots
//! only ends couriers and begins others. `docs/design.md` has the design.
//!
//! | module | subject |
//! |---|---|
//! | `supervisor` | begins and ends the couriers, and measures the lag |
//! | `courier` | the loop of one courier: read, transform, send, commit |
//! | `assignment` | what a courier asks of the server: permissions, durability, the commit |
//! | `online_replicas` | the wait for replicas, if the pipeline names no number |
//! | `transformer` | runs the function on another thread |
//! | `whole` | present values in place of changes |
//! | `step` | one batch on its way |
//! | `retry` | what follows a failure |
//! | `remote` | a stream in another slot |

mod assignment;
mod courier;
mod online_replicas;
mod parent;
mod remote;
mod retry;
mod step;
mod supervisor;
mod transformer;
mod whole;

use std::sync::Arc;

use ferrokit_server_cluster::state::Clustering;
use ferrokit_server_core::commands::ServicesWith;
use ferrokit_server_replication::state::Replication;

use crate::pipelines::Pipelines;

pub(crate) use supervisor::supervise;

pub(crate) type PipelineServices = ServicesWith<Delivery>;

/// The pipelines, with the features that a delivery meets.
pub(crate) struct Delivery {
    pub(crate) pipelines: Arc<Pipelines>,
    pub(crate) replication: Arc<Replication>,
    pub(crate) cluster: Option<Arc<Clustering>>,
}
