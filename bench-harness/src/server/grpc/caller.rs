//! [`Caller`]: get, set and commit in each subject's own API.

use std::net::SocketAddr;

use bytes::Bytes;
use ferrokit::Ferrokit;
use ferrokit_client::Client;
use ferrokit_engine::{Clock, Error, Result};
use ferrokit_proto::v1;
use ferrokit_transact::{Transact, Txn};

use super::channel::Channel;
use super::{etcd, failed, layout};
use crate::dataset::mix;
use crate::server::check::wrong_answer;

pub(super) const COMMIT_WRITES: usize = 2;

/// A key and its value.
pub(super) type Pair = (Bytes, Bytes);

/// A running subject, with the addresses of its members.
#[derive(Clone, Copy)]
pub(super) enum Endpoint<'a> {
    Node(&'a [SocketAddr]),
    /// Nodes, through `ferrokit-client`.
    Client(&'a [SocketAddr]),
    /// Has the node's API, and stores nothing.
    Empty(&'a [SocketAddr]),
    Etcd(&'a [SocketAddr]),
    Embedded(&'a Ferrokit),
}

#[derive(Clone)]
pub(super) enum Caller<'a> {
    Node(Channel),
    Client(Client),
    Etcd(Channel),
    Embedded(&'a Ferrokit),
}

impl<'a> Caller<'a> {
    /// Connections take the members in turn, by their `number`.
    pub(super) async fn connect(endpoint: Endpoint<'a>, number: usize) -> Result<Self> {
        let connect = |members: &[SocketAddr]| Channel::connect(members[number % members.len()]);
        match endpoint {
            Endpoint::Node(members) | Endpoint::Empty(members) => {
                connect(members).await.map(Self::Node)
            }
            Endpoint::Client(members) => layout::connect(members).await.map(Self::Client),
            Endpoint::Etcd(members) => connect(members).await.map(Self::Etcd),
            Endpoint::Embedded(store) => Ok(Self::Embedded(store)),
        }
    }

    pub(super) async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>> {
        match self {
            Self::Node(channel) => {
                let request = v1::GetRequest { key, ..Default::default() };
                let answer: v1::GetResponse =
                    channel.call("/ferrokit.v1.Node/Get", &request).await?;
                Ok(answer.value)
            }
            Self::Etcd(channel) => {
                let mut answer: etcd::RangeResponse =
                    channel.call("/etcdserverpb.KV/Range", &etcd::RangeRequest { key }).await?;
                Ok(answer.entries.pop().map(|entry| entry.value))
            }
            Self::Client(client) => client.get(key).await.map_err(failed),
            Self::Embedded(store) => store.get(key).await.map_err(failed),
        }
    }

    pub(super) async fn set(&mut self, (key, value): Pair) -> Result<()> {
        match self {
            Self::Node(channel) => {
                let request = v1::SetRequest { key, value, ..Default::default() };
                channel.call("/ferrokit.v1.Node/Set", &request).await
            }
            Self::Etcd(channel) => {
                channel.call("/etcdserverpb.KV/Put", &etcd::PutRequest { key, value }).await
            }
            Self::Client(client) => client.set(key, value).await.map_err(failed),
            Self::Embedded(store) => store.set(key, value).await.map_err(failed),
        }
    }

    /// Each commit to a store needs another `number`.
    pub(super) async fn commit(
        &mut self,
        clock: &dyn Clock,
        number: u64,
        pairs: [Pair; COMMIT_WRITES],
    ) -> Result<()> {
        match self {
            Self::Node(channel) => {
                // The time in 6 bytes, then unique ones in no order, as independent clients have.
                let id = (u128::from(clock.now().0) << 80) | (u128::from(mix(number)) << 16);
                let request = v1::CommitRequest {
                    transaction_id: Bytes::copy_from_slice(&id.to_be_bytes()),
                    writes: pairs
                        .map(|(key, value)| v1::Write { key, value, ..Default::default() })
                        .into(),
                    ..Default::default()
                };
                let answer: v1::CommitResponse =
                    channel.call("/ferrokit.v1.Node/Commit", &request).await?;
                if answer.versionstamp.is_empty() {
                    return Err(wrong_answer("a commit without a versionstamp"));
                }
                Ok(())
            }
            Self::Client(client) => {
                client.transact(|txn| set_both(txn, pairs.clone())).await.map_err(failed)
            }
            Self::Etcd(_) => Err(Error::unsupported("bench.grpc", "etcd has no transaction ids")),
            Self::Embedded(store) => {
                Transact::transact(*store, |txn| set_both(txn, pairs.clone())).await.map_err(failed)
            }
        }
    }
}

async fn set_both<T: Txn>(txn: T, [first, second]: [Pair; COMMIT_WRITES]) -> Result<(), T::Error> {
    txn.set(first.0, first.1).await?;
    txn.set(second.0, second.1).await
}
