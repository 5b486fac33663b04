//! Eviction at the data limit (`maxmemory-policy`).
//!
//! The contract's [search](ferrokit_engine::eviction::VictimSearch) names the keys. They are
//! removed here, as by a command: under their locks, and with their notifications. The loop
//! around [`Store::evict_step`] is the contract's [`Evictor`](ferrokit_engine::eviction::Evictor).

pub use ferrokit_engine::EvictionPolicy;
pub use ferrokit_engine::eviction::EvictionStep;
use ferrokit_engine::eviction::{Ranking, SearchStep, Victim};
use ferrokit_engine::{Edit, KeyspaceId, Parts, Update};
use ferrokit_protocol::refusal::{Result, unless_damaged};

use crate::concurrency::key_name::KeyHash;
use crate::db::Scope;
use crate::layout::header::Header;
use crate::listeners::events::{ClientId, Event, EventClass};
use crate::store::Store;
use crate::write_path::Tally;

const EVICTED: Event = Event::new(EventClass::EVICTED, "evicted");

impl Store {
    /// Evicts one key. Returns false if the policy allows none. The search takes as long as it
    /// needs; [`evict_step`](Self::evict_step) is bounded.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn evict_one(
        &self,
        policy: EvictionPolicy,
        samples: usize,
        tally: &mut Tally,
    ) -> Result<bool> {
        loop {
            match self.evict_step(policy, samples, tally).await? {
                EvictionStep::Evicted => return Ok(true),
                EvictionStep::Exhausted => return Ok(false),
                EvictionStep::Searching => {}
            }
        }
    }

    /// Searches a little, and evicts at most one key. About `samples` keys are looked at for each
    /// one that is evicted.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn evict_step(
        &self,
        policy: EvictionPolicy,
        samples: usize,
        tally: &mut Tally,
    ) -> Result<EvictionStep> {
        self.note_expired_collections();
        if self.may_reclaim() {
            // The last victim may have been a collection whose pages still count.
            Box::pin(self.reclaim_step(tally)).await?;
            return Ok(EvictionStep::Searching);
        }
        if !self.evicts_shared_keys() && self.shares_all() {
            return Ok(EvictionStep::Exhausted);
        }
        let has_expiries = |id| self.may_expire(id);
        if policy.is_volatile() && !(0..self.databases()).map(KeyspaceId).any(has_expiries) {
            return Ok(EvictionStep::Exhausted);
        }
        let ranking = Ranking {
            policy,
            samples,
            keyspaces: self.databases(),
            accesses: self.access_table(),
            hash: |keyspace, key| KeyHash::of(keyspace, key).0,
            frequency: self.frequency_counting().unwrap_or_default(),
            now: self.now(),
        };
        match self.victims().step(&**self.engine(), &ranking).await? {
            SearchStep::Found(victim) => self.evict(&victim, &ranking, tally).await,
            SearchStep::Searching => Ok(EvictionStep::Searching),
            SearchStep::Exhausted => Ok(EvictionStep::Exhausted),
        }
    }

    /// Removes a victim, if the policy still allows it.
    async fn evict(
        &self,
        victim: &Victim,
        ranking: &Ranking<'_>,
        tally: &mut Tally,
    ) -> Result<EvictionStep> {
        if self.reservations().cover(&victim.key) || self.is_feed(victim.keyspace, &victim.key) {
            return Ok(EvictionStep::Searching);
        }
        let mut outside = self.db(victim.keyspace, ClientId::default(), tally).without_touching();
        let is_shared = self.shares(victim.keyspace, &victim.key);
        if is_shared && !self.evicts_shared_keys() {
            // The look removes a key that has expired. Any other counts as used, or the shared keys
            // would soon have all the lowest ranks.
            if unless_damaged(outside.has(&victim.key).await)? == Some(true) {
                self.note_access(KeyHash::of(victim.keyspace, &victim.key));
            }
            return Ok(EvictionStep::Searching);
        }
        let is_recorded = is_shared || self.coverage(victim.keyspace, &victim.key).is_recorded;
        let mut scope = match is_recorded {
            true => outside.begin(outside.key_set([&*victim.key])).await,
            false => Scope(None),
        };
        if let Some(transaction) = &mut scope.0 {
            // A move that has begun meanwhile may have relayed the key's last change.
            if self.reservations().cover(&victim.key) {
                return Ok(EvictionStep::Searching);
            }
            transaction.overlay().described.is_upkeep = true;
            transaction.overlay().described.is_shared_upkeep = is_shared;
            transaction.overlay().described.cause = Some("evicted");
        }
        let mut db = outside.within(&mut scope);
        let mut pages = None;
        let mut remove = |current: Option<Parts<'_>>, _: &mut Edit| match current {
            Some(parts) if ranking.policy.admits(parts.expire_at) => {
                pages = Header::pages_in(parts);
                Update::Delete
            }
            _ => Update::Keep,
        };
        // The entry is read only for its expiry, or for the id of its pages.
        let is_removed =
            if ranking.policy.is_volatile() || self.reclaimer().has_pages() || is_recorded {
                unless_damaged(db.edit_entry(&victim.key, &[Header::SPAN], &mut remove).await)?
                    == Some(true)
            } else {
                db.delete_entry(&victim.key, KeyHash::of(victim.keyspace, &victim.key)).await?
            };
        if !is_removed {
            return Ok(EvictionStep::Searching);
        }
        db.suspect(pages);
        db.happened(EVICTED, &victim.key);
        if is_recorded {
            Box::pin(outside.commit(scope)).await?;
        }
        self.victims().note_evicted(victim, ranking);
        self.note_evicted();
        Ok(EvictionStep::Evicted)
    }
}
