//! Finds a way round a cut link. A node that cannot reach another asks the rest for their paths to
//! it. So nodes that are connected in any way all reach each other, and the layers above see whole
//! partitions only. Nothing is sent while all links work.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::link::REST;
use super::{CallError, Class, Link, Peers, Service};
use crate::planted::{self, Fault};
use crate::wire::{Path, decode, encode};
use crate::{NodeId, lock};

/// The nodes that are asked in one round. The second round asks all.
const ASKED_MAX: usize = 8;
/// After so many rounds the node is probably down, and the search slows.
const EAGER_ROUNDS: usize = 8;

/// How a node is reached, unless that is simply by its own link. One task looks after each.
pub(super) enum Reach {
    /// Its link has failed, or is silent.
    Doubtful,
    /// A search has found no path.
    Lost,
    /// The relays, and then the node.
    Detour(Vec<NodeId>),
}

/// Closes a link that was only tried.
struct Closing<'a>(&'a Link);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Peers {
    /// The nodes that are reached through others.
    pub(crate) fn cut_links(&self) -> Vec<NodeId> {
        let reach = lock(&self.reach);
        let detours = reach.iter().filter(|(_, reach)| matches!(reach, Reach::Detour(_)));
        detours.map(|(node, _)| *node).collect()
    }

    /// The relays, if there are any, and then the node.
    pub(super) fn path_to(&self, node: NodeId) -> Vec<NodeId> {
        match lock(&self.reach).get(&node) {
            Some(Reach::Detour(path)) => path.clone(),
            _ => vec![node],
        }
    }

    /// Begins to look after a node, unless that is under way. The link of `class` has failed. It is
    /// the one to try again, since a firewall may keep the other connections and refuse new ones.
    pub(super) fn doubt(self: &Arc<Self>, node: NodeId, class: Class) {
        if let Entry::Vacant(vacancy) = lock(&self.reach).entry(node)
            && !planted::is(Fault::NoRelay)
        {
            vacancy.insert(Reach::Doubtful);
            self.runtime.spawn(Arc::clone(self).look_after(node, class));
        }
    }

    /// The path on which a node has just answered. It gets less time than the asker gives its own
    /// link, so a node that was only slow gets no detour.
    pub(super) async fn tell_path(self: Arc<Self>, request: Bytes) -> Result<Bytes, String> {
        let node = decode(request).map_err(|error| error.to_string())?;
        if self.is_lost(node) {
            return Err(format!("node {node} does not answer"));
        }
        let time = self.election_time / 2;
        let ping = self.call_in(node, Class::Control, Service::Ping, Bytes::new(), time);
        ping.await.map_err(|error| error.to_string())?;
        Ok(encode(&Path { nodes: self.path_to(node) }))
    }

    async fn look_after(self: Arc<Self>, node: NodeId, class: Class) {
        while let Some(path) = self.search(node, class).await {
            tracing::warn!(node, ?path, "the link to a node is cut; its calls take a detour");
            self.reroute(node, Reach::Detour(path));
            tokio::select! {
                () = self.await_silence(node) => self.reroute(node, Reach::Lost),
                () = self.await_direct_link(node) => {
                    tracing::info!(node, "the link to a node works again");
                    lock(&self.reach).insert(node, Reach::Doubtful);
                    self.take_links(node).iter().for_each(|link| link.retire());
                }
            }
        }
        lock(&self.reach).remove(&node);
    }

    /// `None` once the node answers by its own link, or is removed.
    async fn search(self: &Arc<Self>, node: NodeId, class: Class) -> Option<Vec<NodeId>> {
        for round in (0..).take_while(|_| !self.is_removed(node)) {
            let inquiry = async {
                // Most failed links are simply opened again.
                sleep(2 * REST).await;
                tokio::join!(self.ask_for_paths(node, round), sleep(self.election_time)).0
            };
            let path = tokio::select! {
                biased;
                () = self.await_answer(node, class) => return None,
                path = inquiry => path,
            };
            if path.is_some() {
                return path;
            }
            lock(&self.reach).insert(node, Reach::Lost);
            if round >= EAGER_ROUNDS {
                sleep(self.election_time).await;
            }
        }
        None
    }

    /// The shortest path without a circle.
    async fn ask_for_paths(self: &Arc<Self>, node: NodeId, round: usize) -> Option<Vec<NodeId>> {
        let mut others = self.nodes();
        others.retain(|other| ![node, self.id()].contains(other) && !self.is_lost(*other));
        let count = if round == 1 { others.len() } else { others.len().min(ASKED_MAX) };
        let first = (self.id() as usize + round * ASKED_MAX).checked_rem(others.len())?;
        others.rotate_left(first);
        let answers = join_all(others[..count].iter().map(|relay| self.ask_for_path(*relay, node)));
        let is_simple = |path: &Vec<NodeId>| {
            let mut seen = BTreeSet::from([self.id()]);
            path.iter().all(|node| seen.insert(*node))
        };
        answers.await.into_iter().flatten().filter(is_simple).min_by_key(Vec::len)
    }

    async fn ask_for_path(self: &Arc<Self>, relay: NodeId, node: NodeId) -> Option<Vec<NodeId>> {
        let time = self.election_time;
        let answer = self.call_in(relay, Class::Control, Service::Path, encode(&node), time).await;
        let onward: Path = decode(answer.ok()?).ok()?;
        Some([self.path_to(relay), onward.nodes].concat())
    }

    /// A rejection counts, since it would be the same on any path. So does any byte on an open link,
    /// since the ping may wait behind data.
    async fn await_answer(self: &Arc<Self>, node: NodeId, class: Class) {
        while let Ok(link) = self.link(node, class) {
            let heard = link.bytes_heard();
            let answer = link.call(Service::Ping, Bytes::new(), self.election_time / 2).await;
            let is_heard = link.greeting().is_some() && link.bytes_heard() != heard;
            if is_heard || matches!(answer, Err(CallError::Rejected(_))) {
                return;
            }
            sleep(REST).await;
        }
    }

    /// Also ends when this node has retired, or the other is removed.
    async fn await_silence(self: &Arc<Self>, node: NodeId) {
        let time = self.connect_time(&self.path_to(node));
        while self.check_not_retired().is_ok()
            && !self.is_removed(node)
            && timeout(time, self.await_answer(node, Class::Control)).await.is_ok()
        {
            sleep(self.election_time / 2).await;
        }
    }

    /// The link must answer twice, so that one that flaps is left alone.
    async fn await_direct_link(self: &Arc<Self>, node: NodeId) {
        let time = self.election_time;
        loop {
            sleep(time).await;
            let Ok(link) = self.open_link(node, vec![node]) else { continue };
            let _closing = Closing(&link);
            _ = link.call(Service::Ping, Bytes::new(), time).await;
            sleep(time).await;
            if link.call(Service::Ping, Bytes::new(), time / 2).await.is_ok() {
                return;
            }
        }
    }

    /// Whether a search has found no path to the node.
    pub(crate) fn is_lost(&self, node: NodeId) -> bool {
        matches!(lock(&self.reach).get(&node), Some(Reach::Lost))
    }

    /// Fails the calls that wait on the former path.
    fn reroute(&self, node: NodeId, reach: Reach) {
        lock(&self.reach).insert(node, reach);
        self.take_links(node).iter().for_each(|link| link.close());
    }
}
