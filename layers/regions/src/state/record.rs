//! The stored record of a region, and how news of the mesh change it.
//!
//! It is one entry of [`REGION`]: the format's version, and then the fields as [`wire`](super::wire)
//! encodes them. Replicas and backups have it with the data.

use std::collections::BTreeMap;

use ferrokit_engine::{Error, ErrorKind, KvEngineExt, WriteBatch, shrinking};
use ferrokit_redis::keyspaces::{REGION, REGION_RECORD_KEY};
use ferrokit_redis::{Result, Store};

use super::heard::Hearing;
use super::wire::{Wire, wire_fields};
use super::{About, Copying, Mesh, Round, Scope, Slots, failure};
use crate::crdt::{Time, Writer};

const VERSION: u8 = 1;
/// Beyond this, a region's oldest given address is forgotten.
const ROUTES_MAX: usize = 64;

/// All that a store remembers of its region.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) scope: Scope,
    pub(crate) mesh: Mesh,
    pub(crate) round: Round,
    /// Set from when the store learns that it must copy, until it has.
    pub(crate) stale: Option<Stale>,
    /// Set once a stale store has found its sources.
    pub(crate) copying: Option<Copying>,
    pub(crate) hearing: Hearing,
    /// Who stored the record, and when.
    pub(crate) writer: Writer,
    pub(crate) time: Time,
    pub(crate) acknowledged: BTreeMap<String, Acknowledged>,
    /// The addresses that an operator has given for each region, the latest first.
    pub(crate) routes: BTreeMap<String, Vec<Route>>,
    /// The regions whose changes may have arrived with gaps.
    pub(crate) merging: Vec<String>,
    /// The store lacks keys because its clock was too far ahead.
    pub(crate) has_expired_early: bool,
}

/// What a store that must copy still has from the regions. One that joins has the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stale {
    pub(crate) round: Round,
    pub(crate) shared_before: Scope,
    /// The scope for which a copy has ended its adoption. A later attempt must not adopt what that
    /// one has brought.
    pub(crate) adopted: Option<Scope>,
}

/// How much of the log all slots of a region have. After a restart it is only a hint.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Acknowledged {
    pub(crate) position: u64,
    /// When the commit at that position began. The log may have lost it since.
    pub(crate) pending_since_ms: Option<u64>,
}

/// An address that an operator gave. It may be that of a proxy or a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) address: String,
    /// What the server behind it announces.
    pub(crate) announced: String,
}

wire_fields!(Record: name, scope, mesh, round, stale, copying, hearing, writer, time,
    acknowledged, routes, merging, has_expired_early);
wire_fields!(Stale: round, shared_before, adopted);
wire_fields!(Acknowledged: position, pending_since_ms);
wire_fields!(Route: address, announced);

impl Record {
    pub(crate) async fn load(store: &Store) -> Result<Option<Self>> {
        let stored = store.engine().get(REGION, REGION_RECORD_KEY).await?;
        stored.as_deref().map(Self::decode).transpose()
    }

    /// Returns the record that has come with an RDB file of this region. Such a file has no shadows
    /// and no log, so the store must copy.
    pub(crate) async fn load_restored(store: &Store, name: &str) -> Result<Option<Self>> {
        let restored = store.restored_region().await?.and_then(|bytes| Self::decode(&bytes).ok());
        let Some(mut record) = restored.filter(|record| record.name == name) else {
            return Ok(None);
        };
        record.acknowledged.clear();
        record.copying = None;
        record.hearing.hear_all();
        if !record.is_alone() {
            // Only the shadows knew which keys were adopted.
            record.outdate().adopted = None;
        }
        Ok(Some(record))
    }

    pub(crate) async fn save(&self, store: &Store) -> Result<()> {
        let mut batch = WriteBatch::new();
        batch.put(REGION, REGION_RECORD_KEY, &self.encode(), None);
        // A full store needs rounds and removals to free its shadows.
        shrinking(true, store.write_beside(&batch)).await?;
        Ok(())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        self.put(&mut bytes);
        bytes
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self> {
        let is_known = bytes.split_off_first() == Some(&VERSION);
        let record = Self::take(&mut bytes).filter(|_| is_known && bytes.is_empty());
        let why = "the record of the region is damaged, or a later version has written it";
        record.ok_or_else(|| Error::new(ErrorKind::Corruption, "regions", why).into())
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = (&String, &About)> {
        self.mesh.peers_of(&self.name)
    }

    /// Returns whether the rounds and the log wait for a peer. They need not if it shares no key with
    /// this region, and a third one shares keys with both: that keeps the two within two rounds.
    pub(crate) fn must_await(&self, name: &str) -> bool {
        let overlap = |one: &Scope, other: &Scope| !one.intersection(other).is_empty();
        let Some((_, About { scope, .. })) = self.peers().find(|(peer, _)| *peer == name) else {
            return true;
        };
        let joins_both = |third: &Scope| overlap(third, scope) && overlap(third, &self.scope);
        overlap(scope, &self.scope) || !self.peers().any(|(_, third)| joins_both(&third.scope))
    }

    pub(crate) fn has_peers(&self) -> bool {
        self.mesh.has_peers_of(&self.name)
    }

    pub(crate) fn has_peer(&self, name: &str) -> bool {
        self.peers().any(|(peer, _)| peer == name)
    }

    /// Returns whether another region has removed this one. Its rounds stand still then, so that
    /// its writes are still late if it is added again.
    pub(crate) fn is_removed(&self) -> bool {
        self.mesh.has_removed(&self.name)
    }

    /// Returns the last round in which the store was up to date.
    pub(crate) fn data_round(&self) -> Round {
        self.stale.as_ref().map_or(self.round, |stale| stale.round)
    }

    /// Returns whether the store brings its data into a mesh.
    pub(crate) fn is_joining(&self) -> bool {
        self.data_round() == Round::default()
    }

    /// Returns whether the store copies for another reason than a wider scope. One that was removed
    /// has no source.
    pub(crate) fn is_catching_up(&self) -> bool {
        let is_widened = |before: &Scope| !before.is_empty() && !before.covers(&self.scope);
        self.stale.as_ref().is_some_and(|it| !is_widened(&it.shared_before)) && !self.is_removed()
    }

    /// Returns whether the store advances without marks.
    pub(crate) fn is_alone(&self) -> bool {
        !self.has_peers() && !self.is_removed()
    }

    /// Returns whether links that began under `earlier` may go on.
    pub(crate) fn continues(&self, earlier: &Self) -> bool {
        self.mesh.id == earlier.mesh.id
            && self.mesh.founded == earlier.mesh.founded
            && self.mesh.standing(&self.name) == earlier.mesh.standing(&self.name)
            && self.stale.is_some() == earlier.stale.is_some()
    }

    /// Takes the configured scope. A store that gains keys has to copy them.
    pub(crate) fn set_scope(&mut self, scope: &Scope) {
        if !self.scope.covers(scope) && !self.is_alone() {
            self.outdate();
            self.copying = None;
        }
        if let Some(stale) = &mut self.stale {
            stale.shared_before = stale.shared_before.intersection(scope);
            stale.adopted = stale.adopted.take().map(|adopted| adopted.intersection(scope));
        }
        self.scope = scope.clone();
    }

    /// Records that the store must copy.
    pub(crate) fn outdate(&mut self) -> &mut Stale {
        self.stale.get_or_insert(Stale {
            round: self.round,
            shared_before: self.scope.clone(),
            adopted: None,
        })
    }

    /// Takes what a server of the region `sender` says of its mesh. A region that was removed
    /// speaks only for itself.
    pub(crate) fn learn(&mut self, sender: &str, told: &Mesh, slots: &Slots) -> Result<()> {
        let is_same = told.id == self.mesh.id;
        let standing = told.standing(sender);
        let is_current = !is_same || standing >= self.mesh.standing(sender);
        if is_same && is_current && standing.is_member() && !told.has(&self.name) {
            // It keeps the members and scopes with which it has shared its data.
            self.mesh.raise(&self.name, told.standing(&self.name));
            if !self.mesh.has(&self.name) {
                return Ok(());
            }
        }
        if standing.is_member() && is_current || self.is_added_again(told) {
            return self.enter(told, slots);
        }
        if is_same && standing > self.mesh.standing(sender) {
            self.mesh.raise(sender, standing);
        }
        Ok(())
    }

    /// Takes a mesh as true, unless the store has peers in another one.
    pub(crate) fn enter(&mut self, told: &Mesh, slots: &Slots) -> Result<()> {
        let is_same = told.id == self.mesh.id;
        if !is_same && (self.has_peers() || !told.has_peers_of(&self.name)) {
            return Ok(());
        }
        let is_added = !is_same || self.is_added_again(told);
        let is_founded = !is_same || told.founded > self.mesh.founded;
        let has_own_data = !is_same || self.is_alone();
        let held_by_others = self.mesh.scope_beside(&self.name);
        if is_added {
            self.mesh = told.clone();
        } else {
            self.mesh.join(told);
        }
        let is_awaited = told.founder == self.name && !told.entered.overlaps(slots);
        if is_founded && is_awaited && self.stale.is_none() {
            return self.found(slots);
        }
        if is_added && has_own_data {
            self.stale = Some(Stale::default());
            self.copying = None;
        } else if is_added {
            // A region that has got a wider scope since the removal never had the other keys.
            let stale = self.outdate();
            stale.shared_before = stale.shared_before.intersection(&held_by_others);
        } else if is_founded && self.has_peers() {
            self.outdate();
        }
        Ok(())
    }

    /// Returns the addresses that an operator has given for a region.
    pub(crate) fn routes_to(&self, name: &str) -> &[Route] {
        self.routes.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns where to dial the server that announces an address.
    pub(crate) fn route<'a>(&'a self, name: &str, announced: &'a str) -> &'a str {
        let given = self.routes_to(name).iter().find(|route| route.announced == announced);
        given.map_or(announced, |route| &route.address)
    }

    /// Remembers a given address. It replaces an earlier one of the same server.
    pub(crate) fn add_route(&mut self, name: &str, address: &str, announced: &str) {
        let added = Route { address: address.to_owned(), announced: announced.to_owned() };
        let routes = self.routes.entry(name.to_owned()).or_default();
        routes.retain(|route| route.address != address && route.announced != announced);
        routes.insert(0, added);
        routes.truncate(ROUTES_MAX);
    }

    fn is_added_again(&self, told: &Mesh) -> bool {
        let is_later = told.standing(&self.name) > self.mesh.standing(&self.name);
        told.id == self.mesh.id && told.has(&self.name) && is_later
    }

    /// Enters the founding round, in which all that the store has is settled.
    fn found(&mut self, slots: &Slots) -> Result<()> {
        if self.round.epoch() >= self.mesh.founded.epoch().settled() {
            return Err(failure(
                "this shard has missed REGION ADD, and is too far ahead: remove the other regions, \
                 and add them while all shards are reachable",
            ));
        }
        self.round = self.mesh.founded;
        self.mesh.entered = self.mesh.entered.union(slots);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_for_a_wider_scope_is_no_catching_up() {
        let mut record = Record { scope: Scope::new(&[], &[b"a".into()]), ..Record::default() };
        assert!(!record.is_catching_up());
        record.outdate();
        assert!(record.is_catching_up());
        record.scope = Scope::all();
        assert!(!record.is_catching_up());
        record.stale = Some(Stale::default());
        assert!(record.is_catching_up());
    }
}
