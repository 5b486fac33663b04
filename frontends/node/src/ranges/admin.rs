//! What an operator sees of the cluster, and does to it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ferrokit_cluster::wire::member::State;
use ferrokit_cluster::wire::order::Action;
use ferrokit_cluster::wire::{Member, Order, ReplicaReport, Survey, decode};
use ferrokit_cluster::{
    CallError, Catalog, Condition, GroupId, METADATA, NodeId, clock_offsets_ms,
};
use ferrokit_engine::KeyspaceId;
use ferrokit_proto::WITHOUT_HINTS;
use ferrokit_proto::v1::{
    DescribeResponse, GroupDescription, Hint, LocateRequest, LocateResponse, NodeDescription,
    Position, Reason, ReplicaDescription,
};
use tonic::Result;

use super::Ranges;
use super::context::{COORDINATOR, FIRST_RANGE};
use super::controller::records;
use super::reshape::Boundary;
use super::span::key_in;
use super::span_set::SpanSet;
use super::wire::request::Call;
use super::wire::{Failure, RangeState, Request};
use crate::config::{Role, check_replicas};

pub(super) type Surveys = BTreeMap<NodeId, Result<Survey, CallError>>;

/// A group by the reports of its replicas.
pub(super) struct Group<'a> {
    pub(super) id: GroupId,
    /// Of the replica whose log is furthest ahead.
    pub(super) foremost: &'a ReplicaReport,
    /// Empty for the controller and the coordinator.
    pub(super) range: RangeState,
    reports: Vec<&'a ReplicaReport>,
}

/// The groups that still exist: the controller, the coordinator, and the ranges in their order.
pub(super) fn groups(surveys: &Surveys) -> Vec<Group<'_>> {
    let mut by_id: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for report in surveys.values().flatten().flat_map(|survey| &survey.replicas) {
        by_id.entry(report.group).or_default().push(report);
    }
    let mut groups = Vec::new();
    for (id, reports) in by_id {
        let filled = || reports.iter().copied().filter(|report| report.applied.is_some());
        let Some(foremost) = filled().max_by_key(|report| report.last) else { continue };
        let newest = filled().max_by_key(|report| report.applied).unwrap_or(foremost);
        groups.push(Group {
            id,
            foremost,
            range: decode(newest.outline.clone()).unwrap_or_default(),
            reports,
        });
    }
    groups.sort_by_key(|group| (group.range.span().start.clone(), group.id));
    // A range whose first key lies in a later one was absorbed.
    let mut last = RangeState::default();
    groups.retain(|Group { range, .. }| {
        let is_absorbed =
            last.span().contains(&range.span().start) && last.generation > range.generation;
        if !is_absorbed {
            last = range.clone();
        }
        !is_absorbed
    });
    groups
}

/// Adds the groups of which no replica has answered.
fn describe_all(groups: &[Group<'_>], catalog: &Catalog) -> Vec<GroupDescription> {
    let mut all: Vec<_> = groups.iter().map(Group::describe).collect();
    let heard: BTreeSet<_> = groups.iter().map(|group| group.id).collect();
    let heard_keys: SpanSet = groups.iter().map(|group| group.range.span().clone()).collect();
    for id in [METADATA, COORDINATOR].into_iter().filter(|id| !heard.contains(id)) {
        all.push(GroupDescription { id, ..GroupDescription::default() });
    }
    for record in records(catalog) {
        // The range map lags behind a merge.
        if heard.contains(&record.id) || heard_keys.contains(&record.span().start) {
            continue;
        }
        let silent = |node: &NodeId| ReplicaDescription { node: *node, is_voter: true, lag: None };
        all.push(GroupDescription {
            id: record.id,
            start: position(&record.span().start),
            replicas: record.nodes.iter().map(silent).collect(),
            ..GroupDescription::default()
        });
    }
    all.sort_by_key(|it| (it.start.clone().map(|start| (start.namespace, start.key)), it.id));
    all
}

pub(super) fn position(key: &Bytes) -> Option<Position> {
    Some(Position { namespace: (*key.first()?).into(), key: key.slice(1..) })
}

impl Group<'_> {
    /// Whether a log has entries that [`range`](Self::range) does not show.
    pub(super) fn has_unapplied_entries(&self) -> bool {
        self.reports.iter().all(|report| report.applied < self.foremost.last)
    }

    pub(super) fn is_quarantined_on(&self, node: NodeId) -> bool {
        self.reports
            .iter()
            .any(|it| it.is_quarantined && it.replica.is_some_and(|id| id.node == node))
    }

    fn describe(&self) -> GroupDescription {
        let term = self.reports.iter().map(|report| report.term).max();
        let leader =
            self.reports.iter().find(|report| report.is_leader && Some(report.term) == term);
        let members = leader.unwrap_or(&self.foremost).members.clone().unwrap_or_default();
        let last = self.foremost.last.unwrap_or_default().index;
        let replica = |node| {
            let is_its = |report: &&&ReplicaReport| {
                members.replicas().any(|it| it.node == node && Some(it) == report.replica)
            };
            let applied = self.reports.iter().find(is_its).and_then(|report| report.applied);
            let lag = applied.map(|applied| last.saturating_sub(applied.index));
            ReplicaDescription {
                node,
                is_voter: members.voting().any(|voter| voter.node == node)
                    && !self.is_quarantined_on(node),
                lag,
            }
        };
        GroupDescription {
            id: self.id,
            start: position(&self.range.span().start).filter(|_| self.id >= FIRST_RANGE),
            leader: leader.and_then(|leader| leader.replica).map_or(0, |replica| replica.node),
            replicas: members.nodes().into_iter().map(replica).collect(),
            bytes: self.range.bytes,
        }
    }
}

impl Ranges {
    pub(crate) async fn describe(&self) -> DescribeResponse {
        let cluster = &self.0.cluster;
        let catalog = self.0.catalog();
        let surveys = cluster.survey().await;
        let mut members = catalog.members();
        if members.is_empty() {
            members = surveys.keys().map(|id| Member { id: *id, ..Member::default() }).collect();
        }
        let liveness = cluster.liveness().borrow().clone();
        let clock_offsets_ms = clock_offsets_ms(&surveys);
        let describe = |member: Member| {
            let survey = surveys.get(&member.id).and_then(|survey| survey.as_ref().ok());
            let state = match (member.state(), liveness.get(&member.id), survey) {
                (State::Removed, ..) => "removed",
                (State::Leaving, ..) => "leaving",
                (_, Some(Condition::Dead), _) => "dead",
                (_, _, None) => "unreachable",
                (_, Some(Condition::Full), _) => "full",
                _ => "alive",
            };
            let Member { id, client_address, peer_address, zone, roles, .. } = member;
            let protocol_version = survey.map_or(0, |survey| survey.protocol_version);
            NodeDescription {
                id,
                state: state.into(),
                client_address,
                peer_address,
                zone,
                roles,
                protocol_version,
                clock_offset_ms: clock_offsets_ms.get(&id).copied(),
                cut_links: survey.map(|survey| survey.cut_links.clone()).unwrap_or_default(),
                free_bytes: survey.and_then(|survey| survey.free_bytes),
            }
        };
        DescribeResponse {
            node: cluster.id(),
            replicas: catalog.replicas() as u32,
            nodes: members.into_iter().map(describe).collect(),
            groups: describe_all(&groups(&surveys), &catalog),
        }
    }

    pub(crate) fn locate(&self, request: &LocateRequest) -> LocateResponse {
        let catalog = self.0.catalog();
        let version = catalog.version.index;
        if version == request.version {
            return LocateResponse { version, ..LocateResponse::default() };
        }
        let mut proxies = catalog.members();
        proxies.retain(|it| {
            it.state() == State::Active && it.roles.iter().any(|role| role == Role::Proxy.name())
        });
        let records = if request.version == WITHOUT_HINTS { Vec::new() } else { records(&catalog) };
        let hints = records.into_iter().map(|record| Hint {
            start: position(&record.span().start),
            address: proxies
                .iter()
                .position(|member| member.id == record.leader)
                .map(|index| index as u32),
        });
        let hints = hints.collect();
        LocateResponse {
            version,
            hints,
            addresses: proxies.into_iter().map(|it| it.client_address).collect(),
        }
    }

    /// Sets or removes an operator's boundary.
    pub(crate) async fn pin(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        boundary: Boundary,
    ) -> Result<()> {
        let call = Call::Pin(boundary == Boundary::Pinned);
        Ok(self.0.send(&Request::new(&key_in(keyspace, key), call)).await.map(drop)?)
    }

    /// Unless it is forced, the controller refuses what would leave a group with fewer replicas.
    pub(crate) async fn order(&self, action: Action, is_forced: bool) -> Result<()> {
        if let Action::SetReplicas(replicas) = action {
            check_replicas(replicas).map_err(|why| Reason::Invalid.status(why))?;
        }
        let roles = [Role::Storage, Role::Controller, Role::Coordinator];
        let roles = roles.map(|role| role.name().to_owned()).into();
        let order = Order { action: Some(action), is_forced, roles };
        Ok(self.0.cluster.order(order).await.map_err(Failure::from)?)
    }

    /// A forced decommission.
    pub(crate) async fn decommission(&self, node: NodeId) -> Result<()> {
        Ok(self.0.cluster.decommission(node).await.map_err(Failure::from)?)
    }
}
