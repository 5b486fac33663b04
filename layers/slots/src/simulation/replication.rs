//! The model's replication. A replica syncs what it acknowledges, as if clients sent WAITAOF.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_cluster::{Network, Socket};
use futures_util::StreamExt;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::model::{Ack, Model, State};
use super::network::Sockets;
use super::store::{Change, Store};
use crate::wire::Profile;
use crate::{Duty, join_address, lock};

const HEARTBEAT_PERIOD: Duration = Duration::from_millis(500);
const SILENCE_MAX: Duration = Duration::from_millis(1500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A full sync takes at most so long. The old data stay until its end.
const LOADING_MILLIS: usize = 200;

/// A replica's greeting, and its answer to each batch.
#[derive(Message)]
struct Position {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    offset: u64,
    #[prost(uint64, optional, tag = "4")]
    stamp: Option<u64>,
}

#[derive(Message)]
struct Batch {
    #[prost(bool, tag = "1")]
    is_full_sync: bool,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<Change>,
}

struct Link(Box<dyn Socket>);

impl Link {
    async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        let length = (message.encoded_len() as u32).to_be_bytes();
        let frame = [&length[..], &message.encode_to_vec()].concat();
        timeout(SILENCE_MAX, self.0.write_all(&frame)).await?
    }

    async fn receive<M: Message + Default>(&mut self) -> io::Result<M> {
        let mut bytes = vec![0; timeout(SILENCE_MAX, self.0.read_u32()).await?? as usize];
        timeout(SILENCE_MAX, self.0.read_exact(&mut bytes)).await??;
        Ok(M::decode(bytes.as_slice())?)
    }
}

pub(super) async fn lead(model: Arc<Model>, sockets: Arc<Sockets>) {
    let mut incoming = sockets.replicas.incoming();
    while let Some(socket) = incoming.next().await {
        tokio::spawn(feed(Arc::clone(&model), Link(socket)));
    }
}

async fn feed(model: Arc<Model>, mut link: Link) -> io::Result<()> {
    let Position { term, node, offset, stamp } = link.receive().await?;
    let mut sent = offset as usize;
    let mut is_full_sync = stamp.is_none() || model.state.borrow().store.stamp_at(sent) != stamp;
    let is_seated = |state: &State| state.seat == Some(term);
    model.state.send_modify(|state| _ = state.acks.remove(&node));
    let mut states = model.state.subscribe();
    while is_seated(&model.state.borrow()) {
        let first = if is_full_sync { 0 } else { sent };
        let changes = model.state.borrow().store.log[first..].to_vec();
        sent = first + changes.len();
        link.send(&Batch { is_full_sync, changes }).await?;
        is_full_sync = false;
        let Position { offset, .. } = link.receive().await?;
        if is_seated(&model.state.borrow()) {
            let ack = Ack { offset, heard: model.now() };
            model.state.send_modify(|state| _ = state.acks.insert(node, ack));
        }
        _ = timeout(HEARTBEAT_PERIOD, states.wait_for(|it| it.store.log.len() != sent)).await;
    }
    Ok(())
}

pub(super) async fn follow(model: Arc<Model>, sockets: Arc<Sockets>) {
    let mut duties = model.duty.subscribe();
    loop {
        let duty = duties.borrow_and_update().clone();
        let work = async {
            while let Duty::Follow { term, primary } = &duty {
                _ = copy(&model, &sockets, *term, primary).await;
                sleep(RETRY_PAUSE).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            _ = duties.changed() => {}
            () = work => {}
        }
    }
}

async fn copy(
    model: &Model,
    sockets: &Sockets,
    term: u64,
    primary: &Profile,
) -> io::Result<Infallible> {
    let address = join_address(&primary.host, primary.port);
    let mut link = Link(timeout(SILENCE_MAX, sockets.connect(&address)).await??);
    let node = model.gate.view().node;
    loop {
        let offset = model.state.borrow().offset();
        let stamp = model.state.borrow().store.stamp_at(offset as usize);
        link.send(&Position { term, node, offset, stamp }).await?;
        let mut batch: Batch = link.receive().await?;
        _ = model.state.subscribe().wait_for(|state| !state.lags).await;
        if model.state.borrow().is_full && !batch.changes.is_empty() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if batch.is_full_sync {
            let mut successor = Store::default();
            batch.changes.drain(..).for_each(|change| successor.apply(change));
            sleep(model.dice.millis_below(LOADING_MILLIS)).await;
            lock(&model.ledger).check_successor(
                &model.name,
                &model.state.borrow().store,
                &successor,
            );
            model.state.send_modify(|state| state.store = successor);
        }
        model.state.send_modify(|state| {
            batch.changes.into_iter().for_each(|change| state.store.apply(change));
            state.store.sync();
            state.store.is_copy = true;
            state.followed = term;
        });
    }
}
