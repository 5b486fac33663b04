//! The checks of progress: every range takes writes, and every group has all its voters.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_proto::v1::{CommitRequest, DescribeResponse, GroupDescription, Operation, Write};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use super::workload::Api;
use super::world::{Nodes, World};
use crate::ranges::span::{ALL, successor};

/// How long a fault that leaves a working majority may stop a range.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(10);
const REPAIR_TIME_MAX: Duration = Duration::from_secs(60);
/// Like a client's deadline. A call may be stuck at a leader that has been replaced.
const TRY_TIME: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);
const LAG_MAX: u64 = 8;

/// `Err` says which promise is broken.
pub(super) type Verdict = Result<(), String>;

impl World {
    /// Demands that every range takes a write through each of these nodes, in time.
    pub(super) fn demand_writes(&mut self, through: &[usize]) -> Verdict {
        let starts = self.nodes.range_starts();
        let through = through.to_vec();
        self.run(async move |nodes| {
            let pairs = through.iter().flat_map(|node| starts.iter().map(|start| (*node, start)));
            let probes = try_join_all(pairs.map(|(node, start)| nodes.probe(node, start)));
            probes.await.map(drop).inspect_err(|_| nodes.print_replicas())
        })
    }

    /// Demands that all members are alive, and that every group has a leader and all its voters.
    pub(super) fn demand_voters(&mut self) -> Verdict {
        let members = self.members();
        self.run(async move |nodes| {
            let deadline = Instant::now() + REPAIR_TIME_MAX;
            loop {
                let description =
                    nodes.on(members[0], |it| async move { Ok(it.ranges.describe().await) });
                let description = description.await.unwrap_or_default();
                let Some(flaw) = flaw_in(&description, members.len()) else { return Ok(()) };
                if Instant::now() >= deadline {
                    nodes.print_replicas();
                    return Err(format!("no progress: {flaw}"));
                }
                sleep(PAUSE).await;
            }
        })
    }
}

impl Nodes {
    fn range_starts(&self) -> BTreeSet<Bytes> {
        let nodes = self.0.borrow();
        let running = nodes.iter().filter_map(|node| node.running.as_ref());
        let replicas = running.flat_map(|it| it.ranges.0.replicas.overlapping(&ALL));
        replicas.filter_map(|replica| Some(replica.state()?.span().start.clone())).collect()
    }

    /// The commit sets and clears a key, so that it leaves the workloads' data as they are.
    async fn probe(&self, node: usize, start: &Bytes) -> Verdict {
        let write = |operation: Operation| Write {
            operation: operation.into(),
            key: successor(start).slice(1..),
            ..Write::default()
        };
        let writes = vec![write(Operation::Set), write(Operation::Clear)];
        let request =
            CommitRequest { namespace: start[0].into(), writes, ..CommitRequest::default() };
        let mut last = None;
        let tries = async {
            while !matches!(last, Some(Ok(_))) {
                last = timeout(TRY_TIME, self.commit(node, request.clone())).await.ok();
                sleep(PAUSE).await;
            }
        };
        let outcome = timeout(OUTAGE_MAX, tries).await;
        outcome
            .map_err(|_| format!("no progress: {start:?} takes no write through n{node}: {last:?}"))
    }
}

fn flaw_in(description: &DescribeResponse, members: usize) -> Option<String> {
    let states = description.nodes.iter().map(|node| node.state.as_str());
    let states: Vec<_> = states.filter(|state| *state != "removed").collect();
    if states != vec!["alive"; members] || description.groups.len() < 3 {
        return Some(format!("the nodes are {states:?}"));
    }
    let is_whole = |group: &GroupDescription| {
        group.leader != 0
            && group.replicas.len() == members.min(description.replicas as usize)
            && group
                .replicas
                .iter()
                .all(|it| it.is_voter && it.lag.is_some_and(|lag| lag < LAG_MAX))
    };
    description.groups.iter().find(|group| !is_whole(group)).map(|group| format!("{group:?}"))
}
