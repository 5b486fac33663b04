//! [`Listeners`]: tells waiters, followers and the observer of the writes that have ended.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferrokit_engine::{Error, KeyspaceId};
use ferrokit_protocol::refusal::Result;

use super::Store;
use crate::layout::type_name::TypeName;
use crate::listeners::events::{ClientId, Event, Interest, Observer, Subkeys};
use crate::listeners::follow::{Follower, Followers, Queue};
use crate::listeners::notice::Notice;
use crate::listeners::waiters::Waiters;

/// All parties that learn of a write after it has taken effect.
#[derive(Default)]
pub(super) struct Listeners {
    waiters: Arc<Waiters>,
    followers: Arc<Followers>,
    observer: OnceLock<Arc<dyn Observer>>,
    interest: AtomicU32,
    /// Counts the flushes and swaps of databases.
    flushes: AtomicU64,
    /// Counts the changes of the [records](crate::records).
    records_version: AtomicU64,
}

impl Store {
    /// Sets the observer that receives notifications. There can be one.
    ///
    /// # Errors
    /// The given observer, if the store already has one.
    pub fn set_observer(&self, observer: Arc<dyn Observer>) -> Result<(), Arc<dyn Observer>> {
        self.listeners.observer.set(observer)
    }

    /// Sets which notifications the observer receives.
    pub fn set_interest(&self, interest: Interest) {
        self.listeners.interest.store(interest.bits(), Ordering::Release);
        self.note_interest_in_expiries();
    }

    /// The kinds of notification that the observer receives.
    #[inline]
    pub fn interest(&self) -> Interest {
        Interest::from_bits_retain(self.listeners.interest.load(Ordering::Relaxed))
    }

    #[inline]
    pub(super) fn observer_of(&self, interest: Interest) -> Option<&Arc<dyn Observer>> {
        if self.interest().includes(interest) { self.listeners.observer.get() } else { None }
    }

    /// Notifies the observer of an event, if it is interested.
    #[inline]
    pub fn tell_event(&self, event: Event, keyspace: KeyspaceId, key: &[u8]) {
        self.tell_event_about(event, keyspace, key, &[]);
    }

    /// Like [`tell_event`](Self::tell_event), with the fields that the event concerns.
    #[inline]
    pub(crate) fn tell_event_about(
        &self,
        event: Event,
        keyspace: KeyspaceId,
        key: &[u8],
        fields: &[Box<[u8]>],
    ) {
        if let Some(observer) = self.observer_of(Interest::in_events(event.class)) {
            // The command may have replaced an expired key, whose event comes first.
            if self.has_expired_keys() {
                self.tell_expired_keys(usize::MAX);
            }
            observer.event(event, keyspace, key);
            if !fields.is_empty() {
                observer.subkey_event(event, keyspace, key, fields);
            }
        }
    }

    #[inline]
    pub(crate) fn tells_of_subkeys(&self) -> bool {
        self.interest().includes(Interest::SUBKEYS)
    }

    /// Copies the fields of an event, if the observer wants them.
    #[inline]
    pub(crate) fn subkeys<'f>(&self, fields: impl IntoIterator<Item = &'f [u8]>) -> Subkeys {
        if !self.tells_of_subkeys() {
            return Subkeys::new();
        }
        fields.into_iter().map(Box::from).collect()
    }

    /// Tells all listeners of a write that has ended.
    #[inline]
    pub(crate) fn tell(&self, keyspace: KeyspaceId, key: &[u8], notice: Notice) {
        self.listeners.followers.note_value(keyspace, key, notice.holds);
        if !notice.is_edit {
            self.reclaimer().note_write(key);
        }
        if notice.wakes {
            self.listeners.waiters.signal(keyspace, key, notice.client);
        }
        self.listeners.followers.note(keyspace, key);
        self.tell_observer(keyspace, key, notice.client);
    }

    /// Like [`tell`](Self::tell), for a write that concerns only the observer.
    #[inline]
    pub(crate) fn tell_observer(&self, keyspace: KeyspaceId, key: &[u8], client: ClientId) {
        if let Some(observer) = self.observer_of(Interest::MODIFICATIONS) {
            observer.modified(keyspace, key, client);
        }
    }

    pub(crate) fn tell_flushed(&self, keyspace: Option<KeyspaceId>, client: ClientId) {
        self.listeners.flushes.fetch_add(1, Ordering::SeqCst);
        self.listeners.followers.note_gap(keyspace);
        self.listeners.waiters.signal_all(keyspace, client);
        self.tell_observer_of_flush(keyspace, client);
    }

    pub(super) fn tell_observer_of_flush(&self, keyspace: Option<KeyspaceId>, client: ClientId) {
        if let Some(observer) = self.observer_of(Interest::MODIFICATIONS) {
            observer.flushed(keyspace, client);
        }
    }

    #[inline]
    pub(crate) fn waiters(&self) -> &Arc<Waiters> {
        &self.listeners.waiters
    }

    #[inline]
    pub(crate) fn followers(&self) -> &Followers {
        &self.listeners.followers
    }

    /// How often databases were flushed or swapped since the store was opened.
    #[inline]
    pub fn flush_count(&self) -> u64 {
        self.listeners.flushes.load(Ordering::SeqCst)
    }

    #[inline]
    pub(crate) fn records_version(&self) -> u64 {
        self.listeners.records_version.load(Ordering::SeqCst)
    }

    /// Begins to collect the changed keys that have one of these prefixes. A sweep that begins
    /// afterwards finds all other keys.
    ///
    /// # Errors
    /// `Unsupported` if the engine evicts entries by itself.
    pub fn follow(&self, database: KeyspaceId, prefixes: Vec<Box<[u8]>>) -> Result<Follower> {
        self.add_follower(Queue::new(database, prefixes, None))
    }

    /// Like [`follow`](Self::follow), for the keys that get or change a value of a module's type.
    /// It costs the writes of other types almost nothing, and delays no writer.
    ///
    /// It notes DEL, but may miss that a value is evicted, or overwritten by another type. So a query
    /// must read the keys that it finds.
    ///
    /// # Errors
    /// Those of [`follow`](Self::follow).
    pub fn follow_type(&self, database: KeyspaceId, name: TypeName) -> Result<Follower> {
        self.add_follower(Queue::new(database, Vec::new(), Some(name)))
    }

    /// Whether a [follower](Self::follow) of a database has such a prefix.
    pub fn follows_any(&self, database: KeyspaceId, is_meant: &dyn Fn(&[u8]) -> bool) -> bool {
        self.listeners.followers.has_prefix(database, is_meant)
    }

    fn add_follower(&self, queue: Queue) -> Result<Follower> {
        if self.evicts_by_itself() {
            let why = "an engine with a data_limit evicts keys unnoticed: use maxmemory";
            return Err(Error::unsupported("index", why).into());
        }
        Ok(self.listeners.followers.add(queue))
    }

    /// How long the writes of this thread since the last call should be delayed, so that the
    /// followers and the feeds keep up.
    #[inline]
    pub fn take_write_delay(&self) -> Option<Duration> {
        Followers::take_delay()
    }

    /// Ends each [`woken`](Self::woken). A follower does so at its first pending key and at a gap,
    /// and so does a change of the [records](crate::records).
    pub fn wake_jobs(&self) {
        self.followers().wake();
    }

    /// Waits until the number of [wake-ups](Self::wake_jobs) differs from `seen`, and returns it.
    pub async fn woken(&self, seen: u64) -> u64 {
        self.followers().woken(seen).await
    }

    /// Whether a write has woken waiters that have not had their turn yet.
    #[inline]
    pub fn is_serving_waiters(&self) -> bool {
        self.waiters().are_being_served()
    }

    /// Completes when the waiters that a client's writes have woken have had their turns. The
    /// client must hold no lock and no [`Waiter`](crate::Waiter).
    pub async fn waiters_served(&self, writer: ClientId) {
        self.waiters().served(writer).await
    }

    /// Returns how often a waiter was woken to look at a key.
    pub fn wake_ups(&self) -> u64 {
        self.waiters().wake_ups()
    }

    /// Returns how many keys have waiters, and how many of them have one for any write.
    pub fn awaited_keys(&self) -> (usize, usize) {
        self.waiters().awaited_keys()
    }

    pub(crate) fn note_changed_records(&self) {
        self.listeners.records_version.fetch_add(1, Ordering::SeqCst);
        self.wake_jobs();
    }

    /// Tells the background work that a database has lost all its keys.
    pub(crate) fn note_emptied(&self, keyspace: KeyspaceId) {
        self.reclaimer().patrol(usize::MAX);
        self.expiry_search().forget_round(keyspace);
        self.expiry_schedule().fields().was_flushed.store(true, Ordering::Release);
    }
}
