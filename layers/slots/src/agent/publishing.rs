//! Takes the messages of pub/sub to the other servers: in their order, and at most once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::Cluster;
use tokio::runtime::Handle;

use super::Agent;
use super::calls::call;
use crate::wire::call::Subject;
use crate::wire::{Publication, Publications};
use crate::{NodeId, lock};

/// The messages that may wait for one server. Later ones do not reach it.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// With more than these, publishers wait. A server that hangs must not stop them for good.
const PACED_BYTES: usize = 4 << 20;
const PACING_PAUSE: Duration = Duration::from_millis(1);
const PACING_PAUSES_MAX: usize = 100;
const CALL_BYTES: usize = 1 << 20;
const CALL_TIME: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Outboxes {
    /// Absent between two clusters.
    open: Mutex<Option<Arc<Post>>>,
    dropped: Arc<AtomicU64>,
}

struct Post {
    cluster: Arc<Cluster>,
    runtime: Handle,
    /// A server has an outbox while a task sends to it.
    outboxes: Mutex<BTreeMap<NodeId, Outbox>>,
    dropped: Arc<AtomicU64>,
}

#[derive(Default)]
struct Outbox {
    messages: VecDeque<Publication>,
    bytes: usize,
}

fn bytes_of(message: &Publication) -> usize {
    size_of::<Publication>() + message.channel.len() + message.text.len() + message.tenant.len()
}

impl Outboxes {
    pub(super) fn open(&self, cluster: &Arc<Cluster>) {
        *lock(&self.open) = Some(Arc::new(Post {
            cluster: Arc::clone(cluster),
            runtime: Handle::current(),
            outboxes: Mutex::default(),
            dropped: Arc::clone(&self.dropped),
        }));
    }

    pub(super) fn close(&self) {
        *lock(&self.open) = None;
    }
}

impl Agent {
    /// Sends a message to all other servers, or a sharded one to those of this shard.
    pub fn publish(&self, is_sharded: bool, channel: &[u8], text: &[u8]) {
        self.publish_for("", is_sharded, channel, text);
    }

    /// Like [`publish`](Self::publish), for the subscribers of a tenant. The default one has no name.
    pub fn publish_for(&self, tenant: &str, is_sharded: bool, channel: &[u8], text: &[u8]) {
        let Some(post) = lock(&self.outboxes.open).clone() else { return };
        let view = self.gate.view();
        let shard = view.server().map(|server| server.shard);
        let others = view.map.servers.values().filter(|it| it.node != view.node && !it.is_failed);
        let channel = Bytes::copy_from_slice(channel);
        let text = Bytes::copy_from_slice(text);
        let message = Publication { is_sharded, channel, text, tenant: tenant.to_owned() };
        let mut outboxes = lock(&post.outboxes);
        for server in others.filter(|it| !is_sharded || Some(it.shard) == shard) {
            let outbox = outboxes.entry(server.node).or_insert_with(|| {
                post.runtime.spawn(Arc::clone(&post).send_to(server.node));
                Outbox::default()
            });
            if outbox.bytes > WAITING_BYTES_MAX {
                post.dropped.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            outbox.bytes += bytes_of(&message);
            outbox.messages.push_back(message.clone());
        }
    }

    /// Waits a while if messages come faster than some server takes them.
    pub async fn pace_publisher(&self) {
        let Some(post) = lock(&self.outboxes.open).clone() else { return };
        for _ in 0..PACING_PAUSES_MAX {
            if lock(&post.outboxes).values().all(|outbox| outbox.bytes <= PACED_BYTES) {
                return;
            }
            tokio::time::sleep(PACING_PAUSE).await;
        }
    }

    /// How many messages may not have reached a server.
    pub fn dropped_publications(&self) -> u64 {
        self.outboxes.dropped.load(Ordering::Relaxed)
    }
}

impl Post {
    async fn send_to(self: Arc<Self>, node: NodeId) {
        while let Some(all) = self.take(node) {
            let count = all.len() as u64;
            let (all, of_tenants) = all.into_iter().partition(|it| it.tenant.is_empty());
            let subject = Subject::Publications(Publications { all, of_tenants });
            if call(&self.cluster, node, subject, CALL_TIME).await.is_err() {
                self.dropped.fetch_add(count, Ordering::Relaxed);
            }
        }
    }

    /// The next messages. Without any, the outbox ends.
    fn take(&self, node: NodeId) -> Option<Vec<Publication>> {
        let mut outboxes = lock(&self.outboxes);
        let outbox = outboxes.get_mut(&node)?;
        let kept_bytes = outbox.bytes.saturating_sub(CALL_BYTES);
        let mut taken = Vec::new();
        while outbox.bytes > kept_bytes
            && let Some(message) = outbox.messages.pop_front()
        {
            outbox.bytes -= bytes_of(&message);
            taken.push(message);
        }
        if taken.is_empty() {
            outboxes.remove(&node);
            return None;
        }
        Some(taken)
    }
}
