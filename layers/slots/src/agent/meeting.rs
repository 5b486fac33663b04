//! How two clusters become one. One of them is a single server, which gives up its own Raft group,
//! and joins the other with its slots.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::member::State;
use ferrokit_cluster::{CallError, Cluster};
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep, timeout};

use super::calls::Fault;
use super::{Agent, READY_TIME};
use crate::leader::{check_claim, check_protocols};
use crate::wire::request::Order;
use crate::wire::visit::Purpose;
use crate::wire::{Claim, Introduction, Slots, Visit, decode, encode};
use crate::{MapError, lock, refuse};

const VISIT_TIME: Duration = Duration::from_secs(5);
/// A server that has welcomed another does not count as alone for so long.
const EXPECTING_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX_MILLIS: u64 = 200;
const SEEDS_PERIOD: Duration = Duration::from_millis(500);
const REMOVAL_TIME: Duration = Duration::from_secs(5);

/// What keeps two servers from joining each other at once.
#[derive(Default)]
pub(super) struct Company {
    is_leaving: bool,
    expects_until: Duration,
    /// The operator has taken this server out of its cluster.
    ignores_seeds: bool,
}

impl Company {
    pub(super) fn settle(&mut self) {
        self.is_leaving = false;
        // A server that was welcomed has joined the previous cluster.
        self.expects_until = Duration::ZERO;
    }
}

/// The intent to leave, which is taken back unless it is kept.
struct Leaving<'a>(&'a Agent, bool);

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        lock(&self.0.company).is_leaving = self.1;
    }
}

pub(super) fn host_of(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned()
}

impl Agent {
    /// Makes one cluster of this server's and that of the server at a peer address. Two servers
    /// of one cluster exchange their addresses, which needs no majority.
    ///
    /// # Errors
    /// If the other does not answer, if neither is alone, or if keys would be lost.
    pub fn meet<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<(), MapError>> {
        Box::pin(async move {
            if self.greet(address).await {
                return Ok(());
            }
            let deadline = Instant::now() + READY_TIME;
            let mut has_answered = false;
            loop {
                let met = match self.visit(address, Purpose::Look).await {
                    Ok(other) => {
                        has_answered = true;
                        // Either server may still be starting, and a majority may need this greeting.
                        tokio::select! {
                            biased;
                            admitted = self.await_admission() => admitted?,
                            () = self.greet_until_answered(address) => return Ok(()),
                        }
                        self.try_to_meet(address, other).await
                    }
                    // Its links end while it changes its cluster, perhaps for this one.
                    Err(fault) if has_answered => Err(Fault::busy(fault.why)),
                    Err(fault) => Err(fault),
                };
                match met {
                    Err(fault) if fault.is_busy && Instant::now() < deadline => {
                        let chance = self.config.host.env.random.next_u64();
                        sleep(Duration::from_millis(chance % RETRY_PAUSE_MAX_MILLIS)).await;
                    }
                    met => break met?,
                }
            }
            self.await_admission().await
        })
    }

    /// Exchanges addresses with a server of this cluster. Returns whether one has answered.
    async fn greet(&self, address: &str) -> bool {
        let Ok(cluster) = self.current_cluster() else { return false };
        cluster.greet(address).await.is_ok()
    }

    async fn greet_until_answered(&self, address: &str) {
        while !self.greet(address).await {
            sleep(Duration::from_millis(RETRY_PAUSE_MAX_MILLIS)).await;
        }
    }

    /// Leaves the cluster for one of its own, without slots. The store must have no keys by then.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn reset(&self, takes_new_name: bool) -> Result<(), MapError> {
        lock(&self.company).ignores_seeds = true;
        self.suspend();
        if let Ok(cluster) = self.current_cluster()
            && cluster.nodes().len() > 1
            && timeout(REMOVAL_TIME, self.be_removed(&cluster)).await.is_err()
        {
            tracing::warn!("the cluster has not let this server go: forget it there");
        }
        let name = if takes_new_name { self.config.new_name() } else { self.name() };
        let stored = self.change_record(|record| {
            record.name = name;
            record.is_leaving = true;
            record.joining.clear();
            record.origin = None;
            record.claim = Some(Slots::default());
        });
        stored.await.map_err(Fault::from)?;
        self.wants_restart.notify_one();
        self.await_admission().await
    }

    /// Removes a server. It completes when the Raft group does not need that one's vote, so that it
    /// can be stopped.
    ///
    /// # Errors
    /// As [`order`](Self::order).
    pub async fn forget(&self, name: &str) -> Result<(), MapError> {
        self.order(Order::Forget(name.to_owned())).await?;
        let map = self.map();
        let Some((node, _)) = map.forgotten.iter().rfind(|(_, it)| *it == name) else {
            return Ok(());
        };
        let mut catalogs = self.current_cluster()?.catalog();
        let removed =
            catalogs.wait_for(|it| it.member(*node).is_none_or(|it| it.state() == State::Removed));
        timeout(READY_TIME, removed).await.map(drop).map_err(|_| MapError::Unavailable)
    }

    /// The Raft group may need this server's vote until it has found another voter.
    async fn be_removed(&self, cluster: &Cluster) {
        let mut catalogs = cluster.catalog();
        let is_removed = |catalog: &ferrokit_cluster::Catalog| {
            catalog.member(cluster.id()).is_some_and(|member| member.state() == State::Removed)
        };
        while !is_removed(&catalogs.borrow_and_update()) && !cluster.is_removed() {
            if self.gate.view().server().is_some() {
                _ = self.ask_leader(Order::Forget(self.name())).await;
            }
            _ = timeout(SEEDS_PERIOD / 10, catalogs.changed()).await;
        }
    }

    pub(super) async fn meet_seeds(&self) {
        let mut last_fault = String::new();
        while !self.config.seeds.is_empty() {
            if self.await_admission().await.is_err() {
                continue;
            }
            let is_wanted = self.map().servers.len() == 1 && !lock(&self.company).ignores_seeds;
            if !is_wanted {
                return;
            }
            if let Err(Fault { why, is_busy: false }) = self.join_a_seed().await
                && why != last_fault
            {
                tracing::warn!(why, "the server has joined no seed yet");
                last_fault = why;
            }
            sleep(SEEDS_PERIOD).await;
        }
    }

    /// Only the first seed takes a server while it is alone, so no two clusters arise.
    async fn join_a_seed(&self) -> Result<(), Fault> {
        let seeds = &self.config.seeds;
        let looks = join_all(seeds.iter().map(|seed| self.visit(seed, Purpose::Look))).await;
        let with_company = looks.iter().position(|it| it.as_ref().is_ok_and(|it| !it.is_alone));
        let index = with_company.unwrap_or(0);
        let Some(look) = looks.into_iter().nth(index) else { return Ok(()) };
        if look?.cluster == self.current_cluster()?.cluster_id() {
            return Ok(());
        }
        self.join(&seeds[index]).await
    }

    async fn try_to_meet(&self, address: &str, other: Introduction) -> Result<(), Fault> {
        if other.cluster == self.current_cluster()?.cluster_id() {
            Ok(())
        } else if self.is_alone()? {
            self.join(address).await
        } else if other.is_alone {
            self.visit(address, Purpose::Invite).await.map(drop)
        } else if self.map().servers.len() == 1 {
            Err(Fault::busy("another server is joining this one"))
        } else {
            Err(Fault::new("Both servers are in clusters with others, which do not merge"))
        }
    }

    fn is_alone(&self) -> Result<bool, MapError> {
        let is_expecting = self.now() < lock(&self.company).expects_until;
        Ok(self.current_cluster()?.nodes().len() == 1 && !is_expecting)
    }

    async fn join(&self, address: &str) -> Result<(), Fault> {
        let mut leaving = self.begin_to_leave()?;
        self.visit(address, Purpose::Join).await?;
        self.suspend();
        let slot_bounds =
            self.gate.view().shard().map(|it| it.slot_bounds.clone()).unwrap_or_default();
        let stored = self.change_record(|record| {
            record.is_leaving = true;
            record.joining = address.to_owned();
            record.claim = Some(Slots { slot_bounds });
            record.toward = host_of(address);
        });
        let stored = stored.await;
        tracing::info!(address, "the server joins a cluster");
        leaving.1 = true;
        self.wants_restart.notify_one();
        Ok(stored?)
    }

    fn begin_to_leave(&self) -> Result<Leaving<'_>, Fault> {
        let is_alone = self.is_alone()?;
        let mut company = lock(&self.company);
        if !is_alone || company.is_leaving || self.now() < company.expects_until {
            return Err(Fault::busy("the server is meeting another one"));
        }
        company.is_leaving = true;
        Ok(Leaving(self, false))
    }

    pub(super) async fn visit(
        &self,
        address: &str,
        purpose: Purpose,
    ) -> Result<Introduction, Fault> {
        let dialed_host = host_of(address);
        let slot_bounds =
            self.gate.view().shard().map(|it| it.slot_bounds.clone()).unwrap_or_default();
        let has_keys = purpose == Purpose::Join && self.data.has_keys().await?;
        let profile =
            if purpose == Purpose::Join { self.data.profile(&dialed_host) } else { self.profile() };
        let visit = Visit {
            purpose: purpose.into(),
            peer_address: profile.peer_address(),
            dialed_host,
            claim: Some(Claim { slot_bounds, has_keys, ..Claim::default() }),
            oldest_protocol: *self.config.protocols.start(),
            newest_protocol: *self.config.protocols.end(),
        };
        let config = self.cluster_config(Bytes::new(), vec![address.to_owned()]);
        let reply = ferrokit_cluster::visit(&config, address, encode(&visit), VISIT_TIME).await;
        let reply = reply.map_err(|error| match error {
            CallError::Rejected(why) => Fault::new(why),
            CallError::NotTaken(why) if purpose == Purpose::Look => Fault::new(why),
            // It may have been changing its cluster.
            CallError::NotTaken(why) | CallError::Lost(why) => Fault::busy(why),
        })?;
        Ok(decode(Fault::or_answer_in(reply)?)?)
    }

    pub(super) async fn receive_visit(&self, visit: Visit) -> Result<Bytes, Fault> {
        let cluster = self.current_cluster()?;
        let is_alone = self.is_alone()?;
        match visit.purpose() {
            Purpose::Look => {}
            Purpose::Join => self.welcome(&cluster, &visit).await?,
            Purpose::Invite => self.join(&visit.peer_address).await?,
        }
        Ok(encode(&Introduction {
            cluster: cluster.cluster_id(),
            is_alone,
            name: self.name(),
            run_id: self.run_id,
        }))
    }

    async fn welcome(&self, cluster: &Cluster, visit: &Visit) -> Result<(), Fault> {
        if !lock(&self.state).is_admitted {
            return Err(Fault::busy("the other server is not in its cluster yet"));
        }
        let map = self.map();
        check_protocols(&map, visit.oldest_protocol..=visit.newest_protocol)?;
        check_claim(&map, &visit.claim.clone().unwrap_or_default())?;
        let is_there =
            |it: &&crate::wire::Server| it.profile().peer_address() == visit.peer_address;
        if let Some(occupant) = map.servers.values().find(is_there) {
            let name = &occupant.name;
            refuse::<()>(format!(
                "The cluster knows this address as {name}: send it CLUSTER FORGET {name}"
            ))?;
        }
        if cluster.nodes().len() == 1
            && self.data.profile(&visit.dialed_host).host != self.profile().host
        {
            return self.learn_own_host(&visit.dialed_host).await;
        }
        let mut company = lock(&self.company);
        if company.is_leaving {
            return Err(Fault::busy("the other server is meeting a third one"));
        }
        company.expects_until = self.now() + EXPECTING_TIME;
        Ok(())
    }

    /// A server that has been alone has not known under which address others reach it.
    async fn learn_own_host(&self, dialed_host: &str) -> Result<(), Fault> {
        let mut leaving = self.begin_to_leave()?;
        self.change_record(|record| dialed_host.clone_into(&mut record.toward)).await?;
        leaving.1 = true;
        self.wants_restart.notify_one();
        Err(Fault::busy("the other server is learning its address"))
    }
}
