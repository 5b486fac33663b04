//! [`Membership`]: the tenant of a session.
//!
//! A login only names the tenant. The connection then ends its batch, and [enters](Session::enter_tenant)
//! that tenant. Until it has, the client can only log in again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_module::{Flags, Outcome};
use ferrokit_redis::{Refusal, Result, Tally};

use super::awake::Hold;
use super::{Scope, Tenancy, only_for_server};
use crate::access::denials::{Denial, Reason};
use crate::access::user::User;
use crate::clients::client::Client;
use crate::commands::admission::Rejection;
use crate::commands::context::{Origin, Request};
use crate::commands::entry::CommandEntry;
use crate::commands::permission;
use crate::commands::services::Services;
use crate::commands::session::Session;
use crate::tenants::usage::Work;

const FULL: Refusal = Refusal::text("ERR max number of clients reached");
const DROPPED: Refusal = Refusal::text("ERR the tenant was dropped");

/// A session of the default tenant has none, unless it is about to leave another one.
#[derive(Default)]
pub struct Membership {
    /// The tenant of the user. `None` is the default one.
    wanted: Option<Arc<str>>,
    stage: Stage,
    place: Option<Place>,
    /// The quota of operations lets the client go on from this time.
    resumes_at: Duration,
}

#[derive(Default)]
enum Stage {
    /// The session is still in the tenant of its earlier user.
    #[default]
    Leaving,
    /// It could not enter, and tries again with its next requests.
    Outside(Refusal),
    Inside,
}

/// A client's entry in the table of its tenant.
struct Place {
    services: Arc<Services>,
    client: Arc<Client>,
    _hold: Hold,
}

impl Place {
    async fn take(server: &Services, name: &str, client: &Arc<Client>) -> Result<Self> {
        if server.is_without_data() {
            return Err(Refusal::LOADING);
        }
        let tenant = server.tenants.get(name.as_bytes())?;
        let (services, _hold) = server.awake_tenants.wake(&tenant).await?;
        if !services.clients.table.join(client) {
            return Err(FULL);
        }
        Ok(Self { services, client: Arc::clone(client), _hold })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.services.clients.table.leave(&self.client);
    }
}

impl Membership {
    /// Refuses a command that the session may not run in its tenant.
    #[inline(never)]
    pub fn check(
        &self,
        services: &Services,
        session: &Session,
        request: Request<'_>,
    ) -> Result<(), Rejection> {
        let entry = request.entry;
        match (&self.stage, &services.tenancy) {
            _ if entry.flags.contains(Flags::NO_AUTH) => Ok(()),
            (Stage::Inside, Some(tenancy)) if tenancy.tenant.is_dropped() => Err(DROPPED.into()),
            (Stage::Inside, Some(tenancy)) if tenancy.admits(entry) => Ok(()),
            (Stage::Inside, Some(_)) => Err(denied(session, request)),
            (Stage::Outside(refusal), _) => Err(refusal.clone().into()),
            _ => Err(Refusal::text("TRYAGAIN The connection is changing its tenant").into()),
        }
    }

    pub(crate) fn is_inside(&self) -> bool {
        matches!(self.stage, Stage::Inside)
    }

    /// Counts a batch for the tenant's statistics, bill and quota.
    pub(crate) fn charge(&mut self, worker: usize, work: &Work, tally: &Tally, now: Duration) {
        let Some(Place { services, .. }) = &self.place else { return };
        if work.commands == 0 {
            return;
        }
        let Some(tenant) = services.tenant() else { return };
        let stats = &services.statistics.workers[worker];
        stats.commands.add(work.commands);
        stats.input_bytes.add(work.request_bytes);
        stats.output_bytes.add(work.reply_bytes);
        stats.add(tally);
        self.resumes_at = tenant.throttle.charge(work.commands, now);
        tenant.usage.add(work, self.resumes_at > now);
    }

    /// How long the client must wait for its tenant's quota of operations. `seen` is a past time.
    #[inline]
    pub(crate) fn delay(&self, seen: Duration) -> Option<Duration> {
        let services = &self.place.as_ref().filter(|_| self.resumes_at > seen)?.services;
        // The quota may have been raised.
        self.resumes_at.min(services.tenant()?.throttle.free_at()).checked_sub(services.monotonic())
    }
}

#[cold]
fn denied(session: &Session, request: Request<'_>) -> Rejection {
    let command = request.entry.name;
    let setting = permission::setting(session, request.origin);
    let denial = Denial::new(Reason::Command, setting, command.as_bytes(), session.user_name());
    Rejection { denial: Some(Box::new(denial)), ..only_for_server(command).into() }
}

impl Tenancy {
    /// Whether the tenant may run a command. If that needs jobs, they are started.
    #[inline]
    fn admits(&self, entry: &CommandEntry) -> bool {
        let Some(name) = entry.module else { return entry.scope == Some(Scope::Tenant) };
        // A module that a program has added has only one instance.
        let Some(module) = self.modules.iter().find(|it| it.name == name) else { return false };
        if module.has_jobs && !self.needs_jobs.load(Ordering::Relaxed) {
            self.needs_jobs.store(true, Ordering::Relaxed);
            self.tenant.bell.notify_one();
        }
        true
    }
}

impl Services {
    /// Whether the catalog of tenants is yet to be read.
    fn is_without_data(&self) -> bool {
        self.persistence.is_loading() || self.role.is_loading()
    }
}

impl Session {
    /// The tenant of its user. `None` is the default one.
    pub(crate) fn tenant_name(&self) -> Option<&Arc<str>> {
        self.membership.as_ref()?.wanted.as_ref()
    }

    /// Refuses a login after which the session could not enter the user's tenant.
    pub(in crate::commands) fn check_tenant_of(
        &self,
        services: &Services,
        user: &User,
        origin: Origin,
    ) -> Outcome {
        let permissions = user.permissions();
        if permissions.tenant() == self.tenant_name() {
            return Ok(());
        }
        if origin.is_in_transaction() {
            return Err(Refusal::text("ERR a transaction cannot log in to another tenant"));
        }
        let Some(name) = permissions.tenant().filter(|_| !services.is_without_data()) else {
            return Ok(());
        };
        let awake = services.awake_tenants.of(&services.tenants.get(name.as_bytes())?);
        match awake.filter(|it| it.clients.table.count() >= it.clients.table.limit()) {
            Some(full) => {
                full.statistics.workers[self.worker].rejected_connections.add(1);
                Err(FULL)
            }
            None => Ok(()),
        }
    }

    /// Makes the session head for the tenant of its user.
    pub(crate) fn follow_user(&mut self) {
        let permissions = self.login.user().permissions();
        let wanted = permissions.tenant().filter(|_| self.is_authenticated);
        if wanted != self.tenant_name() {
            let membership = self.membership.get_or_insert_default();
            membership.wanted = wanted.cloned();
            membership.stage = Stage::Leaving;
        }
    }

    #[inline]
    pub(crate) fn is_leaving_tenant(&self) -> bool {
        self.membership.as_ref().is_some_and(|it| matches!(it.stage, Stage::Leaving))
    }

    /// Leaves `services`, and replaces them by those of the user's tenant. If that fails, they are
    /// the server's, and the client gets the reason for its commands.
    pub(crate) async fn enter_tenant(&mut self, services: &mut Arc<Services>) {
        self.end_transaction(services);
        self.end_pushes(services);
        self.routing.close_links();
        self.rules = Default::default();
        self.found_no_room = false;
        if let Some(tenancy) = &services.tenancy {
            *services = Arc::clone(&tenancy.server);
        }
        self.client.work.join(&services.memory);
        self.membership.take_if(|it| it.wanted.is_none());
        let Some(membership) = &mut self.membership else { return };
        membership.place = None;
        let name = membership.wanted.as_deref().unwrap_or_default();
        match Place::take(services, name, &self.client).await {
            Ok(place) => {
                *services = Arc::clone(&place.services);
                self.client.work.join(&services.memory);
                services.statistics.workers[self.worker].connections.add(1);
                // A new connection is no way round the quota.
                let free_at = services.tenant().map(|tenant| tenant.throttle.free_at());
                membership.resumes_at = free_at.unwrap_or_default();
                membership.place = Some(place);
                membership.stage = Stage::Inside;
            }
            Err(refusal) => membership.stage = Stage::Outside(refusal),
        }
    }
}
