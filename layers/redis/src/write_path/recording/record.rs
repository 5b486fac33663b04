//! [`Record`]: the changes of one commit, on their way into its batch and to the tap.

use std::borrow::Cow;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Error, WriteBatch, WriteOptions, is_shrinking, shrinking};
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::capturing::Capturing;
use super::tap::Tapping;
use crate::concurrency::Boxed;
use crate::layout::changes::{Change, Changes, Item};
use crate::layout::feeds::WhenFull;
use crate::layout::journal::{
    LEASE_KEY, OPERATION, RING_HEAD_BYTES_MAX, RecordHead, head_key, part_key, ring_key,
};
use crate::layout::keyspaces::JOURNAL;
use crate::listeners::feed_counters::Amount;
use crate::listeners::follow::Followers;
use crate::listeners::readers::{OpenFeed, Readers};
use crate::store::Store;
use crate::write_path::overlay::Overlay;
use crate::write_path::write::Write;

/// A record has at most this in its commit's batch. The rest is written ahead, in parts.
const PART_BYTES: usize = 64 << 10;
/// The numbers that one write of the lease allows. Recovery looks for as many records.
const LEASED_NUMBERS: u64 = 4096;
/// For each so many records that wait for the relay, a writer is delayed by a millisecond.
const RECORDS_PER_DELAY: usize = 8192;

/// The record of a commit that holds its keys.
///
/// [`seal`](Self::seal) it, and give it to [`Store::commit_batch`].
pub(crate) struct Record<'s> {
    pub(crate) store: &'s Store,
    pub(crate) readers: Arc<Readers>,
    /// The changes that were added since they were last [passed on](Self::pass_on).
    pub(crate) changes: Vec<u8>,
    /// Whether the store itself writes, so that no full feed refuses it.
    pub(crate) is_upkeep: bool,
    /// Whether the replicator gets the changes of shared keys.
    pub(crate) is_captured: bool,
    /// Whether a full device should accept it.
    pub(crate) shrinks: bool,
    /// The changes for feeds that are in no part. They become the head.
    head: Vec<u8>,
    parts: u32,
    number: Option<u64>,
    /// Until the seal, whether it may be.
    is_in_ring: bool,
    /// The feeds that had room for its first change.
    admitted: SmallVec<[u64; 2]>,
    tapping: Tapping,
    capturing: Capturing,
}

impl<'s> Record<'s> {
    pub(crate) fn new(store: &'s Store, readers: Arc<Readers>, changes: Vec<u8>) -> Self {
        Self {
            store,
            tapping: Tapping::new(readers.tap.clone()),
            readers,
            changes,
            is_upkeep: false,
            is_captured: store.has_shared_keys(),
            capturing: Capturing::default(),
            shrinks: false,
            head: Vec::new(),
            parts: 0,
            number: None,
            is_in_ring: false,
            admitted: SmallVec::new(),
        }
    }

    /// Keeps the memory of a long record bounded.
    pub(crate) async fn pass_on_if_long(&mut self) -> Result<()> {
        if self.changes.len() >= PART_BYTES { self.pass_on().await } else { Ok(()) }
    }

    /// Completes the record. Nothing but the write may follow. `overlay` is that of the commit.
    pub(crate) async fn seal(&mut self, overlay: Option<&mut Overlay>) -> Result<()> {
        let frozen_at = overlay.as_deref().and_then(|it| it.frozen_at);
        self.pass_on().await?;
        let shrinks = self.shrinks || is_shrinking();
        shrinking(shrinks, pin!(self.capturing.seal(self.store, &self.readers, overlay))).await?;
        if !self.head.is_empty() || self.parts > 0 {
            let number = self.take_number().await?;
            let time = frozen_at.unwrap_or_else(|| self.store.now());
            self.is_in_ring &= self.head.len() <= RING_HEAD_BYTES_MAX;
            let Self { parts, is_in_ring, .. } = *self;
            RecordHead { changes: &[], number, time, parts, is_in_ring }.push_end(&mut self.head);
        }
        self.tapping.seal(self.store).await;
        Ok(())
    }

    /// The options of the commit. A write that is lost in a crash must not leave its record, nor
    /// the other way round.
    pub(crate) fn options(&self, options: &WriteOptions) -> WriteOptions {
        if self.is_stored() { self.store.logged(options) } else { *options }
    }

    /// Whether it adds anything to the batch.
    fn is_stored(&self) -> bool {
        self.number.is_some() || self.tapping.is_in_cut() || self.capturing.is_stored()
    }

    pub(crate) fn add_to(&mut self, batch: &mut WriteBatch) {
        match self.number {
            Some(number) if self.is_in_ring => {
                _ = batch.put(JOURNAL, &ring_key(number), &self.head, None)
            }
            Some(number) => _ = batch.put(JOURNAL, &head_key(number), &self.head, None),
            None => {}
        }
        self.tapping.add_to(batch);
        self.capturing.add_to(batch);
    }

    /// Tells the readers. The keys must still be locked.
    pub(crate) fn end<T>(&mut self, written: &Result<T>) {
        self.tapping.end(written);
        self.capturing.end(&self.readers, written.is_ok());
        if written.is_ok()
            && let Some(number) = self.number.take()
        {
            let waiting =
                self.store.recording().journal.settle(number, Some(&self.head), self.is_in_ring);
            Followers::delay_writer(waiting / RECORDS_PER_DELAY);
        }
    }

    /// Like [`end`](Self::end), if surely nothing was written.
    pub(crate) fn end_unwritten(&mut self) {
        self.tapping.end::<()>(&Err(Refusal::text("ERR nothing was written")));
    }

    /// Gives the changes so far to their readers.
    async fn pass_on(&mut self) -> Result<()> {
        let mut changes = take(&mut self.changes);
        if self.is_captured {
            changes = self.capturing.split(self.store, &self.readers, changes)?;
        }
        if !self.readers.feeds.is_empty() {
            self.pass_to_journal(&changes).await?;
        }
        self.tapping.add(changes);
        Ok(())
    }

    async fn pass_to_journal(&mut self, changes: &[u8]) -> Result<()> {
        let readers = Arc::clone(&self.readers);
        for change in Changes::new(changes) {
            let mut feeds = 0;
            let mut full = SmallVec::<[&OpenFeed; 2]>::new();
            for open in readers.feeds_taking(&change) {
                feeds += 1;
                if change.feed.is_none() {
                    open.counters.watch.note(&change);
                }
                if !self.takes_room(open, &change) {
                    full.push(open);
                }
            }
            for open in full {
                self.look_for_room(open, change.entry_bytes()).await?;
            }
            if feeds == 0 {
                continue;
            }
            let encoded = self.fit(&change, feeds)?;
            if self.head.is_empty() {
                self.head.reserve(changes.len().min(PART_BYTES) + RecordHead::END_BYTES);
            } else if self.head.len() + encoded.len() > PART_BYTES {
                self.write_part().await?;
            }
            self.head.extend_from_slice(&encoded);
            if self.head.len() > PART_BYTES {
                self.write_part().await?;
            }
        }
        Ok(())
    }

    /// Returns a change as so many feeds can take it. A long old element must not keep a client from
    /// removing it, so it is left out.
    fn fit<'c>(&self, change: &Change<'c>, feeds: usize) -> Result<Cow<'c, [u8]>> {
        if change.encoded.len() <= PART_BYTES {
            return Ok(Cow::Borrowed(change.encoded));
        }
        let limit = self.store.change_bytes_max(feeds).max(PART_BYTES);
        if change.encoded.len() <= limit {
            return Ok(Cow::Borrowed(change.encoded));
        }
        let is_old = |item: &Item<'_>| matches!(item, Item::Before(..) | Item::BeforeValue(_));
        let items = change.items().filter(|item| !is_old(item)).chain([Item::BEFORE_OMITTED]);
        let mut shorter = Vec::new();
        change.push(&mut shorter, change.command, &Vec::from_iter(items));
        let len = shorter.len();
        if len <= limit {
            return Ok(Cow::Owned(shorter));
        }
        let why = format!("a change has {len} bytes, and the feeds of its key take up to {limit}");
        Err(Error::invalid(OPERATION, why).with_key(change.key).into())
    }

    /// Counts an entry of a feed. Returns `false` if the feed may be full. A commit is taken whole
    /// if there is room for its first entry.
    fn takes_room(&mut self, open: &OpenFeed, change: &Change<'_>) -> bool {
        if open.feed.options.when_full != WhenFull::Refuse {
            return true;
        }
        let has_room = open.counters.take_room(change.entry_bytes());
        if self.is_upkeep || self.admitted.contains(&open.feed.id) {
            return true;
        }
        self.admitted.push(open.feed.id);
        has_room
    }

    /// Consumers may have made room since it was counted.
    #[cold]
    fn look_for_room<'a>(&'a self, open: &'a OpenFeed, bytes: usize) -> Boxed<'a, ()> {
        Box::pin(async move {
            let room = self.store.lookups().room(self.store, open).await?;
            open.counters.set_room(room.minus(Amount::new(1, bytes)));
            if room.is_positive() {
                return Ok(());
            }
            open.counters.refused_writes.fetch_add(1, Ordering::Relaxed);
            let name = open.feed.name.escape_ascii();
            let options = &open.feed.options;
            let limit = match room.entries {
                ..=0 => format!("{} entries", options.max_len),
                _ => {
                    format!("{} bytes of entries", self.store.bytes_max_of_feed(options.max_bytes))
                }
            };
            let text = format!(
                "FEEDFULL the feed '{name}' has {limit} that are not acknowledged, so its keys take \
                 no writes"
            );
            Err(Refusal::Text(text.into()))
        })
    }

    /// No reader finds a part before the head. If that does not follow, the relay deletes the parts.
    #[cold]
    fn write_part(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let number = self.take_number().await?;
            self.store.recording().journal.add_part(number, self.head.len());
            self.put(&part_key(number, self.parts), &self.head).await?;
            self.parts += 1;
            self.head.clear();
            self.store.pause().await;
            Ok(())
        })
    }

    async fn take_number(&mut self) -> Result<u64> {
        let journal = &self.store.recording().journal;
        let number = *self.number.get_or_insert_with(|| {
            let (number, is_free) = journal.reserve();
            self.is_in_ring = is_free;
            number
        });
        if number >= journal.lease.load(Ordering::Acquire) {
            self.extend_lease(number).await?;
        }
        Ok(number)
    }

    #[cold]
    fn extend_lease(&self, number: u64) -> Boxed<'_, ()> {
        Box::pin(async move {
            let journal = &self.store.recording().journal;
            let _alone = journal.lease_lock.lock().await;
            if number >= journal.lease.load(Ordering::Acquire) {
                let lease = number + LEASED_NUMBERS;
                self.put(LEASE_KEY, &lease.to_be_bytes()).await?;
                journal.lease.store(lease, Ordering::Release);
            }
            Ok(())
        })
    }

    /// The commit follows in the log, so its ticket covers this write.
    async fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let store = self.store;
        let options = store.logged(&store.write_options(None));
        let put = async { store.commit(Write::put(JOURNAL, key, value, None), &options).await };
        shrinking(self.shrinks, put).await?;
        Ok(())
    }
}

impl Drop for Record<'_> {
    fn drop(&mut self) {
        self.capturing.end(&self.readers, false);
        if let Some(number) = self.number {
            self.store.recording().journal.settle(number, None, false);
        }
    }
}
