//! [`Readers`]: the feeds, the tap and the replicator, for which commits make a record of their changes.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Refusal;

use super::feed_counters::FeedCounters;
use super::sharding::Sharding;
use crate::callbacks::Capturer;
use crate::concurrency::reservation::Selection;
use crate::layout::changes::{Changes, Op, Subject};
use crate::layout::feeds::Feed;

/// Gets the changes of all databases as they are committed. Nothing is stored for it.
pub trait Tap: Send + Sync {
    /// A commit has taken effect, and still holds its keys. So the calls come in a serial order of
    /// the commits. This runs on the writer's thread: it must not block, and must not call the store.
    ///
    /// `cut_count` counts the commits during a [`Cut`](crate::changes::Cut), from 1.
    fn committed(&self, changes: Changes<'_>, cut_count: Option<u64>);

    /// A commit is missing: its outcome is not known, or its changes take more than 256 MiB.
    fn lost(&self);
}

/// Those who read the record of changes. They are replaced only while all keys are locked.
#[derive(Default, Clone)]
pub(crate) struct Readers {
    pub(crate) feeds: Vec<OpenFeed>,
    pub(crate) tap: Option<Arc<dyn Tap>>,

    pub(crate) replicator: Option<Arc<dyn Capturer>>,
    /// Why the feeds are not known. No key may be written then, because a feed could miss it.
    pub(crate) failure: Option<Refusal>,
    pub(crate) sharding: Option<Arc<dyn Sharding>>,
    /// In a cluster, the slots whose changes the parts get. `None` while no feed needs them.
    pub(crate) slots: Option<String>,
    /// The keys of those slots.
    owned: Option<Selection>,
    /// The keys of a handover whose outcome is open.
    pub(crate) frozen: Weak<Selection>,
}

/// A feed of a primary.
#[derive(Clone)]
pub(crate) struct OpenFeed {
    pub(crate) feed: Feed,
    pub(crate) counters: Arc<FeedCounters>,
}

/// The readers of the changes of a key.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Coverage {
    pub(crate) is_recorded: bool,
    /// The number of feeds that capture it.
    pub(crate) feeds: usize,
    pub(crate) wants_old_values: bool,
    /// It is the stream of a feed.
    pub(crate) is_feed: bool,
    /// The replicator must capture it.
    pub(crate) is_shared: bool,
}

impl Coverage {
    /// Adds the replicator. The stream of a feed stays local.
    #[inline]
    pub(crate) fn shared_if(mut self, is_in_scope: bool) -> Self {
        self.is_shared = is_in_scope && !self.is_feed;
        self.is_recorded |= self.is_shared;
        self
    }
}

impl OpenFeed {
    /// Whether it takes a change, whose key is no feed.
    pub(crate) fn takes(&self, subject: &Subject<'_>) -> bool {
        match subject.feed {
            Some(id) => id == self.feed.id,
            None if subject.op.has_key() => self.feed.covers(subject.database, subject.key),
            None => subject.database == self.feed.database,
        }
    }
}

impl Readers {
    /// Whether there is no reader beside the replicator.
    pub(crate) fn is_empty(&self) -> bool {
        self.feeds.is_empty() && self.tap.is_none() && self.failure.is_none()
    }

    pub(crate) fn set_slots(&mut self, slots: Option<String>) {
        let known = self.sharding.as_ref().zip(slots.as_ref());
        self.owned = known.map(|(sharding, slots)| sharding.select(slots));
        self.slots = slots;
    }

    /// Whether the parts get the changes of a key. A store also has keys that are on their way.
    pub(crate) fn owns(&self, key: &[u8]) -> bool {
        self.owned.as_ref().is_none_or(|owned| owned(key))
    }

    /// Whether the shard has gained or lost slots, and the feeds have yet to follow.
    pub(crate) fn lags_behind_slots(&self) -> bool {
        let Some(sharding) = &self.sharding else { return false };
        match &self.slots {
            Some(slots) => *slots != sharding.owned(),
            // The feeds are from before the store was a shard.
            None => !self.feeds.is_empty(),
        }
    }

    /// Whether the relay must wait, because an open part may belong to another server.
    pub(crate) fn is_relay_held(&self) -> bool {
        let Some(sharding) = self.sharding.as_ref().filter(|_| !self.feeds.is_empty()) else {
            return false;
        };
        let has_part = |keys: Arc<Selection>| self.feeds.iter().any(|it| keys(&it.feed.stream));
        !sharding.is_serving()
            || self.frozen.upgrade().is_some_and(has_part)
            || self.lags_behind_slots()
    }

    /// Whether a key is the stream of a feed.
    #[inline]
    pub(crate) fn is_feed(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.feed_at(database, key).is_some()
    }

    /// The feed that has this key as a stream.
    #[inline]
    pub(crate) fn feed_at(&self, database: KeyspaceId, key: &[u8]) -> Option<&OpenFeed> {
        self.feeds.iter().find(|it| it.feed.has_stream(key) && it.feed.database == database)
    }

    /// Leaves out the replicator.
    pub(crate) fn coverage(&self, database: KeyspaceId, key: &[u8]) -> Coverage {
        let mut coverage = Coverage { is_feed: self.is_feed(database, key), ..Coverage::default() };
        // The entries of a feed would otherwise make further entries, without end.
        let feeds = if coverage.is_feed { &[] } else { self.feeds.as_slice() };
        for open in feeds.iter().filter(|it| it.feed.covers(database, key)) {
            coverage.feeds += 1;
            coverage.wants_old_values |= open.feed.options.has_old_values;
        }
        coverage.is_recorded = coverage.feeds > 0 || self.tap.is_some() || self.failure.is_some();
        coverage
    }

    /// The feeds that take a change.
    pub(crate) fn feeds_taking<'a>(
        &'a self,
        subject: &'a Subject<'_>,
    ) -> impl Iterator<Item = &'a OpenFeed> {
        let is_for_tap = subject.op.has_key() && self.is_feed(subject.database, subject.key)
            || subject.op == Op::Expire && subject.expire_at.is_none();
        self.feeds.iter().filter(move |open| !is_for_tap && open.takes(subject))
    }

    /// Whether each reader of `to` knows the value of `from`, so that a rename need not repeat it.
    pub(crate) fn know_renamed(&self, database: KeyspaceId, from: &[u8], to: &[u8]) -> bool {
        self.feeds.iter().filter(|it| it.feed.covers(database, to)).all(|it| {
            it.feed.covers(database, from)
                && !it.feed.options.repeats_renamed
                && !it.counters.is_listing.load(Ordering::SeqCst)
        })
    }
}
