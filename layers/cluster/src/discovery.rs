//! Address discovery: finds the nodes whose addresses have changed, and recognizes a clone.
//!
//! A node is known by its identity, and an address is only a hint. A node greets the hinted address,
//! and both sides note what the other says of itself. So a wrong hint does no harm, and no majority
//! is needed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Error, ErrorKind, Result};
use futures_util::future::{BoxFuture, join_all};
use tokio::time::sleep;

use crate::founding::{greet, refusal};
use crate::peers::{IS_FOREIGN, Peers, Service, WAS_REMOVED};
use crate::wire::{Contacts, Hello, decode};
use crate::{CallError, Cluster, Lane, NodeId};

pub(crate) const IS_CLONE: &str = "this store is a clone";
const SEARCH_PERIOD: Duration = Duration::from_secs(1);
/// After so long without the metadata's leader, a node searches widely.
const SILENCE_MAX: Duration = Duration::from_secs(2);
const CALL_TIME: Duration = Duration::from_millis(700);

/// Whether [`Cluster::open`] has failed because another process runs with the node's identity.
pub fn is_clone(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidArgument && error.to_string().contains(IS_CLONE)
}

/// Where a starting node looks for the others, besides its contacts.
pub(crate) struct Leads<'a> {
    /// They must belong to the node's cluster.
    pub(crate) seeds: &'a [String],
    /// They may belong to any cluster.
    pub(crate) hints: &'a [String],
    /// The node's address in its last run, if that has changed.
    pub(crate) former_address: Option<String>,
}

/// Tells the others of a starting node. It refuses a clone, and a node that all who answer reject.
pub(crate) async fn introduce(peers: &Peers, leads: Leads<'_>) -> Result<()> {
    let hello = peers.hello(0);
    let contacts: Vec<String> = peers.contacts.borrow().addresses.values().cloned().collect();
    let mut others = [&contacts, leads.seeds, leads.hints].concat();
    // The copy of a lone node is a cluster of its own.
    others.extend(leads.former_address.clone().filter(|_| contacts.len() > 1));
    others.retain(|other| *other != hello.address);
    others.sort_unstable();
    others.dedup();
    let has_moved = leads.former_address.is_some();
    if has_moved {
        check_no_twin(peers, &others).await?;
    }

    let mut is_welcome = false;
    let mut rejection = None;
    for (address, answer) in greet(&peers.dialer, &others, &hello).await {
        match answer {
            Ok(twin) if twin.node == hello.node => return Err(refusal_of_clone(&twin)),
            Ok(greeting) => {
                peers.note_greeting(&greeting);
                is_welcome = true;
            }
            Err(CallError::Rejected(why)) => {
                // A stranger may have got the address that a member had.
                let is_member =
                    contacts.contains(address) && !has_moved && !why.contains(IS_FOREIGN);
                if is_member || leads.seeds.contains(address) || why.contains(WAS_REMOVED) {
                    rejection.get_or_insert(why);
                }
            }
            Err(_) => {}
        }
    }
    rejection.filter(|_| !is_welcome).map_or(Ok(()), |why| Err(refusal(why)))
}

/// It greets without a name, so that no node takes a clone's address for that of the original.
async fn check_no_twin(peers: &Peers, addresses: &[String]) -> Result<()> {
    let answers = greet(&peers.dialer, addresses, &Hello::default()).await;
    let mut greetings = answers.into_iter().filter_map(|(_, answer)| answer.ok());
    let twin = greetings.find(|it| it.cluster == peers.identity.cluster && it.node == peers.id());
    twin.map_or(Ok(()), |twin| Err(refusal_of_clone(&twin)))
}

fn refusal_of_clone(twin: &Hello) -> Error {
    refusal(format!("node {} runs at {} already, so {IS_CLONE}", twin.node, twin.address))
}

impl Cluster {
    /// Exchanges addresses with the node of this cluster that listens at `address`.
    ///
    /// # Errors
    /// If no such node answers there.
    pub fn greet<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<(), CallError>> {
        Box::pin(async move {
            let addresses = [address.to_owned()];
            for (_, answer) in greet(&self.peers.dialer, &addresses, &self.peers.hello(0)).await {
                self.peers.note_greeting(&answer?);
            }
            Ok(())
        })
    }

    /// It sends nothing while the leader answers, and has the same addresses as this node.
    pub(crate) async fn search_for_ever(&self, seeds: &[String]) {
        loop {
            sleep(SEARCH_PERIOD).await;
            if self.retirement().is_some() {
                return;
            }
            let mut hints = self.news_in(self.catalog().borrow().contacts());
            if !self.has_heard_leader_within(SILENCE_MAX) {
                hints.extend(self.gather_hints(seeds).await);
            }
            join_all(hints.iter().map(|address| self.greet(address))).await;
        }
    }

    /// The seeds, the addresses at which another node may answer now, and what the others know.
    async fn gather_hints(&self, seeds: &[String]) -> BTreeSet<String> {
        let mut known = self.peers.contacts.borrow().addresses.clone();
        let mut settled = BTreeSet::from_iter(known.remove(&self.id()));
        let mut hints: BTreeSet<String> = seeds.iter().chain(known.values()).cloned().collect();
        let answers = join_all(known.keys().map(|node| self.contacts_of(*node))).await;
        for (address, answer) in known.into_values().zip(answers) {
            if let Some(contacts) = answer {
                hints.extend(self.news_in(contacts));
                settled.insert(address);
            }
        }
        &hints - &settled
    }

    async fn contacts_of(&self, node: NodeId) -> Option<Contacts> {
        let call = self.peers.call(node, Lane::Main, Service::Contacts, Bytes::new(), CALL_TIME);
        decode(call.await.ok()?).ok()
    }

    /// The addresses of other nodes that differ from those known here.
    fn news_in(&self, mut told: Contacts) -> BTreeSet<String> {
        let known = self.peers.contacts.borrow();
        told.addresses.remove(&self.id());
        told.addresses.retain(|node, address| {
            known.addresses.get(node) != Some(address) && !known.removed.contains(node)
        });
        told.addresses.into_values().collect()
    }
}
