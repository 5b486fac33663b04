//! Drops the commits that all regions have, and packs the others into segments.

use ferrokit_engine::{WriteBatch, shrinking};
use ferrokit_redis::keyspaces::REGION;
use ferrokit_redis::{Result, Store};

use super::Log;
use super::format::{BOUNDS_KEY, Place, RING_ENTRIES, entry_key, push_entry_end, push_numbers};
use super::reading::{READ_BYTES_MAX, READ_COMMITS_MAX};
use super::window::Segment;

/// Loose commits are packed beyond these. Until then an acknowledgement can spare that work.
const LOOSE_COMMITS_MAX: usize = RING_ENTRIES as usize / 2;
const LOOSE_BYTES_MAX: usize = 4 << 20;

/// For a link that lags, the log exceeds its limit by up to so much.
const GRACE_BYTES: u64 = 16 << 20;

/// Which commits stay.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retention {
    /// All regions have the commits below this.
    pub(crate) acknowledged: u64,
    /// A link is about to send those from here on. A gap there would need a merge, and a gap in
    /// each merge would keep a region from ever catching up.
    pub(crate) unsent: u64,
    pub(crate) bytes_max: u64,
}

impl Log {
    /// Drops the commits below `acknowledged` and the oldest beyond `bytes_max`, and frees the ring.
    /// Under load, call it every few milliseconds. It must not be cancelled.
    pub async fn maintain(&self, store: &Store, acknowledged: u64, bytes_max: u64) -> Result<()> {
        self.retain(store, Retention { acknowledged, unsent: u64::MAX, bytes_max }).await
    }

    /// Like [`maintain`](Self::maintain), but it spares what a link is about to send.
    pub(crate) async fn retain(&self, store: &Store, retention: Retention) -> Result<()> {
        // New commits must not keep it running.
        let end = self.next();
        while self.maintain_step(store, retention, end).await? {
            self.account(&self.window());
            store.pause().await;
        }
        Ok(())
    }

    /// Deletes what dropped commits have left in the ring, if no commit is loose. Call it when the
    /// store has been quiet for a while. It must not be cancelled.
    pub async fn empty_ring(&self, store: &Store) -> Result<()> {
        loop {
            let _alone = self.moving.write().await;
            let numbers = {
                let mut window = self.window();
                let start = window.emptied.max(window.packed.saturating_sub(RING_ENTRIES));
                if start == window.packed || !window.loose.is_empty() {
                    return Ok(());
                }
                window.is_emptying = true;
                start..window.packed.min(start + commits_at_once(store) as u64)
            };
            let mut batch = WriteBatch::new();
            for number in numbers.clone() {
                batch.delete(REGION, &entry_key(number, Place::Ring));
            }
            let written = shrinking(true, store.write_beside(&batch)).await;
            let mut window = self.window();
            window.is_emptying = false;
            written?;
            window.emptied = numbers.end;
            numbers.for_each(|number| window.set_in_ring(number, None));
            self.account(&window);
        }
    }

    /// Returns whether it has done anything.
    async fn maintain_step(&self, store: &Store, retention: Retention, end: u64) -> Result<bool> {
        let Retention { acknowledged, unsent, bytes_max } = retention;
        let _alone = self.moving.write().await;
        let excess = self.bytes().saturating_sub(bytes_max);
        // The commits below this may go to make room.
        let spared = match excess {
            0 => 0,
            1..=GRACE_BYTES => unsent,
            _ => u64::MAX,
        };
        let oldest = self.window().segments.front().cloned();
        let packed = self.window().packed;
        match oldest {
            Some(segment) if segment.numbers.end <= acknowledged.max(spared) => {
                self.drop_segment(store, &segment).await.map(|()| true)
            }
            _ if packed >= end => Ok(false),
            None if packed < acknowledged => self.drop_loose(store, acknowledged).await,
            None if packed < spared => {
                // A quarter more, so that the next commits need no step.
                let enough = self.window().end_of_loose(excess + bytes_max / 4);
                self.drop_loose(store, enough.min(spared)).await
            }
            _ if self.has_many_loose() => self.pack(store).await,
            _ => Ok(false),
        }
    }

    fn has_many_loose(&self) -> bool {
        let window = self.window();
        window.loose.len() > LOOSE_COMMITS_MAX || window.loose_bytes > LOOSE_BYTES_MAX
    }

    async fn drop_segment(&self, store: &Store, segment: &Segment) -> Result<()> {
        let packed = self.window().packed;
        let mut batch = self.batch_with_bounds(segment.numbers.end, packed);
        batch.delete(REGION, &entry_key(segment.numbers.start, Place::Segment));
        shrinking(true, store.write_beside(&batch)).await?;
        let mut window = self.window();
        window.segments.pop_front();
        window.segment_bytes -= segment.len as u64;
        Ok(())
    }

    async fn drop_loose(&self, store: &Store, below: u64) -> Result<bool> {
        let start = self.window().packed;
        let ended = self.window().ended_from(start).take(commits_at_once(store)).count();
        let end = below.min(start + ended as u64);
        if end == start {
            return Ok(false);
        }
        shrinking(true, store.write_beside(&self.batch_with_bounds(end, end))).await?;
        let _freed = self.window().take_loose(end);
        Ok(true)
    }

    async fn pack(&self, store: &Store) -> Result<bool> {
        let start = self.window().packed;
        let limits = store.engine().capabilities();
        let bytes_max = READ_BYTES_MAX.min(limits.max_value_bytes / 4);
        let mut commits = self.read_loose(store, start, commits_at_once(store), bytes_max).await?;
        let end = commits.numbers.end;
        let Some(time) = self.time_of(start).filter(|_| end > start) else { return Ok(false) };
        let segment = Segment { numbers: start..end, time, len: commits.bytes.len() };
        push_entry_end(&mut commits.bytes, end, time);
        let mut batch = self.batch_with_bounds(self.first(), end);
        batch.put(REGION, &entry_key(start, Place::Segment), &commits.bytes, None);
        store.write_beside(&batch).await?;
        let mut window = self.window();
        window.push_segment(segment);
        let _freed = window.take_loose(end);
        drop(window);
        Ok(true)
    }

    /// Stores new bounds, and deletes the entries that lie alone below `packed`.
    fn batch_with_bounds(&self, first: u64, packed: u64) -> WriteBatch {
        let mut bounds = Vec::new();
        push_numbers(&mut bounds, [first, packed]);
        let mut batch = WriteBatch::new();
        batch.put(REGION, BOUNDS_KEY, &bounds, None);
        let window = self.window();
        for (number, loose) in (window.packed..packed).zip(&window.loose) {
            if loose.place == Some(Place::Alone) {
                batch.delete(REGION, &entry_key(number, Place::Alone));
            }
        }
        batch
    }
}

fn commits_at_once(store: &Store) -> usize {
    (store.engine().capabilities().max_batch_ops / 2).clamp(1, READ_COMMITS_MAX)
}
