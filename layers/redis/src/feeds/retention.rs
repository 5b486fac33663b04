//! What the feeds keep. The relay trims a stream as it appends. A *review* does so when entries have
//! aged or were acknowledged, or when a limit has changed. Both tell the store what a feed takes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::shrinking;
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::Result;

use crate::datatypes::streams::feed::{Appender, StreamSize};
use crate::db::Db;
use crate::layout::feeds::{Feed, WhenFull};
use crate::layout::keyspaces::JOURNAL;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::OpenFeed;
use crate::store::Store;
use crate::write_path::Tally;

/// The least time between two reviews, so that one serves many acknowledgements.
const REVIEW_PERIOD: Duration = Duration::from_millis(100);

impl OpenFeed {
    /// Brings the ledger into line with the open stream. The caller holds that.
    pub(super) fn follow(&self, size: StreamSize) {
        lock(&self.counters.ledger).follow(size.entries_added, size.len, size.entry_bytes);
    }

    /// The newest entries of the open stream.
    pub(super) fn amount_of_last(&self, entries: usize) -> Amount {
        Amount::new(entries, lock(&self.counters.ledger).bytes_of_last(entries))
    }

    fn is_review_due(&self, now_ms: u64) -> bool {
        self.counters.needs_review.load(Ordering::SeqCst)
            || self.counters.aged_at_ms.load(Ordering::Relaxed) <= now_ms
    }
}

impl Store {
    /// What a feed keeps at most, without an overdraft.
    pub(super) fn limits_of(&self, feed: &Feed) -> Amount {
        Amount::new(feed.options.max_len, self.bytes_max_of_feed(feed.options.max_bytes))
    }

    /// Trims the open stream of a feed. Returns how many entries it has dropped that a group had not
    /// acknowledged.
    pub(super) async fn retain(
        &self,
        open: &OpenFeed,
        stream: &mut Appender<'_, '_>,
    ) -> Result<usize> {
        let OpenFeed { feed, counters } = open;
        let options = &feed.options;
        let limits = self.limits_of(feed).plus(counters.overdraft());
        let within_bytes = lock(&counters.ledger).len_within(limits.bytes as usize);
        let mut kept = within_bytes.min(limits.entries as usize);
        let now_ms = self.now().0;
        let aged_at = |stream: &Appender<'_, '_>| {
            Some(stream.first_id()?.millis.saturating_add(options.max_age_ms()?))
        };
        if let Some(age_ms) = options.max_age_ms()
            && aged_at(stream).is_some_and(|at| at <= now_ms)
        {
            kept = kept.min(stream.len_from(StreamId::new(now_ms - age_ms + 1, 0)).await?);
        }
        let dropped = stream.trim(kept, options.when_full == WhenFull::Refuse).await?;
        if options.drops_acknowledged || self.backlogs().lack_space() {
            stream.trim(0, true).await?;
        }
        // An old entry that has stayed waits for an acknowledgement.
        let aged_at_ms = aged_at(stream).filter(|at| *at > now_ms).unwrap_or(u64::MAX);
        counters.aged_at_ms.store(aged_at_ms, Ordering::Relaxed);
        counters.set_stored_bytes(stream.size().stored_bytes, None);
        Ok(dropped)
    }

    /// Reviews the feeds that need it, if it is time to.
    pub(super) async fn review_feeds(&self) -> Result<()> {
        if self.next_review() != Some(Duration::ZERO) {
            return Ok(());
        }
        self.postpone_review();
        let mut reviewed = Ok(());
        for open in self.readers().feeds.iter().filter(|it| it.is_review_due(self.now().0)) {
            // A damaged stream must not keep the others from being trimmed.
            reviewed = reviewed.and(Box::pin(self.review(open.feed.id)).await);
        }
        reviewed
    }

    pub(super) fn postpone_review(&self) {
        *lock(&self.recording().next_review) = self.env().clock.monotonic() + REVIEW_PERIOD;
    }

    /// The time until a review is due, unless a write asks for one before.
    pub(super) fn next_review(&self) -> Option<Duration> {
        let now_ms = self.now().0;
        let until_due = |open: &OpenFeed| match open.counters.aged_at_ms.load(Ordering::Relaxed) {
            _ if open.is_review_due(now_ms) => Some(Duration::ZERO),
            u64::MAX => None,
            at => Some(Duration::from_millis(at.saturating_sub(now_ms))),
        };
        let due = self.readers().feeds.iter().filter_map(until_due).min()?;
        let rest = lock(&self.recording().next_review).saturating_sub(self.env().clock.monotonic());
        Some(due.max(rest))
    }

    async fn review(&self, id: u64) -> Result<()> {
        let (mut transaction, readers) = self.begin_relaying().await;
        let open = readers.feeds.iter().find(|it| it.feed.id == id);
        let Some(open) = open.filter(|_| !readers.is_relay_held()) else { return Ok(()) };
        let OpenFeed { feed, counters } = open;
        let mut tally = Tally::default();
        let db = self.db(JOURNAL, ClientId::default(), &mut tally);
        let mut db = db.unnoticed().inside(transaction.overlay());
        counters.aged_at_ms.store(u64::MAX, Ordering::Relaxed);
        counters.needs_review.store(false, Ordering::SeqCst);
        self.measure(open).await?;
        if feed.has_part
            && let Some(dropped) = self.trim(&mut db.at(feed.database), open).await?
        {
            let published =
                shrinking(true, transaction.publish(ClientId::default(), &mut tally)).await;
            published.inspect_err(|_| self.review_feed(open))?;
            counters.dropped_entries.fetch_add(dropped as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    /// As [`retain`](Self::retain). `None` if it has removed nothing.
    async fn trim(&self, db: &mut Db<'_>, open: &OpenFeed) -> Result<Option<usize>> {
        let mut stream = db.write_collection(&open.feed.stream, Type::Stream).await?;
        let mut appender = Appender::new(&mut stream)?;
        let len = appender.len();
        let dropped = self.retain(open, &mut appender).await?;
        if appender.len() == len {
            return Ok(None);
        }
        appender.commit_trimmed().await.map(|()| Some(dropped))
    }

    /// Reads the sizes of a feed's streams. The caller holds the open one.
    pub(super) async fn measure(&self, open: &OpenFeed) -> Result<()> {
        let OpenFeed { feed, counters } = open;
        let mut tally = Tally::default();
        let mut db = self.db(feed.database, ClientId::default(), &mut tally).unnoticed();
        let mut open_bytes = 0;
        let mut closed_bytes = 0;
        for key in feed.streams() {
            let size = StreamSize::of(&*db.read_collection(key, Type::Stream).await?)?;
            if size.is_shrinking {
                // Nothing tells when its pages are free.
                self.review_feed(open);
            }
            if feed.has_part && key == feed.stream {
                open.follow(size);
                open_bytes = size.stored_bytes;
            } else {
                closed_bytes += size.stored_bytes;
            }
        }
        counters.set_stored_bytes(open_bytes, Some(closed_bytes));
        Ok(())
    }
}
