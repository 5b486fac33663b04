//! [`Feature`]: the events of a server's life.

use std::sync::Arc;

use async_trait::async_trait;
use ferrokit_engine::{Result, UnixMillis};
use ferrokit_module::Refusal;
use ferrokit_protocol::Command;
use ferrokit_redis::Store;

use super::Kept;
use crate::commands::Services;
use crate::commands::builtin::info::{Shown, Text};
use crate::commands::context::Context;
use crate::commands::write_stops::WriteStop;
use crate::configuration::settings::Row;
use crate::configuration::settings::change::Subsystem;
use crate::configuration::settings::value::Problem;
use crate::system::pool::Task;

/// How a store has left a history that may have gone on elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parting {
    /// A replica has taken over. Its primary may have had a few more writes.
    Failover,
    /// Other systems may have seen any number of writes that the store lacks.
    StepBack,
}

/// A part of a server outside the core. The methods up to [`close`](Self::close) are called in their
/// order here.
///
/// `server` is the default tenant, and `services` is any tenant.
#[async_trait(?Send)]
#[allow(unused_variables, reason = "the names explain the parameters")]
pub trait Feature: Send + Sync {
    /// A tenant has got its services, and has no client yet.
    fn attach(&self, services: &Services) {}

    /// Opens further ports. An error here or in a later step refuses the start.
    fn listen(&self, server: &Arc<Services>) -> Result<()> {
        Ok(())
    }

    /// May put files where the engine will look for them.
    fn seed(self: Arc<Self>, server: &Arc<Services>) {}

    /// Fills or checks the open store, while clients get `-LOADING`. It may take long.
    fn load(self: Arc<Self>, server: &Arc<Services>) -> Result<()> {
        Ok(())
    }

    /// The store of a tenant has its role, and is about to be served.
    fn prepare(self: Arc<Self>, services: &Arc<Services>) -> Result<()> {
        Ok(())
    }

    /// Work in the pool, which is stopped and awaited before the engine is closed.
    fn job(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        Ok(None)
    }

    /// The server is ready when this has returned. A task that it returns must end after
    /// [`stop`](Self::stop), and the jobs last until it has.
    fn start(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        Ok(None)
    }

    /// The workers are about to end. This can overtake the steps above, and can come twice.
    fn stop(&self) {}

    /// The workers have ended. This can come twice.
    fn close(self: Arc<Self>, server: &Arc<Services>) {}

    /// Called once a second.
    fn tick(&self) {}

    /// Called up to ten times a second on a worker, once the engine is open.
    async fn upkeep(&self, server: &Services) {}

    /// Each kind of state that it keeps beside the keys. `store` need not be served.
    async fn kept(&self, store: &Store) -> Result<Vec<Kept>, Refusal> {
        Ok(Vec::new())
    }

    /// What it keeps in the store that acts on other systems, such as `the region 'eu'`. A copy of
    /// the store must not do that unasked.
    async fn outside_roles(&self, server: &Services) -> Result<Vec<String>, Refusal> {
        Ok(Vec::new())
    }

    /// Refuses to let a copy take up those roles, if its changes after `since` could replace newer
    /// data elsewhere.
    async fn check_copy(&self, server: &Services, since: UnixMillis) -> Result<(), Refusal> {
        Ok(())
    }

    /// The store of a primary has begun a history of its own. This can come twice.
    async fn part(&self, server: &Services, parting: Parting) -> Result<(), Refusal> {
        Ok(())
    }

    /// CONFIG SET is about to store a value.
    fn check_change(&self, row: &Row, value: &[u8]) -> Result<(), Problem> {
        Ok(())
    }

    /// CONFIG SET has stored new values. After an error the old ones return.
    fn reconfigure(&self, services: &Services, subsystem: Subsystem) -> Result<(), Problem> {
        Ok(())
    }

    /// A better answer than "unknown command".
    fn explain_unknown(&self, request: Command<'_>) -> Option<Refusal> {
        None
    }

    /// The section that it adds to INFO.
    fn section(&self) -> Option<(&'static str, Shown)> {
        None
    }

    /// Called for each section that INFO shows, after the core has written its own fields.
    async fn info(&self, cx: &Context<'_>, section: &str, out: &mut Text) {}

    /// Its name among the holders of memory, and the bytes that it keeps beside those of requests.
    fn held_memory(&self) -> Option<(&'static str, u64)> {
        None
    }

    /// Adds to `/metrics`.
    async fn metrics(&self, server: &Arc<Services>, out: &mut String) {}

    /// CONFIG RESETSTAT of the default tenant.
    fn reset_statistics(&self) {}

    /// Why it refuses writes now.
    fn write_stop(&self, services: &Services) -> Option<WriteStop> {
        None
    }

    /// Why the server lacks data that clients expect, so that `/ready` must fail.
    fn unreadiness(&self) -> Option<&'static str> {
        None
    }

    /// Any other reason for which `/health` must fail.
    fn trouble(&self) -> Option<String> {
        None
    }
}
