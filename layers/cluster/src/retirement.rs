//! Retirement: a node that was removed, or whose twin runs, stops its replicas and falls silent.
//!
//! A removal is stored, so the node never starts again. The node also asks which others were removed,
//! and refuses those. So the news reaches removed nodes that can reach no member.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::Result;
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::Cluster;
use crate::discovery::IS_CLONE;
use crate::founding::{call_unnamed, refusal};
use crate::peers::{Service, removal_notice};
use crate::store::Store;
use crate::wire::{Contacts, decode};

const REMOVAL_KEY: &[u8] = b"removal";
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn check_not_removed(store: &Store) -> Result<()> {
    store.get(REMOVAL_KEY).await?.map_or(Ok(()), |why| Err(refusal(why)))
}

impl Cluster {
    /// Why this process takes no part in the cluster any more. The program must refuse its clients.
    pub fn retirement(&self) -> Option<&str> {
        self.peers.retirement.get().map(String::as_str)
    }

    /// Completes with the [`retirement`](Self::retirement).
    pub async fn retired(&self) -> &str {
        self.peers.retirement.wait().await
    }

    /// Waits until the others follow another running process with this node's identity, and then
    /// retires. Without this call, the process stays without a vote until its twin has ended.
    pub async fn yield_to_twin(&self) {
        let witness = self.groups.await_twin().await;
        let node = self.id();
        _ = self.peers.retirement.set(format!(
            "node {witness} hears another process as node {node}, so {IS_CLONE}: stop this one, and let it join with an empty store"
        ));
    }

    pub(crate) async fn retire_when_due(&self) {
        let mut contacts = self.peers.contacts.subscribe();
        tokio::select! {
            _ = self.retired() => {}
            _ = contacts.wait_for(|it| it.removed.contains(&self.id())) => {
                _ = self.peers.retirement.set(removal_notice(self.id()));
            }
        }
        let why = self.retired().await.to_owned();
        tracing::error!(why, "this node serves no longer");
        if !self.is_removed() {
            return self.groups.halt().await;
        }
        let remember = async {
            while self.store.save(REMOVAL_KEY, &why).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        };
        tokio::join!(self.groups.halt(), remember, self.learn_removals());
    }

    /// Asks until a node has answered that knows of this one's removal.
    async fn learn_removals(&self) {
        while !self.peers.is_removed(self.id()) {
            let mut addresses = self.peers.contacts.borrow().addresses.clone();
            addresses.remove(&self.id());
            join_all(addresses.values().map(|address| self.learn_removals_at(address))).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn learn_removals_at(&self, address: &str) {
        let call = call_unnamed(&self.peers.dialer, address, Service::Contacts, Bytes::new());
        if let Ok((greeting, answer)) = call.await
            && greeting.cluster == self.cluster_id()
            && let Ok(Contacts { removed, .. }) = decode(answer)
        {
            self.peers.learn(BTreeMap::new(), &removed);
        }
    }
}
