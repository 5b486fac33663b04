//! Going on after a majority is lost for good. Each group without one is given to the survivor that
//! is furthest ahead, and grows again from there.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_cluster::{GroupId, METADATA, NodeId};
use ferrokit_proto::v1::{Reason, RecoverResponse};
use tonic::Result;

use super::Ranges;
use super::admin::{Group, Surveys, groups};
use super::context::{COORDINATOR, FIRST_RANGE};
use super::controller::covers_all;
use super::losses::affected_ranges;
use super::wire::Failure;
use super::wire::request::Call;

/// More than the timestamps in the windows that only the lost nodes knew.
const TIMESTAMP_LEAP: u64 = 1 << 36;

impl Ranges {
    pub(crate) async fn recover(&self, lost: &[NodeId]) -> Result<RecoverResponse> {
        let cluster = &self.0.cluster;
        let nodes = cluster.nodes();
        let removed = cluster.removed_nodes();
        // A mistyped id would shut out the node that gets it later.
        if let Some(node) = lost.iter().find(|it| !nodes.contains(it) && !removed.contains(it)) {
            return Err(Reason::Invalid.status(format!("there is no node {node}")));
        }
        let survivors: Vec<_> = nodes.into_iter().filter(|node| !lost.contains(node)).collect();
        let locks = self.0.locks_on(&survivors).await;
        let surveys = cluster.survey().await;
        let seizures = plan(&surveys, lost).map_err(|why| Reason::Invalid.status(why))?;
        let seized: BTreeSet<_> = seizures.values().flatten().copied().collect();
        // The ranges that an earlier call has seized have gone on, so their horizon is unknown.
        let is_repeated = lost.iter().any(|node| removed.contains(node));
        let has_lost_majority = |group: &Group<'_>| {
            seized.contains(&group.id) || is_repeated && group.foremost.was_seized()
        };
        let locks = locks.as_deref().filter(|_| !is_repeated);
        let affected = affected_ranges(&groups(&surveys), has_lost_majority, locks);
        for range in &affected {
            tracing::warn!(
                range = range.id,
                start = ?range.start,
                end = ?range.end,
                has_lost_majority = range.has_lost_majority,
                "the recovery may affect a range"
            );
        }
        // All refuse the lost nodes first, in case those come back.
        for node in seizures.keys() {
            cluster.seize(*node, lost, &[]).await.map_err(Failure::from)?;
        }
        for (node, groups) in &seizures {
            cluster.seize(*node, lost, groups).await.map_err(Failure::from)?;
        }
        let newest = self.0.timestamps.take(0, 0).await?;
        let written = groups(&surveys).iter().map(|group| group.range.last_timestamp).max();
        self.0.timestamps.take(0, newest.max(written.unwrap_or(0)) + TIMESTAMP_LEAP).await?;
        if self.0.retention.is_on() {
            for group in groups(&surveys).iter().filter(|it| it.id >= FIRST_RANGE) {
                if has_lost_majority(group) {
                    // The ranges then refuse all cursors up to now.
                    self.0.send_across(group.range.span(), &Call::CutJournal(true)).await?;
                }
            }
        }
        for node in lost {
            self.decommission(*node).await?;
        }
        Ok(RecoverResponse { groups: seized.into_iter().collect(), affected })
    }
}

/// The groups that each survivor takes.
fn plan(surveys: &Surveys, lost: &[NodeId]) -> Result<BTreeMap<NodeId, Vec<GroupId>>, String> {
    if lost.is_empty() {
        return Err("name the nodes that are lost".into());
    }
    let mut seizures = BTreeMap::new();
    for (node, survey) in surveys {
        match (survey, lost.contains(node)) {
            (Ok(_), true) => return Err(format!("node {node} answers, so it is not lost")),
            (Err(error), false) => {
                return Err(format!(
                    "node {node} is not named as lost, but does not answer: {error}"
                ));
            }
            (Ok(_), false) => _ = seizures.insert(*node, Vec::new()),
            (Err(_), true) => {}
        }
    }
    let groups = groups(surveys);
    let has = |id| groups.iter().any(|group| group.id == id);
    let ranges = groups.iter().filter(|group| group.id >= FIRST_RANGE);
    if !has(METADATA) || !has(COORDINATOR) || !covers_all(ranges.map(|group| group.range.span())) {
        return Err("the other nodes lack a whole replica of some group: restore a backup into a new cluster".into());
    }
    for group in groups {
        let members = group.foremost.members.clone().unwrap_or_default();
        if !members
            .has_majority(|node| seizures.contains_key(&node) && !group.is_quarantined_on(node))
        {
            seizures
                .entry(group.foremost.replica.unwrap_or_default().node)
                .or_default()
                .push(group.id);
        }
    }
    Ok(seizures)
}
