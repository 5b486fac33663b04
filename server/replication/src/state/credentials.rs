//! [`Credentials`]: what a server tells another about its copy of the data.

use ferrokit_engine::{KeyspaceId, Result};
use ferrokit_redis::Store;

use super::Replication;
use super::fields::{FieldReader, FieldWriter};
use super::lineage::Lineage;
use super::records::{self, Dataset, Id, Position, Progress, Record, Renounced, RootPosition};
use super::repairs::is_repaired;

const ENDS_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    pub(crate) dataset: Option<Id>,
    pub(crate) lineage: Lineage,
    /// The data that the server has last given up for a successor.
    pub(super) renounced: Lineage,
    /// Those of all tenants. Functions alone count as one.
    pub keys: u64,
    pub(crate) is_primary: bool,
    /// A repair has dropped keys that the lineage stands for.
    pub(super) is_repaired: bool,
    /// Where a replica is in its primary's stream.
    pub position: Option<Position>,
    /// The same at the first primary of the chain. A primary has that of its promotion.
    pub(crate) root: RootPosition,
    /// The end of the server's own stream.
    pub own: Position,
    /// Where the server has left earlier histories of its own log, by a crash or a copy.
    pub ends: Vec<Position>,
    /// Where the server has left the stream of its last primary, in the epoch of `root`.
    pub left_at: Option<Position>,
}

impl Replication {
    /// Describes this server's data. A part of a full sync counts as none.
    pub(crate) async fn credentials(&self, store: &Store) -> Result<Credentials> {
        if self.role.is_loading() {
            return Ok(Credentials::default());
        }
        let mut keys = store.keys_of_tenants().await?;
        for database in (0..store.databases()).map(KeyspaceId) {
            keys += store.own_engine().keyspace_len(database).await?.entries;
        }
        if keys == 0 && store.libraries().await.is_ok_and(|it| !it.is_empty()) {
            keys = 1;
        }
        let lineage = Lineage::load(store).await?;
        let (position, root) = match records::load(store).await? {
            Some(Progress::Ferrokit { position, root_offset: offset, .. }) => {
                (Some(position), RootPosition { epoch: lineage.head().unwrap_or_default(), offset })
            }
            _ => (None, records::load_or_default(store).await?),
        };
        let own = Position {
            stream: self.stream.status().own.id,
            history: store.version().map_or(0, |version| version.history),
            offset: self.stream.offset(store),
        };
        Ok(Credentials {
            dataset: records::load::<Dataset>(store).await?.map(|dataset| dataset.id),
            lineage,
            renounced: records::load_or_default::<Renounced>(store).await?.0,
            keys,
            is_primary: !self.role.is_replica(),
            is_repaired: is_repaired(store).await?,
            position,
            root,
            own,
            ends: self.stream.forks(store).into_iter().take(ENDS_MAX).collect(),
            left_at: self.stream.status().own.promotion.map(|it| it.left_at),
        })
    }
}

impl Credentials {
    /// Whether this copy has every write of the other.
    pub(super) fn includes(&self, other: &Self) -> bool {
        self.dataset == other.dataset
            && !self.is_repaired
            && self.lineage.includes(&other.lineage)
            && !self.is_behind_within_tick(other)
    }

    /// Ticks are coarse. Between two of them, the positions in the primary's log decide.
    fn is_behind_within_tick(&self, other: &Self) -> bool {
        let head = other.lineage.head();
        let is_same_tick = head.and_then(|it| self.lineage.end_of(it)) == Some(other.lineage.tick);
        let Some(theirs) = other.position.filter(|_| is_same_tick) else { return false };
        let is_same_root = self.root.epoch == other.root.epoch;
        // In a later epoch, the former primary's log has grown by this server's own writes.
        let left_at = self.left_at.filter(|_| is_same_root);
        let ends = self.ends.iter().chain(&left_at).chain([&self.own]);
        match ends.filter(|it| it.is_in_log_of(theirs)).map(|it| it.offset).max() {
            Some(end) if self.is_primary => end < theirs.offset,
            _ => is_same_root && (1..other.root.offset).contains(&self.root.offset),
        }
    }

    pub fn write(&self, out: &mut FieldWriter) {
        out.optional(self.dataset, Id::write);
        self.lineage.write(out);
        self.renounced.write(out);
        out.number(self.keys).flag(self.is_primary).flag(self.is_repaired);
        out.optional(self.position, Position::write);
        self.root.write(out);
        self.own.write(out);
        out.list(&self.ends, Position::write).optional(self.left_at, Position::write);
    }

    pub fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self {
            dataset: fields.optional(Id::read)?,
            lineage: Lineage::read(fields)?,
            renounced: Lineage::read(fields)?,
            keys: fields.number()?,
            is_primary: fields.flag()?,
            is_repaired: fields.flag()?,
            position: fields.optional(Position::read)?,
            root: RootPosition::read(fields)?,
            own: Position::read(fields)?,
            ends: fields.list(ENDS_MAX, Position::read)?,
            left_at: match fields.0 {
                [] => None,
                _ => fields.optional(Position::read)?,
            },
        })
    }
}
