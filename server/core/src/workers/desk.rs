//! [`Desk`]: what the connections of one tenant share on one worker.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use ferrokit_redis::Tally;

use super::fair_share::{FairShare, TenantShare};
use super::hot_keys::HotKeys;
use crate::commands::Services;
use crate::statistics::counters::WorkerStats;
use crate::tenants::heaviness::TimeTaken;

pub(crate) struct Desk {
    pub services: Arc<Services>,
    pub(super) hot_keys: HotKeys,
    pub(super) share: Rc<TenantShare>,
    pub(super) time_taken: TimeTaken,
    worker: usize,
}

impl Desk {
    /// The tenant's counters for this worker.
    #[inline]
    pub(crate) fn stats(&self) -> &WorkerStats {
        &self.services.statistics.workers[self.worker]
    }

    /// The server counts the changes of all tenants, since its saves cover them all.
    pub(crate) fn count(&self, tally: &Tally) {
        self.stats().add(tally);
        if let Some(tenancy) = &self.services.tenancy {
            tenancy.server.statistics.workers[self.worker].add(tally);
        }
    }
}

/// The desks of a worker. That of a tenant lasts as long as it has a connection here.
pub(super) struct Desks {
    pub(super) of_server: Rc<Desk>,
    /// By the address of their services, which a living desk keeps from being reused.
    of_tenants: RefCell<HashMap<usize, Weak<Desk>>>,
}

impl Desks {
    pub(crate) fn new(server: &Arc<Services>, worker: usize, fair_share: &FairShare) -> Self {
        let services = Arc::clone(server);
        let share = Rc::clone(&fair_share.of_server);
        let of_server = Rc::new(Desk {
            services,
            hot_keys: HotKeys::default(),
            share,
            time_taken: TimeTaken::default(),
            worker,
        });
        Self { of_server, of_tenants: RefCell::default() }
    }

    pub(crate) fn of(&self, services: &Arc<Services>) -> Rc<Desk> {
        if services.tenancy.is_none() {
            return Rc::clone(&self.of_server);
        }
        let address = Arc::as_ptr(services).addr();
        let mut desks = self.of_tenants.borrow_mut();
        if let Some(desk) = desks.get(&address).and_then(Weak::upgrade) {
            return desk;
        }
        if desks.len() == desks.capacity() {
            desks.retain(|_, desk| desk.strong_count() > 0);
        }
        let desk = Rc::new(Desk {
            services: Arc::clone(services),
            hot_keys: self.of_server.hot_keys.with_same_rounds(),
            share: Rc::default(),
            time_taken: TimeTaken::default(),
            worker: self.of_server.worker,
        });
        desks.insert(address, Rc::downgrade(&desk));
        desk
    }
}
