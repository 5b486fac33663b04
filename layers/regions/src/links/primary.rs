//! [`Primary`]: what all links and jobs of one run share.
//!
//! The order of locks: `admission`, `saving`, a pass of the site, `gate`, keys, `state`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::lock;
use ferrokit_redis::{KeySet, Refusal, Store, Transaction};
use tokio::sync::{Notify, RwLock, RwLockReadGuard};

use super::rivals::Rivals;
use super::sessions::Sessions;
use super::tasks::Tasks;
use super::{Options, Pass, Site, Tuning};
use crate::Result;
use crate::crdt::{Epoch, Time};
use crate::keys::Keys;
use crate::log::Log;
use crate::state::{Acknowledged, Heard, Local, Phase, Record, Round, Scope, Slots};

/// A writer stores its record each second while it writes. So this much later it had stopped.
const UNRECORDED_TIME_MAX: u64 = 2000 << 16;
/// A session resumes over this many moves of slots.
const RESUMED_TERMS_MAX: usize = 24;

/// One run of a primary.
pub(crate) struct Primary {
    pub(super) store: Arc<Store>,
    pub(crate) local: Arc<Local>,
    pub(crate) log: Arc<Log>,
    pub(crate) keys: Arc<Keys>,
    pub(super) site: Arc<dyn Site>,
    pub(crate) tasks: Tasks,
    /// Whether its shared databases had keys when it was opened.
    pub(super) began_with_data: bool,
    /// Held for an addition of a region.
    pub(super) admission: tokio::sync::Mutex<()>,
    /// Held while the record changes.
    pub(super) saving: tokio::sync::Mutex<()>,
    /// Shared by all other writes of links and jobs.
    pub(super) gate: RwLock<()>,
    /// Tells of a change of `state`, other than an acknowledgement.
    pub(super) changed: Notify,
    /// Tells of an acknowledgement.
    pub(super) acknowledged: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// As it is stored.
    pub(super) record: Arc<Record>,
    pub(super) tuning: Tuning,
    pub(super) slots: Slots,
    /// Rises when the slots change, or the store's place in the mesh. That ends all links.
    pub(super) term: u64,
    /// See [`Greeting::gained`](super::message::Greeting::gained).
    pub(super) gained: Vec<Slots>,
    pub(super) sessions: Sessions,
    /// The last secured round, and the position in the log that its marks must follow.
    pub(super) mark: Option<(Round, u64)>,
    pub(super) wanted: Epoch,
    /// The times that have arrived since the record was stored.
    pub(super) seen: Heard,
    pub(super) acknowledged: BTreeMap<String, Acknowledged>,
    pub(super) paused: BTreeSet<String>,
    pub(super) contacts: BTreeMap<String, Contact>,
    pub(super) rivals: Rivals,
    /// Rises when all addresses should be dialed without a delay.
    pub(super) redials: u64,
    pub(super) shadow_entries: u64,
    pub(super) last_error: String,
    /// The last error that concerned no other region.
    own_error: String,
    /// What a copy waits for.
    pub(super) obstacle: Option<String>,
}

/// What the last handshakes with a region have shown.
#[derive(Debug, Default)]
pub(super) struct Contact {
    pub(super) addresses: Vec<String>,
    pub(super) has_paused: bool,
    pub(super) error: String,
}

/// While it is held, the term goes on and its keys may be written.
pub(super) struct Step<'a> {
    _gate: RwLockReadGuard<'a, ()>,
    _pass: Pass,
}

impl Primary {
    /// Stores the record, and becomes the store's replicator.
    pub(crate) async fn open(
        store: Arc<Store>,
        options: Options,
        site: Arc<dyn Site>,
        mut record: Record,
    ) -> Result<Self> {
        let local = Arc::new(Local::new(&options.name, options.scope, store.env()));
        local.set_detached(site.is_detached());
        let log = Arc::new(Log::open(&store).await?);
        record.set_scope(local.scope());
        let ended = Time(record.time.0.saturating_add(UNRECORDED_TIME_MAX)).max(local.tick());
        record.hearing.seen.raise(record.writer, ended);
        // Commits that failed at the end of the log have left no trace.
        record.acknowledged.values_mut().for_each(|it| it.position = it.position.min(log.next()));
        let state = State { acknowledged: record.acknowledged.clone(), ..State::default() };
        let primary = Self {
            began_with_data: has_data(&store, local.scope()).await?,
            keys: Arc::new(Keys::new(Arc::clone(&local), Arc::clone(&log))),
            store,
            local,
            log,
            site,
            tasks: Tasks::new(),
            admission: Default::default(),
            saving: Default::default(),
            gate: Default::default(),
            changed: Notify::new(),
            acknowledged: Notify::new(),
            state: Mutex::new(state),
        };
        primary.tune(options.tuning);
        primary.install(record.clone());
        // An engine that cannot have a replicator must not get a record.
        primary.store.set_replicator(Some(Arc::clone(&primary.keys) as _)).await?;
        primary.save(record).await?;
        if primary.store.restored_region().await?.is_some() {
            primary.store.set_restored_region(None).await?;
        }
        primary.refresh_slots();
        Ok(primary)
    }

    pub(crate) fn tune(&self, tuning: Tuning) {
        self.local.set_max_clock_skew(tuning.max_clock_skew);
        self.state().tuning = tuning;
        self.changed.notify_waiters();
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(crate) fn record(&self) -> Arc<Record> {
        Arc::clone(&self.state().record)
    }

    pub(super) fn now(&self) -> Duration {
        self.store.env().clock.monotonic()
    }

    /// Returns the term and its slots. A new one begins if the site's slots have changed.
    pub(super) fn refresh_slots(&self) -> (u64, Slots) {
        let slots = self.site.slots();
        let mut state = self.state();
        if state.slots != slots {
            let gained = slots.without(&state.slots);
            state.gained.insert(0, gained);
            state.gained.truncate(RESUMED_TERMS_MAX);
            state.slots = slots.clone();
            self.begin_term(&mut state);
        }
        (state.term, slots)
    }

    fn begin_term(&self, state: &mut State) {
        state.term += 1;
        state.mark = None;
        state.redials += 1;
        state.sessions.restart();
        self.keys.request_sweep();
        self.changed.notify_waiters();
    }

    /// Waits until keys may be read and written. Returns `None` if the term is over.
    pub(super) async fn step(&self, term: u64) -> Result<Option<Step<'_>>> {
        let step = Step { _pass: self.site.pass().await?, _gate: self.gate.read().await };
        Ok((self.refresh_slots().0 == term).then_some(step))
    }

    /// Returns whether a key lies in some slots.
    pub(super) fn is_in(&self, slots: &Slots, key: &[u8]) -> bool {
        slots.is_all() || slots.contains(self.site.slot_of(key))
    }

    /// Returns whether a key is shared, and lies in some slots.
    pub(super) fn shares_in(&self, slots: &Slots, database: KeyspaceId, key: &[u8]) -> bool {
        self.local.scope().contains(database, key) && self.is_in(slots, key)
    }

    /// Edits the record, and stores it if it has changed. It must not be cancelled.
    pub(super) async fn update(
        &self,
        edit: &(dyn Fn(&mut Record) -> Result<()> + Sync),
    ) -> Result<()> {
        let _saving = self.saving.lock().await;
        let old = self.record();
        let mut new = Record::clone(&old);
        edit(&mut new)?;
        if new == *old {
            return Ok(());
        }
        let is_next = (old.round.0..=old.round.0 + 1).contains(&new.round.0);
        if is_next && new.continues(&old) && new.copying == old.copying {
            return Box::pin(self.save(new)).await;
        }
        // No commit or join may span a leap of the epoch, or a change of the phase.
        let _gate = self.gate.write().await;
        let all_keys = Box::pin(Transaction::begin(&self.store, KeySet::all())).await;
        let departs = old.mesh.has(&old.name) && !new.mesh.has(&new.name);
        Box::pin(self.save(new)).await?;
        if departs {
            // A copy cannot split a run of increments whose start the others have counted.
            self.local.renew_writer(self.store.env());
            drop(all_keys);
            self.store.set_replicator(Some(Arc::clone(&self.keys) as _)).await?;
        }
        Ok(())
    }

    /// Remembers a failure for the status, and logs it unless it repeats.
    pub(super) fn report(&self, region: Option<&str>, error: &Refusal) {
        let why = reason(error);
        let text = region.map_or_else(|| why.clone(), |region| format!("{region}: {why}"));
        let mut state = self.state();
        let mut is_new = state.last_error != text;
        if region.is_none() {
            // A job repeats its failure, between those of the links.
            is_new = std::mem::replace(&mut state.own_error, text.clone()) != text;
        }
        if let Some(contact) = region.and_then(|region| state.contact(region)) {
            // The addresses of a region that is down fail in turn, each with its own text.
            is_new &= contact.error.is_empty();
            contact.error = why;
        }
        state.last_error.clone_from(&text);
        drop(state);
        if is_new {
            tracing::warn!("regions: {text}");
        }
    }

    /// Says what a copy waits for. The status shows that before any error.
    pub(super) fn set_obstacle(&self, obstacle: Option<&Refusal>) {
        let new = obstacle.map(reason);
        let old = std::mem::replace(&mut self.state().obstacle, new.clone());
        if let Some(why) = new.filter(|why| Some(why) != old.as_ref()) {
            tracing::warn!("regions: {why}");
        }
    }

    async fn save(&self, mut record: Record) -> Result<()> {
        record.writer = self.local.writer();
        record.time = self.local.tick();
        record.hearing.seen.raise(record.writer, record.time);
        let seen = self.state().seen.clone();
        record.hearing.seen.join(&seen);
        if record.stale.is_none() {
            let is_founded = record.mesh.founded != self.record().mesh.founded;
            if is_founded && record.round == record.mesh.founded && !self.state().slots.is_empty() {
                record.hearing.hear_all();
            }
            record.hearing.advance(record.round);
        }
        record.save(&self.store).await?;
        self.install(record);
        let mut state = self.state();
        state.seen = state.seen.since(&seen);
        Ok(())
    }

    fn install(&self, record: Record) {
        let copying = record.copying.clone().map(Arc::new);
        self.local.set_epoch(record.round.epoch());
        self.local.set_phase(copying.map_or(Phase::Live, Phase::Copying));
        self.local.set_awaits_merge(record.stale.is_some() || !record.merging.is_empty());
        let mut state = self.state();
        if !record.continues(&state.record) {
            state.wanted = Epoch::default();
            state.gained.clear();
            self.begin_term(&mut state);
        }
        state.sessions.keep_regions(&|name| record.has_peer(name));
        state.acknowledged.retain(|name, _| record.has_peer(name));
        state.paused.retain(|name| record.has_peer(name));
        let unknown = Acknowledged { position: self.log.first(), pending_since_ms: None };
        for (name, _) in record.peers() {
            state.acknowledged.entry(name.clone()).or_insert(unknown);
        }
        state.record = Arc::new(record);
        self.changed.notify_waiters();
    }
}

impl State {
    /// Returns `None` for a stranger, of which there could be any number.
    pub(super) fn contact(&mut self, region: &str) -> Option<&mut Contact> {
        let is_known = self.record.mesh.members.contains_key(region);
        is_known.then(|| self.contacts.entry(region.to_owned()).or_default())
    }
}

/// Returns whether any database of a scope has a key.
pub(super) async fn has_data(store: &Store, scope: &Scope) -> Result<bool> {
    for database in scope.databases() {
        if store.engine().keyspace_len(database).await?.entries > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns an error as one line, without its code.
pub(super) fn reason(error: &Refusal) -> String {
    error.to_string().trim_start_matches("ERR ").replace(char::is_control, " ")
}
