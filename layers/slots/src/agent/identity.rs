//! One process for each identity: how a server recognizes that its directory is a clone.
//!
//! The map names one run of each server. A new run first looks for that one. If it answers, or if the
//! map names a later run, this process gives the identity up, and joins again as a replica.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::Cluster;
use ferrokit_engine::Result;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::Agent;
use super::calls::Fault;
use crate::lock;
use crate::wire::visit::Purpose;
use crate::wire::{Introduction, Origin, Predecessor, Server, Slots};

const LOOK_TIME: Duration = Duration::from_millis(700);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The system's text for an address at which nothing listens. The transport keeps only that text.
const NO_LISTENER: &str = "Connection refused";

impl Agent {
    /// Returns the run that this one replaces. It does not return if the server is a clone.
    pub(super) async fn check_identity(&self) -> Result<Option<Predecessor>> {
        let view = self.gate.view();
        let Some(known) = view.server().filter(|it| it.run_id != self.run_id) else {
            return Ok(None);
        };
        let run = lock(&self.record).run;
        if lock(&self.state).is_admitted {
            return if known.run > run { self.restart_as_clone().await } else { Ok(None) };
        }
        let predecessor = match view.map.servers.len() {
            // The copy of a lone server is a cluster of its own.
            1 => Some(Predecessor { run_id: known.run_id, has_ended: true }),
            _ => self.look_for(known).await,
        };
        if predecessor.is_none() {
            return self.restart_as_clone().await;
        }
        if known.run >= run {
            tracing::warn!("the directory is an older copy: the server has run since it was made");
            self.change_record(|record| record.run = known.run + 1).await?;
        }
        Ok(predecessor)
    }

    /// `None` if that run answers.
    async fn look_for(&self, known: &Server) -> Option<Predecessor> {
        let address = known.profile().peer_address();
        let has_ended = match self.look_at(&address).await {
            Ok(other) if other.name == known.name && other.run_id == known.run_id => return None,
            Ok(_) => true,
            Err(fault) => {
                fault.why.contains(NO_LISTENER) || address == self.profile().peer_address()
            }
        };
        Some(Predecessor { run_id: known.run_id, has_ended })
    }

    async fn look_at(&self, address: &str) -> Result<Introduction, Fault> {
        let look = timeout(LOOK_TIME, self.visit(address, Purpose::Look)).await;
        look.unwrap_or_else(|_| Err(Fault::busy("no answer")))
    }

    async fn restart_as_clone<T>(&self) -> Result<T> {
        self.suspend();
        self.give_up_identity().await?;
        self.wants_restart.notify_one();
        std::future::pending().await
    }

    /// Records that the server joins its cluster again under another name. The keys stay.
    pub(super) async fn give_up_identity(&self) -> Result<()> {
        let config = self.cluster_config(Bytes::new(), Vec::new());
        let (identity, contacts) = Cluster::stored_membership(&config).await?.unwrap_or_default();
        let addresses = contacts.addresses.into_values().collect();
        let origin = Origin { name: self.name(), cluster: identity.cluster, addresses };
        let name = self.config.new_name();
        tracing::warn!(
            old_id = origin.name,
            new_id = name,
            "another server runs on a copy of this directory: this one joins again as a replica"
        );
        let stored = self.change_record(|record| {
            record.name = name;
            record.is_leaving = true;
            record.joining.clear();
            record.claim = Some(Slots::default());
            record.origin = Some(origin);
        });
        stored.await
    }

    /// The peer address of a server of the cluster that a clone comes from.
    pub(super) async fn find_cluster_of(&self, origin: &Origin) -> String {
        let mut addresses = [origin.addresses.as_slice(), &self.config.seeds].concat();
        addresses.retain(|address| *address != self.profile().peer_address());
        loop {
            let looks = join_all(addresses.iter().map(|address| self.look_at(address))).await;
            let is_member = |look: &Result<Introduction, Fault>| {
                look.as_ref().is_ok_and(|it| it.cluster == origin.cluster)
            };
            if let Some(index) = looks.iter().position(is_member) {
                return addresses.swap_remove(index);
            }
            let why = "This clone finds no server of its cluster: name one in cluster-seeds";
            if lock(&self.state).refusal.replace(why.into()).is_none() {
                tracing::error!(why, "the server cannot join yet");
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
