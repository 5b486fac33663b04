//! From sockets to tonic's services.
//!
//! The node drives HTTP/2 itself, because it must account for the memory of a call from its first
//! byte until its answer is written, and end the calls of clients that stall.

mod access;
mod budget;
mod call;
mod caller;
mod connection;
mod listener;
mod pipeline;
mod request;
mod routes;
mod rules;
mod unary;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::access::Access;
pub(crate) use self::budget::{Budget, LARGEST_CALL_BYTES};
pub(crate) use self::listener::Listener;
pub(crate) use self::routes::{Method, Routes};
use crate::drain::Drain;
use crate::monitor::Monitor;

/// What all connections share.
pub(crate) struct Transport {
    pub(crate) routes: Routes,
    pub(crate) access: Arc<Access>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) drain: Arc<Drain>,
    pub(crate) monitor: Monitor,
    pub(crate) stall_timeout: Duration,
}
