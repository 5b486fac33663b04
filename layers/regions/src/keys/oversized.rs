//! Joins a commit that needs more than one batch here, so that no link stalls.
//!
//! First the work that changes no value is done in commits of its own. Only if the rest is still too
//! large does it arrive in pieces, which readers can see.

use ferrokit_engine::{Error, ErrorKind, KeyspaceId};
use ferrokit_redis::{Refusal, Result, Store};

use super::loading::{Reach, Walk};
use super::writing::REPAIRED_CELLS_MAX;
use super::{Applied, Keys, Locked, OpenKey};
use crate::crdt::{Cell, Delta, EncodedDelta, Epoch};

/// Ends a transaction that would grow too large.
pub(super) fn needs_steps() -> Refusal {
    Error::invalid("regions", "the repair of a key needs several commits").into()
}

/// Whether a transaction was too large, or so long that a key has expired within it.
pub(crate) fn may_need_steps(refusal: &Refusal) -> bool {
    let Refusal::Engine(error) = refusal else { return false };
    matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::NotFound)
}

impl Keys {
    pub(super) async fn join_oversized(
        &self,
        store: &Store,
        deltas: &[EncodedDelta<'_>],
        applied: &mut Applied,
    ) -> Result<()> {
        for encoded in deltas {
            self.remove_lapsed_runs(store, encoded.database, encoded.key).await?;
            let mut locked = self.lock(store, &[(encoded.database, encoded.key)]).await;
            let mut delta = encoded.decode()?;
            delta.strip_known(self.local.epoch());
            locked.rescue_in_steps(&delta).await?;
            locked.keep_displaced_values(&delta).await?;
        }
        match self.join_at_once(store, deltas, applied).await {
            Err(refusal) if may_need_steps(&refusal) => {}
            joined => return joined,
        }
        tracing::warn!("a commit of another region exceeds a batch, and is written in pieces");
        for encoded in deltas {
            self.join_in_pieces(store, encoded.decode()?, applied).await?;
        }
        Ok(())
    }

    /// Prepares the repair of a key that has expired with many counters.
    pub(crate) async fn remove_lapsed_runs(
        &self,
        store: &Store,
        database: KeyspaceId,
        key: &[u8],
    ) -> Result<()> {
        let count_max = store.engine().capabilities().max_batch_ops / 4;
        let mut locked = self.lock(store, &[(database, key)]).await;
        loop {
            let mut open = locked.open_unrepaired(database, key).await?;
            let is_large = open.shadow.cell_count() > count_max.min(REPAIRED_CELLS_MAX) as u64;
            if !(open.has_lapsed && open.status.has_runs && is_large) || open.has_lapsed_early() {
                return Ok(());
            }
            if open.remove_runs(None, count_max.min(REPAIRED_CELLS_MAX)).await? {
                open.record_lapse().await?;
            }
            open.close().await?;
            locked.commit().await?;
        }
    }

    async fn join_in_pieces(
        &self,
        store: &Store,
        whole: Delta,
        applied: &mut Applied,
    ) -> Result<()> {
        let mut cells = whole.cells.as_slice();
        let mut count = cells.len();
        loop {
            let mut piece = Delta::new(whole.database, &whole.key);
            piece.head = whole.head.clone();
            piece.cells = cells[..count].into();
            match self.join_piece(store, piece, applied).await {
                Err(refusal) if may_need_steps(&refusal) && count > 1 => count /= 2,
                Ok(()) if count < cells.len() => {
                    cells = &cells[count..];
                    count = count.min(cells.len());
                }
                joined => return joined,
            }
        }
    }

    async fn join_piece(
        &self,
        store: &Store,
        mut piece: Delta,
        applied: &mut Applied,
    ) -> Result<()> {
        let key = piece.key.clone();
        let mut locked = self.lock(store, &[(piece.database, &key)]).await;
        let mut open = locked.open_unrepaired(piece.database, &key).await?;
        applied.needs_merge |= !open.receive(&mut piece).await?;
        if piece.cells.len() == 1 {
            open.remove_losers();
        }
        open.close().await?;
        applied.ticket = applied.ticket.join(locked.commit().await?);
        Ok(())
    }
}

impl Locked<'_> {
    async fn rescue_in_steps(&mut self, delta: &Delta) -> Result<()> {
        let plan = self.open(delta.database, &delta.key).await?.plan_rescue(delta);
        let Some(rescue) = plan else { return Ok(()) };
        let mut walk = Walk::default();
        loop {
            let mut open = self.open(delta.database, &delta.key).await?;
            if !open.rescue_step(&rescue, &mut walk).await? {
                return Ok(());
            }
            open.close().await?;
            self.commit().await?;
        }
    }

    /// Copies the value into its cells, if the delta brings a kind that has precedence.
    async fn keep_displaced_values(&mut self, delta: &Delta) -> Result<()> {
        let top = delta.cells.iter().map(|(element, _)| element.kind).max();
        let mut walk = Walk::default();
        loop {
            let mut open = self.open_unrepaired(delta.database, &delta.key).await?;
            if open.shown_kind().is_none_or(|kind| Some(kind) >= top) {
                return Ok(());
            }
            let Some(elements) = open.walk(&mut walk, Reach::Cells).await? else { return Ok(()) };
            open.status.is_mixed = true;
            for element in &elements {
                let index = open.load(element).await?;
                open.reveal(index).await?;
                open.slot(index).is_changed = true;
            }
            open.close().await?;
            self.commit().await?;
        }
    }
}

impl OpenKey<'_> {
    /// Removes the concurrent values that have lost, because the shadow cannot hold them.
    fn remove_losers(&mut self) {
        for index in 0..self.slots().len() {
            let cell = &self.slot(index).cell;
            let Some(winner) = cell.winner().map(|it| it.stamp) else { continue };
            let stamps = cell.assignments.iter().map(|it| it.stamp);
            let losers: Vec<_> = stamps.filter(|it| it.writer != winner.writer).collect();
            if losers.is_empty() || winner.is_known(self.now) {
                continue;
            }
            let now = self.begin_repair().epoch;
            let mut delta = Cell::default();
            // The floor must spare the winner.
            delta.removal.raise(now.min(Epoch(winner.epoch.0.saturating_add(1))));
            losers.into_iter().for_each(|loser| _ = delta.removal.observe(loser));
            self.outbox.slots.list[index].cell.join(&delta, &self.head);
            self.send(index, delta);
        }
    }
}
