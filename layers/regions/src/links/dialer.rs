//! Dials the servers of each region until all its slots have a link.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};

use super::Primary;
use super::message::Rank;
use super::primary::State;
use crate::Result;
use crate::crdt::Writer;
use crate::state::{About, failure};

const DELAY_MIN: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(1);
const ADDRESSES_MAX: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    region: String,
    address: String,
    is_given: bool,
}

/// The dials of one address.
#[derive(Default)]
struct Attempts {
    /// The dial or link that runs. It ends with the writer that it has found.
    running: Option<oneshot::Receiver<Writer>>,
    found: Option<Writer>,
    started: Duration,
    delay: Duration,
}

impl Attempts {
    fn note_end(&mut self, now: Duration) {
        let Some(outcome) = self.running.as_mut().map(oneshot::Receiver::try_recv) else { return };
        if outcome == Err(TryRecvError::Empty) {
            return;
        }
        self.running = None;
        self.found = outcome.ok();
        if now > self.started + DELAY_MAX {
            self.delay = Duration::ZERO;
        }
    }
}

impl Primary {
    pub(super) async fn keep_dialing(self: &Arc<Self>) -> Result<()> {
        let mut all: BTreeMap<Target, Attempts> = BTreeMap::new();
        let mut redials = 0;
        loop {
            self.dial_due(&mut all, &mut redials);
            tokio::time::sleep(DELAY_MIN).await;
        }
    }

    pub(crate) fn take_proof_of_rival(&self) -> bool {
        self.state().rivals.take_proof()
    }

    fn dial_due(self: &Arc<Self>, all: &mut BTreeMap<Target, Attempts>, redials: &mut u64) {
        let now = self.now();
        let state = self.state();
        let is_urgent = std::mem::replace(redials, state.redials) != state.redials;
        let targets = state.targets();
        for attempts in all.values_mut() {
            attempts.note_end(now);
            if is_urgent {
                attempts.delay = Duration::ZERO;
            }
        }
        // The delay outlasts a link that fails at once.
        all.retain(|target, it| {
            it.running.is_some() || now < it.started + 2 * DELAY_MAX || targets.contains(target)
        });
        for target in targets {
            let attempts = all.entry(target.clone()).or_default();
            let is_due = attempts.running.is_none() && now >= attempts.started + attempts.delay;
            if is_due && !state.reaches(&target, attempts.found) {
                attempts.started = now;
                attempts.delay = (attempts.delay * 2).clamp(DELAY_MIN, DELAY_MAX);
                attempts.running = Some(self.spawn_dial(target));
            }
        }
    }

    fn spawn_dial(self: &Arc<Self>, target: Target) -> oneshot::Receiver<Writer> {
        let (end, ended) = oneshot::channel();
        let primary = Arc::clone(self);
        self.tasks.spawn(Box::pin(async move {
            match primary.dial(&target).await {
                Ok(writer) => drop(end.send(writer)),
                Err(error) => primary.report(Some(&target.region), &error),
            }
        }));
        ended
    }

    async fn dial(&self, target: &Target) -> Result<Writer> {
        let Target { region, address, is_given } = target;
        let rank = Rank { is_given: *is_given, dialer: self.local.writer() };
        let meeting = self.meet(address, region, Some(rank)).await?;
        let peer = &meeting.peer;
        if peer.name != *region {
            return Err(failure(format!("the server at {address} is of region {}", peer.name)));
        }
        self.state().rivals.note(&meeting.own, peer, self.now());
        self.learn_from(peer).await?;
        self.update(&|record| {
            let routes = record.routes.get_mut(region).into_iter().flatten();
            for route in routes.filter(|route| route.address == *address) {
                route.announced.clone_from(&peer.servers.own);
            }
            Ok(())
        })
        .await?;
        let writer = peer.writer;
        self.link(meeting, rank).await?;
        Ok(writer)
    }
}

impl State {
    /// Returns the known addresses of a region. Given ones come first, and replace those that
    /// their servers announce.
    pub(super) fn addresses_of(&self, region: &str) -> Vec<String> {
        let record = &self.record;
        let about = record.mesh.members.get(region).map(|member| &member.about);
        let gossiped = about.into_iter().flat_map(|about: &About| &about.addresses);
        let told = self.contacts.get(region).into_iter().flat_map(|contact| &contact.addresses);
        let given = record.routes_to(region).iter().map(|route| route.address.clone());
        let mut addresses: Vec<String> = given.collect();
        for announced in told.chain(gossiped).take(ADDRESSES_MAX) {
            if record.route(region, announced) == announced && !addresses.contains(announced) {
                addresses.push(announced.clone());
            }
        }
        addresses
    }

    /// A removed region dials too: so all its shards learn when it is added again.
    fn targets(&self) -> Vec<Target> {
        let record = &self.record;
        if self.slots.is_empty() || record.is_alone() {
            return Vec::new();
        }
        let members = record.mesh.members.keys().filter(|name| record.mesh.has(name));
        let regions = members.filter(|name| **name != record.name && !self.paused.contains(*name));
        regions.flat_map(|region| self.targets_in(region)).collect()
    }

    fn targets_in(&self, region: &str) -> Vec<Target> {
        let is_covered = self.sessions.cover(region, &|session| session.link().is_some());
        let routes = self.record.routes_to(region);
        let mut targets = Vec::new();
        for address in self.addresses_of(region) {
            let route = routes.iter().find(|route| route.address == address);
            let announced = route.map_or(&address, |route| &route.announced);
            let mut links = self.sessions.of(region).filter_map(|session| session.link());
            let is_needed = match links.find(|link| link.peer.servers.own == *announced) {
                // The other side has dialed past the operator's proxy.
                Some(link) => *announced != address && !link.rank.is_given,
                None => !is_covered,
            };
            if is_needed {
                let is_given = *announced != address;
                targets.push(Target { region: region.to_owned(), address, is_given });
            }
        }
        targets
    }

    /// Returns whether the writer at an address is linked through another one that is as good.
    fn reaches(&self, target: &Target, found: Option<Writer>) -> bool {
        let mut links = self.sessions.of(&target.region).filter_map(|session| session.link());
        links.any(|link| Some(link.peer.writer) == found && link.rank.is_given >= target.is_given)
    }
}
