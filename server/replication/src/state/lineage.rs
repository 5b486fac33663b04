//! [`Lineage`]: says of two copies of the data whether one has all of the other.
//!
//! An *epoch* begins whenever a server begins to lead. While it is written to, it counts *ticks*.
//! Both are stored among the data, so each replica, checkpoint and snapshot has those of its moment.
//! Unlike a position in a log, they mean the same on all engines and along a chain.
//!
//! ```text
//! epochs = format (1) | count (8) | (id (20) | cause (1) | first tick (8) | Unix milliseconds (8))*
//! tick   = number (8)
//! ```

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_redis::Store;
use ferrokit_redis::replica::LineageRecord;

use super::fields::{FieldReader, FieldWriter};
use super::records::{Id, default_if_damaged};

const FORMAT: u8 = 0;
/// Older epochs are forgotten.
const EPOCHS_MAX: usize = 64;

/// Why an epoch has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A server has started on whatever its directory held.
    Start = 0,
    /// A replica has taken over on a command. The writes that it lacked are given up.
    Promotion = 1,
    /// The data were replaced on purpose: by `restore`, or by a full sync from Redis.
    Replacement = 2,
    /// A replica has taken over before it had any data.
    EmptyPromotion = 3,
    /// A server has started as a primary on a replica's directory, which may be a clone.
    StartOfReplica = 4,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Epoch {
    pub id: Id,
    pub(super) cause: Cause,
    first_tick: u64,
    pub(super) began_at_ms: u64,
}

impl Epoch {
    fn write(self, out: &mut FieldWriter) {
        self.id.write(out);
        out.raw(&[self.cause as u8]).number(self.first_tick).number(self.began_at_ms);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        let id = Id::read(fields)?;
        let cause = match fields.array()? {
            [1] => Cause::Promotion,
            [2] => Cause::Replacement,
            [3] => Cause::EmptyPromotion,
            [4] => Cause::StartOfReplica,
            _ => Cause::Start,
        };
        Some(Self { id, cause, first_tick: fields.number()?, began_at_ms: fields.number()? })
    }
}

/// It is empty for data that were never replicated, or only by an earlier release.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Lineage {
    /// The oldest first.
    pub(super) epochs: Vec<Epoch>,
    pub(super) tick: u64,
}

impl Lineage {
    /// A damaged one is empty, so a replica takes any sound copy of the dataset.
    pub(crate) async fn load(store: &Store) -> Result<Self> {
        default_if_damaged(Self::load_strictly(store).await)
    }

    async fn load_strictly(store: &Store) -> Result<Self> {
        let Some(epochs) = store.lineage_record(LineageRecord::Epochs).await? else {
            return Ok(Self::default());
        };
        let tick = store.lineage_record(LineageRecord::Tick).await?.unwrap_or_default();
        let fault = |kind, why| Error::new(kind, "replication", why);
        let Some(epochs) = epochs.strip_prefix(&[FORMAT]) else {
            return Err(fault(ErrorKind::VersionTooNew, "a newer version has written the lineage"));
        };
        let lineage = Self::read(&mut FieldReader(&[epochs, &tick].concat()));
        lineage.ok_or_else(|| fault(ErrorKind::Corruption, "the lineage is damaged"))
    }

    pub(crate) async fn store(&self, store: &Store) -> Result<()> {
        let mut epochs = FieldWriter(vec![FORMAT]);
        epochs.list(&self.epochs, Epoch::write);
        let tick = self.tick.to_le_bytes();
        let records = [(LineageRecord::Epochs, &epochs.0[..]), (LineageRecord::Tick, &tick)];
        store.committed(store.set_lineage_records(&records).await?).await
    }

    /// Begins an epoch, and stores the lineage.
    pub(crate) async fn begin_epoch(&mut self, store: &Store, cause: Cause) -> Result<()> {
        let env = store.env();
        self.push(Id::random(&*env.random), cause, env.clock.now().0);
        self.store(store).await
    }

    pub(crate) fn push(&mut self, id: Id, cause: Cause, began_at_ms: u64) {
        self.tick = self.tick.saturating_add(1);
        self.epochs.push(Epoch { id, cause, first_tick: self.tick, began_at_ms });
        self.epochs.drain(..self.epochs.len().saturating_sub(EPOCHS_MAX));
    }

    /// The id of the last epoch.
    pub(crate) fn head(&self) -> Option<Id> {
        self.epochs.last().map(|epoch| epoch.id)
    }

    /// The last tick that this copy has of an epoch.
    pub(super) fn end_of(&self, epoch: Id) -> Option<u64> {
        let index = self.epochs.iter().position(|it| it.id == epoch)?;
        Some(self.epochs.get(index + 1).map_or(self.tick, |next| next.first_tick.saturating_sub(1)))
    }

    /// Whether the data of `other` are known as a moment of this lineage.
    pub(crate) fn has_passed(&self, other: &Self) -> bool {
        other.head().and_then(|head| self.end_of(head)).is_some_and(|end| end >= other.tick)
    }

    /// The same for two copies of one dataset. A copy from before all known epochs counts too.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        let is_forgotten =
            self.epochs.len() >= EPOCHS_MAX && other.tick < self.epochs[0].first_tick;
        other.epochs.is_empty() || is_forgotten || self.has_passed(other)
    }

    /// The epochs after the last one that both have.
    pub(super) fn since_fork_from(&self, other: &Self) -> &[Epoch] {
        let shared = self.epochs.iter().rposition(|it| other.end_of(it.id).is_some());
        &self.epochs[shared.map_or(0, |index| index + 1)..]
    }

    /// Why this lineage has left the other.
    pub(super) fn cause_of_fork_from(&self, other: &Self) -> Option<Cause> {
        self.since_fork_from(other).first().map(|epoch| epoch.cause)
    }

    /// Whether this lineage has left the other when a replica became a primary.
    pub(crate) fn has_taken_over_from(&self, other: &Self) -> bool {
        matches!(self.cause_of_fork_from(other), Some(Cause::Promotion | Cause::StartOfReplica))
    }

    /// The last moment that both have.
    pub(crate) fn shared_with(&self, other: &Self) -> Self {
        let epochs = self.epochs[..self.epochs.len() - self.since_fork_from(other).len()].to_vec();
        let tick = epochs.last().and_then(|last| self.end_of(last.id).min(other.end_of(last.id)));
        Self { epochs, tick: tick.unwrap_or(0) }
    }

    pub(crate) fn write(&self, out: &mut FieldWriter) {
        out.list(&self.epochs, Epoch::write).number(self.tick);
    }

    pub(crate) fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { epochs: fields.list(EPOCHS_MAX, Epoch::read)?, tick: fields.number()? })
    }
}
