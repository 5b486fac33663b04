//! How far the feeds and their consumers have come.

use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Result;

use super::reading::read_progress;
use crate::datatypes::streams::feed::Backlog;
use crate::datatypes::streams::transfer::Counters;
use crate::layout::changes::{Changes, Op};
use crate::layout::feeds::Feed;
use crate::layout::journal::RecordHead;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::readers::FeedCounters;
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
        Ok(FeedStatus {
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

    /// How many more entries a feed takes before its backlog has `max_len`.
    pub(super) async fn room_of(&self, feed: &Feed) -> Result<i64> {
        let journal = &self.recording().journal;
        loop {
            let relayed = journal.pending().start;
            let waiting = self.count_waiting(feed)?;
            let (backlog, _) = self.sum_backlogs(feed).await?;
            let room = feed.options.max_len as i64 - (backlog.len + waiting) as i64;
            // A step of the relay in between makes its entries count twice.
            if room > 0 || waiting == 0 || journal.pending().start == relayed {
                return Ok(room);
            }
        }
    }

    /// The entries for a feed that wait in memory.
    fn count_waiting(&self, feed: &Feed) -> Result<usize> {
        let readers = self.readers();
        let Some(open) = readers.feeds.iter().find(|it| it.feed.id == feed.id) else {
            return Ok(0);
        };
        let mut count = 0;
        for head in self.recording().journal.held() {
            let changes = Changes::new(RecordHead::decode(&head)?.changes);
            let entries = changes.filter(|it| !matches!(it.op, Op::Listing | Op::Deadline));
            count += entries.filter(|change| open.takes(change)).count();
        }
        Ok(count)
    }

    async fn sum_backlogs(&self, feed: &Feed) -> Result<(Backlog, Counters)> {
        let mut sums = (Backlog::default(), Counters::default());
        for key in feed.streams() {
            let (backlog, counters) = self.read_backlog(feed.database, key).await?;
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
    ) -> Result<(Backlog, Counters)> {
        let mut tally = Tally::default();
        let mut db = self.db(database, ClientId::default(), &mut tally).unnoticed();
        let mut stream = db.read_collection(key, Type::Stream).await?;
        Ok((Backlog::of(&mut stream).await?, Counters::of(&stream)?))
    }
}
