//! The commands for a cluster.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use ferrokit_client::{Client, ClusterDescription, ErrorKind, Namespace};
use ferrokit_proto::v1::{GroupDescription, Position, ReplicaDescription};
use tokio::time::{Instant, sleep};

use super::escape::write_line;
use crate::Outcome;

const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Describing a large cluster is costly, so a wait pauses so many times as long as that took.
const PAUSE_FACTOR: u32 = 2;
/// By then every node that reaches the controller knows of an order.
const NEWS_TIME: Duration = Duration::from_secs(30);
const FIRST_RANGE: u64 = 2;

#[derive(Args)]
pub(super) struct Decommission {
    /// The id of the node
    node: u64,
    /// Goes on even if groups are left with fewer replicas
    #[arg(long)]
    force: bool,
    /// Keeps the node instead, if it is not removed yet
    #[arg(long, conflicts_with = "force")]
    cancel: bool,
}

#[derive(Args)]
pub(super) struct Replicas {
    /// 1, 3, 5 or 7
    number: u32,
    /// Allows a lower number than now, and a higher one than the nodes can keep
    #[arg(long)]
    force: bool,
}

/// Returns the problems of the cluster. It writes nothing for a node by itself.
pub(super) async fn write_layout(client: &Client, output: &mut dyn Write) -> Outcome<Vec<String>> {
    let description = match client.describe_cluster().await {
        Err(error) if error.kind() == ErrorKind::Unsupported => return Ok(Vec::new()),
        description => description?,
    };
    let problems = description.problems();
    let ClusterDescription { nodes, groups, replicas, .. } = description;
    writeln!(output, "replicas\t{replicas}")?;
    for node in nodes {
        let fields = [
            "node".to_owned(),
            node.id.to_string(),
            node.state,
            node.client_address,
            format!("peers={}", node.peer_address),
            format!("zone={}", node.zone),
            format!("roles={}", node.roles.join(",")),
            format!("protocol={}", node.protocol_version),
            format!("clock_ms={}", or_dash(node.clock_offset_ms)),
            format!("free={}", or_dash(node.free_bytes)),
        ];
        write_line(output, &fields.each_ref().map(String::as_bytes))?;
    }
    groups.iter().try_for_each(|group| write_group(group, output))?;
    Ok(problems)
}

fn or_dash(number: Option<impl ToString>) -> String {
    number.map_or("-".to_owned(), |number| number.to_string())
}

fn path(position: &Position) -> Vec<u8> {
    let namespace = if position.namespace() == Namespace::System { "/system/" } else { "/user/" };
    [namespace.as_bytes(), &position.key].concat()
}

fn write_group(group: &GroupDescription, output: &mut dyn Write) -> io::Result<()> {
    let name = match &group.start {
        Some(start) => path(start),
        None if group.id == 0 => b"controller".to_vec(),
        None => b"coordinator".to_vec(),
    };
    let replica = |ReplicaDescription { node, is_voter, lag }: &_| {
        let lag = or_dash(*lag);
        format!("{node}:{lag}{}", if *is_voter { "" } else { "?" })
    };
    let replicas: Vec<_> = group.replicas.iter().map(replica).collect();
    let id = group.id.to_string();
    let leader = format!("leader={}", group.leader);
    let replicas = format!("replicas={}", replicas.join(","));
    let bytes = format!("bytes={}", group.bytes);
    write_line(
        output,
        &[b"group", id.as_bytes(), &name, leader.as_bytes(), replicas.as_bytes(), bytes.as_bytes()],
    )
}

impl Decommission {
    pub(super) async fn run(&self, client: &Client, output: &mut dyn Write) -> Outcome {
        let node = self.node;
        if self.cancel {
            client.cancel_decommission(node).await?;
            return Ok(writeln!(output, "node {node} stays")?);
        }
        match self.force {
            true => client.force_decommission(node).await?,
            false => {
                check_releases(client).await?;
                client.decommission(node).await?;
            }
        }
        await_removal(client, node).await?;
        Ok(writeln!(output, "node {node} is removed")?)
    }
}

/// A node with protocol 1 passes every decommission on as a forced one.
async fn check_releases(client: &Client) -> Outcome {
    let nodes = client.describe_cluster().await?.nodes;
    let Some(old) = nodes.iter().find(|node| node.protocol_version == 1) else { return Ok(()) };
    let remedy = "finish the upgrade first, or force it";
    Err(format!("node {} runs a release that does not guard replicas: {remedy}", old.id).into())
}

/// The cluster goes on with the removal if the wait is interrupted.
async fn await_removal(client: &Client, node: u64) -> Outcome {
    // Nodes learn of the decommission at different times, so each is compared with itself.
    let mut witnesses = BTreeSet::new();
    let mut has_explained = false;
    let ordered = Instant::now();
    loop {
        let asked = Instant::now();
        let description = match client.describe_cluster().await {
            // The client may know no other node than the removed one.
            Err(error) if error.to_string().contains(&format!("node {node} was removed")) => {
                return Ok(());
            }
            description => description?,
        };
        let has_controller = description.groups.first().is_some_and(|it| it.leader != 0);
        let is_informed = witnesses.contains(&description.node)
            || has_controller && ordered.elapsed() > NEWS_TIME;
        match description.nodes.iter().find(|it| it.id == node).map(|it| it.state.as_str()) {
            Some("removed") => return Ok(()),
            Some("leaving") => _ = witnesses.insert(description.node),
            _ if description.replicas > 0 && is_informed => {
                return Err(format!("the decommission of node {node} was cancelled").into());
            }
            _ => {}
        }
        if !has_explained && ordered.elapsed() > NEWS_TIME {
            has_explained = true;
            _ = writeln!(io::stderr(), "still waiting: {}", description.problems().join("; "));
        }
        sleep(POLL_PERIOD.max(asked.elapsed() * PAUSE_FACTOR)).await;
    }
}

impl Replicas {
    pub(super) async fn run(&self, client: &Client) -> Outcome {
        match self.force {
            true => Ok(client.force_replicas(self.number).await?),
            false => Ok(client.set_replicas(self.number).await?),
        }
    }
}

pub(super) async fn recover(client: &Client, lost: &[u64], output: &mut dyn Write) -> Outcome {
    let report = client.recover_with_report(lost).await?;
    writeln!(output, "{} groups had lost their majority", report.groups.len())?;
    if report.affected.is_empty() && report.groups.iter().any(|group| *group >= FIRST_RANGE) {
        writeln!(output, "any range may be affected: the node's release does not list them")?;
    }
    for range in report.affected {
        let id = range.id.to_string();
        let start = range.start.as_ref().map(path).unwrap_or_default();
        let end = range.end.as_ref().map_or(b"end".to_vec(), path);
        let risk = if range.has_lost_majority { "lost-writes" } else { "partial-transactions" };
        write_line(output, &[b"affected", id.as_bytes(), &start, &end, risk.as_bytes()])?;
    }
    Ok(())
}
