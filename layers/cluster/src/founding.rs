//! How a node gets its identity: it founds a cluster, or joins one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Error, ErrorKind, Result, WriteBatch};
use ferrokit_storage::Host;
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep};

use crate::cluster::Config;
use crate::metadata::{founding_changes, write_founding};
use crate::peers::{CallError, Dialer, Link, Service, WAS_REMOVED};
use crate::raft::prepare_directory;
use crate::wire::map_response::Response;
use crate::wire::{
    Admission, Contacts, Hello, Identity, MapChange, MapResponse, Member, decode, encode,
};
use crate::{GroupId, METADATA, NodeId};

pub(crate) const IDENTITY_KEY: &[u8] = b"identity";
pub(crate) const CONTACTS_KEY: &[u8] = b"contacts";
const FIRST_NODE: NodeId = 1;
/// How long a new node waits for its seeds, which may be starting too.
const JOIN_TIME: Duration = Duration::from_secs(60);
const JOIN_PAUSE: Duration = Duration::from_millis(200);
/// A node that is starting too has bound its port, and does not answer yet.
const GREETING_TIME: Duration = Duration::from_millis(700);
const CALL_TIME: Duration = Duration::from_secs(5);

/// What a new cluster begins with.
pub struct Founding {
    /// The id of the cluster.
    pub cluster: Bytes,
    /// The replicas of each group.
    pub replicas: u32,
    /// The first entries of the program's maps, and of the metadata.
    pub entries: Vec<(GroupId, MapChange)>,
}

/// Adds to `batch` what makes a store the first node of a new cluster, and returns that node's id.
///
/// # Errors
/// `InvalidArgument` if the store or one of the seeds belongs to a cluster.
pub fn found<'a>(
    host: &'a Host,
    config: &'a Config,
    founding: Founding,
    batch: &'a mut WriteBatch,
) -> BoxFuture<'a, Result<NodeId>> {
    Box::pin(async move {
        let store = config.store();
        if let Some(Identity { node, .. }) = store.get(IDENTITY_KEY).await? {
            return Err(refusal(format!("the store is node {node} of a cluster already")));
        }
        for (seed, answer) in greet(&config.dialer()?, &config.seeds, &Hello::default()).await {
            match answer {
                Ok(Hello { node, .. }) => {
                    return Err(refusal(format!(
                        "{seed} is node {node} of a cluster already: start this node without a bootstrap, and it joins"
                    )));
                }
                Err(CallError::Rejected(why)) => return Err(refusal(why)),
                Err(_) => {}
            }
        }
        prepare_directory(host, &config.directory)?;
        let first = Member { id: FIRST_NODE, ..config.member.clone() };
        for group in config.maps.iter().map(|(group, _)| *group).chain([METADATA]) {
            let own = founding.entries.iter().filter(|(of, _)| *of == group);
            let mut changes: Vec<_> = own.map(|(_, change)| change.clone()).collect();
            if group == METADATA {
                changes.extend(founding_changes(&first, founding.replicas));
            }
            write_founding(&store, batch, group, FIRST_NODE, &changes);
        }
        store.put(batch, IDENTITY_KEY, &Identity { cluster: founding.cluster, node: FIRST_NODE });
        Ok(FIRST_NODE)
    })
}

/// Sends a request to the program at an address, whichever cluster that is in. It needs the token
/// and the certificates of `config`.
///
/// # Errors
/// If there is no answer within `time`, or the link fails.
pub async fn visit(
    config: &Config,
    address: &str,
    request: Bytes,
    time: Duration,
) -> Result<Bytes, CallError> {
    let dialer = config.dialer().map_err(|error| CallError::Rejected(error.to_string()))?;
    let link = Link::open(&dialer, address.to_owned(), Hello::default());
    let answer = link.call(Service::Visit, request, time).await;
    link.close();
    answer
}

/// Asks the seeds for an id, and stores it.
pub(crate) async fn join(host: &Host, config: &Config, dialer: &Arc<Dialer>) -> Result<Identity> {
    if config.seeds.is_empty() {
        return Err(refusal(
            "the store belongs to no cluster: name nodes to join, or bootstrap it".into(),
        ));
    }
    tracing::info!(seeds = %config.seeds.join(","), "joining a cluster");
    let deadline = Instant::now() + JOIN_TIME;
    loop {
        let mut failures = Vec::new();
        for seed in config.seeds.iter().filter(|seed| **seed != config.member.peer_address) {
            match apply(dialer, seed, &config.member).await {
                Ok((identity, contacts)) => {
                    prepare_directory(host, &config.directory)?;
                    config.store().save(CONTACTS_KEY, &contacts).await?;
                    config.store().save(IDENTITY_KEY, &identity).await?;
                    return Ok(identity);
                }
                Err(CallError::Rejected(why)) => return Err(refusal(why)),
                Err(error) => failures.push(error.to_string()),
            }
        }
        if Instant::now() >= deadline {
            let message =
                format!("no cluster has answered in {JOIN_TIME:?}: {}", failures.join("; "));
            return Err(Error::new(ErrorKind::Io, "cluster", message));
        }
        sleep(JOIN_PAUSE).await;
    }
}

async fn apply(
    dialer: &Arc<Dialer>,
    seed: &str,
    member: &Member,
) -> Result<(Identity, Contacts), CallError> {
    let (greeting, answer) = call_unnamed(dialer, seed, Service::Join, encode(member)).await?;
    let malformed = |error: Error| CallError::Lost(error.to_string());
    match decode::<MapResponse>(answer).map_err(malformed)?.response {
        Some(Response::Answer(answer)) => {
            let Admission { node, contacts } = decode(answer).map_err(malformed)?;
            Ok((Identity { cluster: greeting.cluster, node }, contacts.unwrap_or_default()))
        }
        Some(Response::Refusal(why)) => Err(CallError::Rejected(why)),
        _ => Err(CallError::NotTaken(format!("{seed} cannot reach a majority"))),
    }
}

/// Makes one call as a node that is no member. Returns the peer's greeting and its answer.
pub(crate) async fn call_unnamed(
    dialer: &Arc<Dialer>,
    address: &str,
    service: Service,
    body: Bytes,
) -> Result<(Hello, Bytes), CallError> {
    let link = Link::open(dialer, address.to_owned(), Hello::default());
    let answer = link.call(service, body, CALL_TIME).await;
    link.close();
    Ok((link.greeting().cloned().unwrap_or_default(), answer?))
}

/// What the nodes at these addresses say of themselves.
pub(crate) async fn greet<'a>(
    dialer: &Arc<Dialer>,
    addresses: &'a [String],
    hello: &Hello,
) -> Vec<(&'a String, Result<Hello, CallError>)> {
    let greet = |address: &'a String| async move {
        let link = Link::open(dialer, address.clone(), hello.clone());
        let answer = link.call(Service::Ping, Bytes::new(), GREETING_TIME).await;
        link.close();
        (address, answer.map(|_| link.greeting().cloned().unwrap_or_default()))
    };
    join_all(addresses.iter().map(greet)).await
}

/// Whether [`Cluster::open`](crate::Cluster::open) has failed because the others have removed the node.
pub fn is_removal(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidArgument && error.to_string().contains(WAS_REMOVED)
}

pub(crate) fn refusal(why: String) -> Error {
    Error::invalid("cluster", why)
}
