//! Counts, sweeps and scans the entries of a database, with the pending writes laid over them.

use ferrokit_engine::{
    Direction, Entry, Error, KeyRange, KeyspaceLen, ReadOptions, ScanLimits, Scanned, SweepCursor,
    Swept, skipping_damage,
};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;

use super::Db;
use crate::write_path::{Chunk, MARKER, SweepStep};

impl Db<'_> {
    /// DBSIZE.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn len(&mut self) -> Result<KeyspaceLen> {
        let stored = self.store.len_between_commits(self.place()).await?;
        let Some(overlay) = self.overlay.as_deref_mut() else { return Ok(stored) };
        let listing = overlay.listing(self.store, self.keyspace, self.tally).await?;
        Ok(listing.len(stored))
    }

    /// Visits about `budget` entries in their stored form; see
    /// [`KvRead::sweep`](ferrokit_engine::KvRead::sweep).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn sweep<'a>(
        &mut self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Swept> {
        let step = SweepStep { needs_values: true, visits_unstored: cursor.is_start() };
        self.sweep_step(cursor, budget, step, visit).await
    }

    /// Like [`sweep`](Self::sweep), but long values may be lent as empty.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn sweep_keys<'a>(
        &mut self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Swept> {
        let step = SweepStep { needs_values: false, visits_unstored: cursor.is_start() };
        self.sweep_step(cursor, budget, step, visit).await
    }

    /// Like [`sweep_keys`](Self::sweep_keys), but it goes on past damage, which the engine logs and
    /// counts. For listings and upkeep, not for copies.
    ///
    /// # Errors
    /// The engine's other errors.
    pub async fn sweep_readable_keys<'a>(
        &mut self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Swept> {
        skipping_damage(self.sweep_keys(cursor, budget, visit)).await.0
    }

    pub(crate) fn sweep_step(
        &mut self,
        cursor: &SweepCursor,
        budget: usize,
        step: SweepStep,
        visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send),
    ) -> impl Future<Output = Result<Swept>> {
        compiled_once(async move {
            self.store.swaps_done().await;
            let place = self.place();
            let listing = match self.overlay.as_deref_mut() {
                Some(overlay) => {
                    Some(overlay.listing(self.store, self.keyspace, self.tally).await?)
                }
                None => None,
            };
            let mut visited = 0;
            let mut counting = |key: &[u8], entry: Entry<'_>| {
                visited += 1;
                visit(key, entry);
            };
            if let Some(listing) = listing.filter(|_| step.visits_unstored) {
                listing.visit_unstored(&mut counting);
            }
            let mut overlaid = |key: &[u8], entry: Entry<'_>| match listing {
                _ if key == MARKER => {}
                Some(listing) => listing.visit_stored(key, entry, step, &mut counting),
                None => counting(key, entry),
            };
            let engine = self.store.engine();
            let options = ReadOptions::APPLIED;
            let sweep = match step.needs_values {
                true => engine.sweep(place, cursor, budget, &options, &mut overlaid),
                false => engine.sweep_keys(place, cursor, budget, &options, &mut overlaid),
            };
            let swept = sweep.await?;
            self.tally.join(swept.ticket);
            Ok(Swept { visited, ..swept })
        })
    }

    /// Visits the entries of a range in their stored form, in key order or backwards, up to
    /// `limits`; see [`Ordered::scan_with`](ferrokit_engine::Ordered::scan_with).
    ///
    /// # Errors
    /// `Unsupported` if the engine is unordered; the engine's errors.
    pub async fn scan<'a>(
        &mut self,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Scanned> {
        let engine = self.store().engine();
        let ordered = engine.as_ordered().ok_or_else(|| {
            let name = engine.capabilities().engine;
            Error::unsupported("scan", format!("the keys of the engine \"{name}\" have no order"))
        })?;
        let options = ReadOptions::APPLIED;
        let keyspace = self.keyspace;
        let place = self.place();
        let Some(overlay) = self.overlay.as_deref_mut() else {
            let mut markers = 0;
            let mut unmarked = |key: &[u8], entry: Entry<'_>| match key == MARKER {
                true => markers += 1,
                false => visit(key, entry),
            };
            let mut scanned =
                ordered.scan_with(place, range, direction, limits, &options, &mut unmarked).await?;
            scanned.visited -= markers;
            self.tally.join(scanned.ticket);
            return Ok(scanned);
        };
        let listing = overlay.listing(self.store, keyspace, self.tally).await?;
        let mut chunk = Chunk::default();
        let mut copy = |key: &[u8], entry: Entry<'_>| chunk.push(key, entry);
        let Scanned { rest, ticket, .. } =
            ordered.scan_with(place, range, direction, limits, &options, &mut copy).await?;
        self.tally.join(ticket);
        let mut visited = 0;
        let mut counting = |key: &[u8], entry: Entry<'_>| {
            visited += 1;
            visit(key, entry);
        };
        let rest = listing.visit_chunk(chunk, (range, rest), (direction, limits), &mut counting);
        Ok(Scanned { rest, visited, ticket })
    }
}
