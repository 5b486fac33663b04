//! The commands for a cluster.

use std::io::{self, Write};
use std::time::Duration;

use ferrokit_client::{Client, ClusterDescription, ErrorKind, Namespace};
use ferrokit_proto::v1::{GroupDescription, ReplicaDescription};

use super::escape::write_line;
use crate::Outcome;

const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Writes nothing for a node by itself.
pub(super) async fn write_layout(client: &Client, output: &mut dyn Write) -> Outcome {
    let ClusterDescription { nodes, groups, replicas, .. } = match client.describe_cluster().await {
        Err(error) if error.kind() == ErrorKind::Unsupported => return Ok(()),
        description => description?,
    };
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
        ];
        write_line(output, &fields.each_ref().map(String::as_bytes))?;
    }
    Ok(groups.iter().try_for_each(|group| write_group(group, output))?)
}

fn write_group(group: &GroupDescription, output: &mut dyn Write) -> io::Result<()> {
    let name = match &group.start {
        Some(start) if start.namespace() == Namespace::System => {
            [b"/system/", &start.key[..]].concat()
        }
        Some(start) => [b"/user/", &start.key[..]].concat(),
        None if group.id == 0 => b"controller".to_vec(),
        None => b"coordinator".to_vec(),
    };
    let replica = |ReplicaDescription { node, is_voter, lag }: &_| {
        let lag = lag.map_or("-".to_owned(), |lag| lag.to_string());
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

/// Waits until the node is removed. The cluster goes on with it if the wait is interrupted.
pub(super) async fn decommission(client: &Client, node: u64, output: &mut dyn Write) -> Outcome {
    client.decommission(node).await?;
    loop {
        let description = client.describe_cluster().await?;
        if description.nodes.iter().any(|it| it.id == node && it.state == "removed") {
            return Ok(writeln!(output, "node {node} is removed")?);
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}
