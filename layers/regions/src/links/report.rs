//! Derives the status, and the answer of `REGION WAIT`, from the sessions.

use ferrokit_engine::KeyspaceId;

use super::primary::State;
use super::sessions::Session;
use super::{PeerState, PeerStatus, Primary, Status, homes};
use crate::Scope;
use crate::state::Acknowledged;

const REMOVED: &str = "this region was removed, and keeps its writes for a new REGION ADD; \
    REGION REMOVE with its own name gives that up";
const EXPIRED_EARLY: &str = "keys have expired early, because this clock is more than \
    region-max-clock-skew ahead of another region's; they are copied once the clocks agree";

impl Primary {
    pub(crate) fn status(&self) -> Status {
        let mut state = self.state();
        self.refresh_acknowledged(&mut state);
        let record = &state.record;
        let first = self.log.first();
        let peers = state.acknowledged.iter().filter(|_| !state.slots.is_empty());
        let dispute = self.dispute_of_homes(&state, None);
        Status {
            is_copying: record.stale.is_some(),
            is_removed: record.is_removed(),
            round: record.round.0,
            log_bytes: self.log.bytes(),
            log_commits: self.log.next() - first,
            shadow_entries: state.shadow_entries,
            last_error: state.trouble(dispute.as_deref()).to_owned(),
            peers: peers.map(|(name, known)| self.peer_status(&state, name, *known)).collect(),
        }
    }

    pub(crate) fn are_homes_disputed(&self) -> bool {
        self.dispute_of_homes(&self.state(), None).is_some()
    }

    /// Returns how many other regions have all commits before a position, and share the key.
    pub(crate) fn confirmed(&self, position: u64, key: Option<(KeyspaceId, &[u8])>) -> usize {
        let state = self.state();
        let shares =
            |scope: &Scope| key.is_none_or(|(database, key)| scope.contains(database, key));
        let sharing = state.record.peers().filter(|(_, about)| shares(&about.scope));
        let confirmed = sharing.map(|(name, _)| state.sessions.confirmed_by(name));
        confirmed.filter(|confirmed| *confirmed >= Some(position)).count()
    }

    /// Returns how many other regions share a key, and how many there are.
    pub(crate) fn count_sharing(&self, database: KeyspaceId, key: &[u8]) -> (usize, usize) {
        let state = self.state();
        let sharing = state.record.peers().filter(|(_, about)| about.scope.contains(database, key));
        (sharing.count(), state.record.peers().count())
    }

    pub(crate) async fn wait(
        &self,
        position: u64,
        key: Option<(KeyspaceId, &[u8])>,
        regions: usize,
    ) -> usize {
        loop {
            let acknowledged = self.acknowledged.notified();
            let confirmed = self.confirmed(position, key);
            if confirmed >= regions {
                return confirmed;
            }
            tokio::select! {
                biased;
                () = self.tasks.closed() => return confirmed,
                () = acknowledged => {}
            }
        }
    }

    /// Compares the homes with those of one linked region, or of all.
    fn dispute_of_homes(&self, state: &State, name: Option<&str>) -> Option<String> {
        let own = self.site.homes();
        let links = state.sessions.iter().filter(|it| it.is_up()).filter_map(Session::link);
        links.filter(|link| name.is_none_or(|name| link.peer.name == name)).find_map(|link| {
            let shared = link.own.scope.intersection(&link.peer.scope);
            homes::dispute(&own, &link.peer.name, &link.inbox().homes, &shared)
        })
    }

    fn peer_status(&self, state: &State, name: &str, known: Acknowledged) -> PeerStatus {
        let linked = state.sessions.of(name).filter(|session| session.is_up());
        let routed = linked.map(|it| state.record.route(name, &it.peer.servers.own).to_owned());
        let address = routed.min().or_else(|| state.addresses_of(name).into_iter().next());
        let own_offset_ms = self.store.now().0.wrapping_sub(self.now().as_millis() as u64) as i64;
        let offsets = state.sessions.of(name).filter_map(|session| session.clock_offset_ms);
        let skews = offsets.map(|offset_ms| offset_ms.saturating_sub(own_offset_ms));
        let peer_state = state.state_of(name);
        let is_failing = matches!(peer_state, PeerState::Down | PeerState::Merging);
        let contact = state.contacts.get(name).filter(|_| is_failing);
        let error = contact.map(|contact| contact.error.clone());
        let error = error.or_else(|| self.dispute_of_homes(state, Some(name)));
        PeerStatus {
            name: name.to_owned(),
            address: address.unwrap_or_default(),
            state: peer_state,
            lag_ms: known.pending_since_ms.map_or(0, |it| self.store.now().0.saturating_sub(it)),
            pending_commits: self.log.next().saturating_sub(known.position),
            clock_skew_ms: skews.max_by_key(|skew_ms| skew_ms.unsigned_abs()).unwrap_or(0),
            error: error.unwrap_or_default(),
        }
    }
}

impl State {
    /// Returns what needs an operator, or else the last error.
    fn trouble<'a>(&'a self, dispute: Option<&'a str>) -> &'a str {
        match &self.obstacle {
            _ if self.record.is_removed() => REMOVED,
            Some(obstacle) => obstacle,
            None if self.record.has_expired_early => EXPIRED_EARLY,
            None => dispute.unwrap_or(&self.last_error),
        }
    }

    pub(super) fn state_of(&self, name: &str) -> PeerState {
        let sessions = &self.sessions;
        if !sessions.cover(name, &Session::is_up) {
            let has_paused = self.contacts.get(name).is_some_and(|contact| contact.has_paused);
            let is_paused = has_paused || self.paused.contains(name);
            if is_paused { PeerState::Paused } else { PeerState::Down }
        } else if self.record.stale.is_some() || sessions.of(name).any(|it| !it.peer.is_live()) {
            PeerState::Copying
        } else if sessions.of(name).all(|it| it.is_whole && sessions.confirmed(it).is_some()) {
            PeerState::Online
        } else {
            PeerState::Merging
        }
    }
}
