//! The operator's orders. None leaves a group with fewer replicas unless it is forced.

use super::catalog::SETTINGS_KEY;
use super::maps::{MapError, Maps};
use super::members::refuse;
use super::{Catalog, member_change};
use crate::planted::{self, Fault};
use crate::wire::member::State;
use crate::wire::order::Action;
use crate::wire::{MapChange, Member, Order, Settings};
use crate::{Condition, Liveness, NodeId};

/// How a leader with protocol 1 refuses an order.
pub(crate) const UNKNOWN_REQUEST: &str = "the leader does not know this request";

/// What the leader of the metadata knows when it decides on an order.
struct Situation<'a> {
    catalog: &'a Catalog,
    liveness: Liveness,
    order: &'a Order,
}

pub(super) fn obey(
    maps: &Maps,
    catalog: &Catalog,
    order: &Order,
    changes: &mut Vec<MapChange>,
) -> Result<(), MapError> {
    let mut liveness = maps.gossip.liveness.borrow().clone();
    // A recovery shuts nodes out before the metadata says so.
    let shut_out = maps.peers.contacts.borrow().removed.clone();
    liveness.extend(shut_out.iter().map(|node| (*node, Condition::Dead)));
    let situation = Situation { catalog, liveness, order };
    match order.action {
        Some(Action::Decommission(node)) => situation.decommission(node, changes),
        Some(Action::CancelDecommission(node)) => readmit(catalog, node, &shut_out, changes),
        Some(Action::SetReplicas(replicas)) => situation.set_replicas(replicas, changes),
        None => refuse("the leader does not know this order".into()),
    }
}

/// Begins to move the replicas off a node, even if no other node can take them.
pub(super) fn dismiss(
    catalog: &Catalog,
    node: NodeId,
    changes: &mut Vec<MapChange>,
) -> Result<(), MapError> {
    let known = member(catalog, node)?;
    match known.state() {
        State::Removed => return Ok(()),
        State::Leaving => {}
        State::Active => check_successors(catalog, &known)?,
    }
    let leaving =
        Member { state: State::Leaving.into(), former_roles: Vec::new(), ..known.clone() };
    changes.extend((leaving != known).then(|| member_change(&leaving)));
    Ok(())
}

impl Situation<'_> {
    fn decommission(&self, node: NodeId, changes: &mut Vec<MapChange>) -> Result<(), MapError> {
        if self.order.is_forced || planted::is(Fault::UncheckedDecommission) {
            return dismiss(self.catalog, node, changes);
        }
        let mut member = member(self.catalog, node)?;
        if member.state() != State::Active {
            return Ok(());
        }
        check_successors(self.catalog, &member)?;
        member.set_state(State::Leaving);
        // A node that was counted on may fail before it has taken the replicas.
        member.former_roles.extend(member.roles.clone());
        for role in self.order.roles.iter().filter(|role| member.former_roles.contains(role)) {
            self.check_room(role, self.catalog.replicas(), Some(node))?;
        }
        changes.push(member_change(&member));
        Ok(())
    }

    fn set_replicas(&self, replicas: u32, changes: &mut Vec<MapChange>) -> Result<(), MapError> {
        let current = self.catalog.replicas();
        let wanted = replicas as usize;
        if wanted == current {
            return Ok(());
        }
        if wanted == 0 {
            return refuse("a group needs a replica".into());
        }
        if !self.order.is_forced {
            if wanted < current {
                return refuse(format!(
                    "going from {current} replicas to {wanted} deletes copies of all data: force it if that is intended"
                ));
            }
            self.order.roles.iter().try_for_each(|role| self.check_room(role, wanted, None))?;
        }
        changes.push(settings_change(replicas));
        Ok(())
    }

    /// Refuses unless so many nodes with the role, besides `leaving`, can take a replica.
    fn check_room(
        &self,
        role: &str,
        replicas: usize,
        leaving: Option<NodeId>,
    ) -> Result<(), MapError> {
        let mut nodes = self.catalog.members();
        nodes.retain(|it| it.state() != State::Removed && Some(it.id) != leaving);
        nodes.retain(|it| it.roles.iter().any(|own| own == role));
        let unfit: Vec<_> = nodes.iter().filter_map(|it| self.hindrance(it)).collect();
        let fit = nodes.len() - unfit.len();
        if fit >= replicas {
            return Ok(());
        }
        let causes =
            if unfit.is_empty() { String::new() } else { format!(" ({})", unfit.join(", ")) };
        refuse(format!(
            "the nodes with the role {role} could keep only {fit} of {replicas} replicas{causes}: add a node first, or force it"
        ))
    }

    /// Why a node takes no new replicas.
    fn hindrance(&self, member: &Member) -> Option<String> {
        let state = match (member.state(), self.liveness.get(&member.id)) {
            (State::Leaving, _) => "leaving",
            (_, Some(Condition::Dead)) => "dead",
            (_, Some(Condition::Full)) => "full",
            _ => return None,
        };
        Some(format!("node {} is {state}", member.id))
    }
}

/// Makes a leaving node active again.
fn readmit(
    catalog: &Catalog,
    node: NodeId,
    shut_out: &[NodeId],
    changes: &mut Vec<MapChange>,
) -> Result<(), MapError> {
    let mut member = member(catalog, node)?;
    if member.state() == State::Removed || shut_out.contains(&node) {
        return refuse(format!("node {node} is removed for good: let it join with an empty store"));
    }
    if member.state() == State::Active {
        return Ok(());
    }
    let has_address =
        |it: &Member| it.state() == State::Active && it.peer_address == member.peer_address;
    if let Some(other) = catalog.members().into_iter().find(has_address) {
        return refuse(format!("node {} has taken the address of node {node}", other.id));
    }
    member.set_state(State::Active);
    member.former_roles.retain(|role| !member.roles.contains(role));
    changes.push(member_change(&member));
    Ok(())
}

fn settings_change(replicas: u32) -> MapChange {
    MapChange::put(SETTINGS_KEY, &Settings { replicas })
}

fn member(catalog: &Catalog, node: NodeId) -> Result<Member, MapError> {
    catalog.member(node).ok_or_else(|| MapError::Refused(format!("there is no node {node}")))
}

/// Refuses to lose the last node with a role.
fn check_successors(catalog: &Catalog, member: &Member) -> Result<(), MapError> {
    let node = member.id;
    let mut others = catalog.members();
    others.retain(|other| other.id != node && other.state() == State::Active);
    match member.roles.iter().find(|role| others.iter().all(|it| !it.roles.contains(role))) {
        Some(role) => {
            refuse(format!("node {node} is the last with the role {role}: add another first"))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three replicas, on nodes with these roles.
    fn catalog(nodes: &[&str]) -> Catalog {
        let mut catalog = Catalog::default();
        catalog.change([settings_change(3)]);
        for (roles, id) in nodes.iter().zip(1..) {
            let roles = roles.split(',').map(String::from).collect();
            catalog.change([member_change(&Member { id, roles, ..Member::default() })]);
        }
        catalog
    }

    /// Returns the refusal, which is empty if there is none.
    fn decommission(catalog: &mut Catalog, node: NodeId, unfit: &[(NodeId, Condition)]) -> String {
        let order = &Order { roles: vec!["a".into(), "b".into()], ..Order::default() };
        let situation = Situation { catalog, liveness: unfit.iter().copied().collect(), order };
        let mut changes = Vec::new();
        let refusal = situation.decommission(node, &mut changes).err();
        catalog.change(changes);
        refusal.map(|it| it.to_string()).unwrap_or_default()
    }

    #[test]
    fn dead_full_and_leaving_nodes_do_not_count() {
        let catalog = &mut catalog(&["a"; 4]);
        assert!(decommission(catalog, 1, &[(2, Condition::Dead)]).contains("node 2 is dead"));
        assert!(decommission(catalog, 1, &[(2, Condition::Full)]).contains("node 2 is full"));
        assert_eq!(decommission(catalog, 1, &[(1, Condition::Dead)]), "");
        assert_eq!(decommission(catalog, 1, &[]), "", "an order may arrive twice");
        assert!(decommission(catalog, 2, &[]).contains("2 of 3 replicas (node 1 is leaving)"));
    }

    #[test]
    fn each_role_with_replicas_is_counted() {
        let catalog = &mut catalog(&["a,b,proxy", "a,b", "a,b", "a,proxy"]);
        assert!(decommission(catalog, 2, &[]).contains("the role b"));
        assert_eq!(decommission(catalog, 4, &[]), "");
    }

    #[test]
    fn a_node_that_was_shut_out_or_replaced_does_not_return() {
        let catalog = &mut catalog(&["a"; 4]);
        decommission(catalog, 1, &[]);
        let refusal = |shut_out| readmit(catalog, 1, shut_out, &mut Vec::new()).unwrap_err();
        assert!(refusal(&[1]).to_string().contains("for good"));
        assert!(refusal(&[]).to_string().contains("has taken the address"));
    }
}
