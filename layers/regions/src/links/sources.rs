//! Chooses the primaries from which a stale store copies.
//!
//! It needs each key that any other region holds. If only stale stores hold some keys, the one with
//! the latest data keeps its own, and the others copy from it afterwards.

use std::cmp::Reverse;
use std::sync::Arc;

use ferrokit_primitives::sort;

use super::link::Link;
use super::message::Greeting;
use super::primary::State;
use super::sessions::Session;
use crate::Result;
use crate::state::{Round, Scope, Slots, failure};

/// The keys that one source sends.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub(super) slots: Slots,
    pub(super) scope: Scope,
}

pub(super) struct Plan {
    pub(super) sources: Vec<(Arc<Link>, Part)>,
    /// The latest round of the other regions.
    pub(super) round: Round,
}

/// Returns the sources of all that is not yet `copied`.
///
/// # Errors
/// What the store has to wait for.
pub(super) fn plan(state: &State, copied: &[Part]) -> Result<Plan> {
    let record = &state.record;
    let up = state.sessions.iter().filter(|session| session.is_up());
    let links: Vec<&Arc<Link>> = up.filter_map(Session::link).collect();
    let round = links.iter().map(|it| it.peer.data_round()).fold(record.mesh.founded, Round::max);
    let mut live = links.clone();
    live.retain(|link| link.peer.is_live() && !link.peer.round.is_outdated_by(round));
    sort::by_key(&mut live, |link| {
        Reverse((link.peer.scope.covers(&record.scope), link.peer.round))
    });
    let mut parts = copied.to_vec();
    let mut sources = Vec::new();
    for link in live {
        let scope = link.peer.scope.intersection(&record.scope);
        let slots = lacking(&state.slots, &scope, &parts).intersection(&link.peer.slots);
        if !slots.is_empty() {
            let part = Part { slots, scope };
            parts.push(part.clone());
            sources.push((Arc::clone(link), part));
        }
    }
    for (name, about) in record.peers() {
        let mut unlinked = state.slots.clone();
        for link in links.iter().filter(|link| link.peer.name == *name) {
            unlinked = unlinked.without(&link.peer.slots);
            let scope = link.peer.scope.intersection(&record.scope);
            if lacking(&state.slots, &scope, &parts).overlaps(&link.peer.slots) {
                check_goes_first(&link.own, &link.peer)?;
            }
        }
        if !lacking(&unlinked, &about.scope.intersection(&record.scope), &parts).is_empty() {
            return Err(failure(format!(
                "the copy waits for region {name}; REGION LIST says why that has no link"
            )));
        }
    }
    Ok(Plan { sources, round })
}

/// Returns the slots in which no part has all keys of a scope.
fn lacking(slots: &Slots, scope: &Scope, parts: &[Part]) -> Slots {
    if scope.is_empty() {
        return Slots::default();
    }
    let covering = parts.iter().filter(|part| part.scope.covers(scope));
    covering.fold(slots.clone(), |rest, part| rest.without(&part.slots))
}

/// Checks that `own` can do without the data of a peer that is stale too.
fn check_goes_first(own: &Greeting, peer: &Greeting) -> Result<()> {
    let name = &peer.name;
    let is_later = (own.data_round(), &own.name) > (peer.data_round(), name);
    match (has_keys_of(own, peer), has_keys_of(peer, own)) {
        (true, has_peer_all) if is_later || !has_peer_all => Ok(()),
        (false, false) => Err(failure(format!(
            "this region and {name} each wait for keys that the other one has: start one of them \
             with its former databases and prefixes, until the other one is live"
        ))),
        _ => Err(failure(format!("the copy waits until region {name} has ended its own"))),
    }
}

/// Returns whether `one` has shared all keys that it could get from `other`.
fn has_keys_of(one: &Greeting, other: &Greeting) -> bool {
    shared_before(one).covers(&shared_before(other).intersection(&one.scope))
}

fn shared_before(primary: &Greeting) -> &Scope {
    primary.stale.as_ref().map_or(&primary.scope, |stale| &stale.shared_before)
}
