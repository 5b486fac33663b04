//! The rules by which nodes join and leave.

use super::maps::{MapError, Maps};
use super::session::MapSession;
use super::{Catalog, member_change};
use crate::wire::member::State;
use crate::wire::{Admission, MapChange, Member, Members};

/// Adds a node, or updates the one with the same store.
pub(super) fn admit(
    catalog: &Catalog,
    mut member: Member,
    changes: &mut Vec<MapChange>,
) -> Result<Admission, MapError> {
    let members = catalog.members();
    let known = members.iter().find(|known| known.store == member.store);
    let is_occupant =
        |it: &&Member| it.state() == State::Active && it.peer_address == member.peer_address;
    match (known, members.iter().find(is_occupant)) {
        (Some(known), _) if known.state() == State::Removed => {
            return refuse(format!("this store belonged to node {}, which was removed", known.id));
        }
        (Some(known), _) => {
            member.id = known.id;
            member.state = known.state;
            member.share = member.share.or(known.share);
            member.former_roles = former_roles(known, &member.roles);
        }
        (None, Some(Member { id, peer_address, .. })) if !member.may_take_address => {
            return refuse(format!(
                "{peer_address} is the address of node {id}, but this store is empty. If that node has lost its store, decommission node {id} first, with --force unless another node can take its replicas"
            ));
        }
        // Removed members stay in the map, so no id comes twice.
        (None, _) => member.id = members.last().map_or(1, |last| last.id + 1),
    }
    if known != Some(&member) {
        changes.push(member_change(&member));
    }
    Ok(Admission { node: member.id, contacts: Some(catalog.contacts()) })
}

/// The roles whose replicas a node keeps for now, once it has started again with `roles`.
fn former_roles(known: &Member, roles: &[String]) -> Vec<String> {
    if known.state() == State::Leaving {
        return known.former_roles.clone();
    }
    let earlier = known.former_roles.iter().chain(&known.roles);
    earlier.filter(|role| !roles.contains(role)).cloned().collect()
}

/// Removes the leaving nodes that have no replicas left. `own` are those of the metadata.
pub(super) async fn remove_vacated(
    session: &MapSession,
    maps: &Maps,
    own: &Members,
) -> Result<(), MapError> {
    let catalog = session.catalog();
    let mut leaving = catalog.members();
    leaving.retain(|it| it.state() == State::Leaving && !maps.has_data_on(&catalog, it.id));
    if leaving.is_empty() {
        return Ok(());
    }
    let mut occupied = own.nodes();
    for group in maps.further_groups() {
        let Ok(members) = maps.members_of(group).await else { return Ok(()) };
        occupied.extend(members.nodes());
    }
    leaving.retain(|member| !occupied.contains(&member.id));
    for member in leaving {
        let removal = session.update(|catalog, changes| {
            // The decommission may have been cancelled meanwhile.
            if catalog.member(member.id).as_ref() == Some(&member) {
                tracing::info!(node = member.id, "a node has left the cluster");
                changes.push(member_change(&Member { state: State::Removed.into(), ..member }));
            }
            Ok(())
        });
        removal.await?;
    }
    Ok(())
}

pub(super) fn refuse<T>(why: String) -> Result<T, MapError> {
    Err(MapError::Refused(why))
}
