//! How far the feeds and their consumers have come.

use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Result;

use super::reading::read_progress;
use crate::datatypes::streams::feed::{Backlog, StreamSize};
use crate::datatypes::streams::transfer::Counters;
use crate::layout::changes::{Changes, Op};
use crate::layout::feeds::{Feed, WhenFull};
use crate::layout::journal::RecordHead;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::feed_counters::{Amount, FeedCounters};
use crate::listeners::readers::OpenFeed;
use crate::store::Store;
use crate::write_path::Tally;

/// The state of one feed. In a cluster it is that of the shard's parts together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct FeedStatus {
    /// The entries that it has.
    pub len: usize,
    /// The entries that it has ever got. That is the `seq` of the last one.
    pub entries_added: u64,
    /// The entries from the oldest one on that a group has not acknowledged. Without a group, all.
    pub lag: usize,
    /// The age of that entry.
    pub lag_ms: u64,
    /// Whether a snapshot is under way.
    pub is_listing: bool,
    /// The keys that the last snapshot has listed.
    pub listed_keys: u64,
    /// The entries that it has dropped before a group had acknowledged them, since the opening.
    pub dropped_entries: u64,
    /// The writes that it has refused because it was full, since the opening.
    pub refused_writes: u64,
    /// What its entries take in the engine. A replica does not know this and the next two.
    pub bytes: u64,
    /// About the bytes of the entries that `lag` counts.
    pub lag_bytes: u64,
    /// Whether it refuses the writes of its keys.
    pub is_full: bool,
    /// The most bytes of its entries, by its own limit or as its share.
    pub max_bytes: Option<usize>,
}

/// The state of the relay.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct RelayStatus {
    /// The commits whose changes are not in their feeds yet.
    pub pending_commits: u64,
    /// Why the last step has failed. It is tried again.
    pub failure: Option<String>,
}

impl Store {
    /// The state of one of the [feeds](Self::feeds).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn feed_status(&self, feed: &Feed) -> Result<FeedStatus> {
        let (backlog, counters) = self.sum_backlogs(feed).await?;
        let listings = read_progress(self).await?.listings;
        let readers = self.readers();
        let open = readers.feeds.iter().find(|it| it.feed.id == feed.id);
        let count = |counter: fn(&FeedCounters) -> &AtomicU64| {
            open.map_or(0, |it| counter(&it.counters).load(Ordering::Relaxed))
        };
        let lag = match open {
            Some(open) => self.backlog_of(open).await?,
            None => Amount::default(),
        };
        let limits =
            self.limits_of(feed).plus(open.map(|it| it.counters.overdraft()).unwrap_or_default());
        let max_bytes = self.bytes_max_of_feed(feed.options.max_bytes);
        Ok(FeedStatus {
            bytes: open.map_or(0, |it| it.counters.stored_bytes()),
            lag_bytes: lag.bytes.unsigned_abs(),
            is_full: feed.options.when_full == WhenFull::Refuse
                && !limits.minus(Amount { entries: backlog.len as i64, ..lag }).is_positive(),
            max_bytes: (max_bytes != usize::MAX).then_some(max_bytes),
            len: counters.len,
            entries_added: counters.entries_added,
            lag: backlog.len,
            lag_ms: backlog.first_id.map_or(0, |id| self.now().0.saturating_sub(id.millis)),
            is_listing: listings.iter().any(|it| it.feed == feed.id && it.has_values),
            listed_keys: count(|it| &it.listed_keys),
            dropped_entries: count(|it| &it.dropped_entries),
            refused_writes: count(|it| &it.refused_writes),
        })
    }

    /// The state of the relay.
    pub fn relay_status(&self) -> RelayStatus {
        let pending = self.recording().journal.pending();
        RelayStatus {
            pending_commits: pending.end - pending.start,
            failure: self.recording().failure().as_ref().map(ToString::to_string),
        }
    }

    /// How much more a feed takes before its backlog reaches a limit.
    pub(super) async fn room_of(&self, open: &OpenFeed) -> Result<Amount> {
        let journal = &self.recording().journal;
        loop {
            let relayed = journal.pending().start;
            let waiting = self.waiting_for(open)?;
            let unacknowledged = waiting.plus(self.backlog_of(open).await?);
            let overdraft = open.counters.overdraft();
            if overdraft == Amount::UNLIMITED {
                // A step of a snapshot is under way, so the room must not be remembered.
                return Ok(Amount::new(1, 1));
            }
            let room = self.limits_of(&open.feed).plus(overdraft).minus(unacknowledged);
            // A step of the relay in between makes its entries count twice.
            if room.is_positive() || waiting.entries == 0 || journal.pending().start == relayed {
                return Ok(room);
            }
        }
    }

    /// The entries for a feed that wait in memory.
    fn waiting_for(&self, open: &OpenFeed) -> Result<Amount> {
        let mut waiting = Amount::default();
        for head in self.recording().journal.held() {
            let changes = Changes::new(RecordHead::decode(&head)?.changes);
            let entries = changes.filter(|it| !matches!(it.op, Op::Listing | Op::Deadline));
            for change in entries.filter(|change| open.takes(change)) {
                waiting = waiting.plus(Amount::new(1, change.entry_bytes()));
            }
        }
        Ok(waiting)
    }

    /// The entries from the oldest one on that a group has not acknowledged.
    pub(super) async fn backlog_of(&self, open: &OpenFeed) -> Result<Amount> {
        let feed = &open.feed;
        let mut sum = Amount::default();
        for key in feed.streams() {
            let (backlog, _, size) = self.read_backlog(feed.database, key).await?;
            sum = sum.plus(match feed.has_part && key == feed.stream {
                true => open.amount_of_last(backlog.len),
                false => Amount::new(backlog.len, size.entry_bytes / size.len.max(1) * backlog.len),
            });
        }
        Ok(sum)
    }

    async fn sum_backlogs(&self, feed: &Feed) -> Result<(Backlog, Counters)> {
        let mut sums = (Backlog::default(), Counters::default());
        for key in feed.streams() {
            let (backlog, counters, _) = self.read_backlog(feed.database, key).await?;
            sums.0.len += backlog.len;
            sums.0.first_id = sums.0.first_id.into_iter().chain(backlog.first_id).min();
            sums.1.len += counters.len;
            sums.1.entries_added += counters.entries_added;
        }
        Ok(sums)
    }

    pub(super) async fn read_backlog(
        &self,
        database: KeyspaceId,
        key: &[u8],
    ) -> Result<(Backlog, Counters, StreamSize)> {
        let mut tally = Tally::default();
        let mut db = self.db(database, ClientId::default(), &mut tally).unnoticed();
        let mut stream = db.read_collection(key, Type::Stream).await?;
        Ok((Backlog::of(&mut stream).await?, Counters::of(&stream)?, StreamSize::of(&stream)?))
    }
}
