//! Positions in streams of changes, and the records that a store keeps of them.
//!
//! | key | exists | fields |
//! |---|---|---|
//! | `stream` | while every write is logged for replicas | [`OwnStream`] |
//! | `dataset` | once there was a replica, or a primary | [`Dataset`] |
//! | `primary` | after the first sync | the address that the data came from |
//! | `position` | on a replica | [`Progress`] |
//! | `contact` | after the first sync | [`Contact`] |
//! | `renounced` | once other data have replaced the store's | [`Renounced`] |
//! | `root` | once a replica has led | [`RootPosition`] |
//! | `replicas` | while replicas are expected | [`ReplicaCount`] |
//! | `lost` | once a repair has set files aside | a hash of those, without a format number |
//! | `repaired` | from a repair until a full sync, or until the server leads | none |
//! | `directory` | once a server has used the store | [the directory](Store::last_directory), without a format number |
//! | `directory-change` | once a start has renewed the identity of the directory | the identities before and after |
//! | `syncing` | during a full sync that has no old data beside it | none |
//!
//! Each record begins with a format number, 0.

use std::fmt::{self, Display};

use ferrokit_engine::{CommitTicket, Durability, Error, ErrorKind, Random, Result};
use ferrokit_redis::Store;
use ferrokit_redis::replica::POSITION_KEY;

use super::fields::{FieldReader, FieldWriter};
use super::lineage::Lineage;

pub(crate) const PRIMARY_KEY: &[u8] = b"primary";
pub const SYNCING_KEY: &[u8] = b"syncing";
/// Present if a stream has begun on data that the log lacks.
pub(crate) const UNLOGGED_KEY: &[u8] = b"unlogged";
pub(crate) const REPAIRED_KEY: &[u8] = b"repaired";
const FORMAT: u8 = 0;

/// A random name, shown as 40 hexadecimal digits like a replication id of Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Id([u8; 20]);

impl Id {
    pub(crate) fn random(random: &dyn Random) -> Self {
        Self(std::array::from_fn(|_| random.next_u64() as u8))
    }

    pub fn parse(digits: &[u8]) -> Option<Self> {
        let (pairs, []) = digits.as_chunks::<2>() else { return None };
        let digit = |byte: u8| char::from(byte).to_digit(16).map(|it| it as u8);
        let bytes = pairs.iter().map(|&[high, low]| Some(digit(high)? << 4 | digit(low)?));
        bytes.collect::<Option<Vec<u8>>>()?.try_into().ok().map(Self)
    }

    pub fn write(self, out: &mut FieldWriter) {
        out.raw(&self.0);
    }

    pub fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        fields.array().map(Self)
    }
}

impl Display for Id {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

/// A place between two batches of a ferrokit server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Position {
    pub stream: Id,
    /// The id of the history of that server's log; 0 if its engine has none.
    pub history: u64,
    /// The position in that log.
    pub offset: u64,
}

impl Position {
    /// Whether the offsets of both can be compared.
    pub(crate) fn is_in_log_of(self, other: Self) -> bool {
        self.stream == other.stream && self.history == other.history
    }

    pub fn write(self, out: &mut FieldWriter) {
        self.stream.write(out);
        out.number(self.history).number(self.offset);
    }

    pub fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        let stream = Id::read(fields)?;
        Some(Self { stream, history: fields.number()?, offset: fields.number()? })
    }
}

/// Where a replica has left its primary's stream, when it was promoted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promotion {
    pub left_at: Position,
    /// The offset of the same data in its own stream.
    pub own_offset: u64,
}

impl Promotion {
    pub fn write(self, out: &mut FieldWriter) {
        self.left_at.write(out);
        out.number(self.own_offset);
    }

    pub fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { left_at: Position::read(fields)?, own_offset: fields.number()? })
    }
}

/// The changes of this server, for as long as its log has every one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnStream {
    pub id: Id,
    pub promotion: Option<Promotion>,
}

/// The data that a primary and its replicas share. It keeps its id through all failovers, so a
/// primary with another one has lost its data, or has been replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dataset {
    pub id: Id,
    /// Whether it came here by a full sync.
    pub(crate) is_copy: bool,
}

/// How far a replica has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The data are those of no known position.
    Unknown,
    /// `root_offset` is the offset of the same data at the first primary of a chain.
    /// `upstream` is their position at the primary's own primary.
    Ferrokit { position: Position, root_offset: u64, upstream: Option<Position> },
    /// The bytes of Redis' stream that have run, and the database that it has selected.
    Redis { stream: Id, offset: u64, database: u32 },
}

/// A place in the stream of Redis or Valkey.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedisPosition {
    pub stream: Id,
    pub offset: u64,
}

/// A replica's last contact with its primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Contact {
    /// The server has neither led nor begun a full sync since.
    pub(crate) is_current: bool,
    /// In Unix time.
    pub(super) heard_at_ms: u64,
    /// Tells the directory from a copy of it.
    pub directory: u64,
    /// Present if that primary is Redis. The data may have come further.
    pub redis: Option<RedisPosition>,
}

/// The lineage of the data that the store has last given up.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Renounced(pub(crate) Lineage);

/// How far a replica has come in the log of the first primary of its chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RootPosition {
    /// That of this primary.
    pub epoch: Id,
    /// 0 if it is not known.
    pub offset: u64,
}

/// How many replicas a primary waits for after its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ReplicaCount(pub(crate) u64);

/// A value that has its own key among the records.
pub trait Record: Sized {
    const KEY: &[u8];

    fn write(&self, out: &mut FieldWriter);

    fn read(fields: &mut FieldReader<'_>) -> Option<Self>;

    fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter(vec![FORMAT]);
        self.write(&mut out);
        out.0
    }

    /// `None` for damaged bytes.
    fn decode(bytes: &[u8]) -> Option<Self> {
        Self::read(&mut FieldReader(bytes.strip_prefix(&[FORMAT])?))
    }
}

/// Reads a record.
///
/// # Errors
/// `VersionTooNew`, `Corruption`; the engine's errors.
pub async fn load<R: Record>(store: &Store) -> Result<Option<R>> {
    let Some(bytes) = store.replication_record(R::KEY).await? else { return Ok(None) };
    let fault = |kind, why| Error::new(kind, "replication", why).with_key(R::KEY);
    if bytes.first().is_some_and(|format| *format > FORMAT) {
        return Err(fault(ErrorKind::VersionTooNew, "a newer version has written this record"));
    }
    R::decode(&bytes).map(Some).ok_or_else(|| fault(ErrorKind::Corruption, "a record is damaged"))
}

/// Reads a record that the server can do without, so that its damage stops nothing.
pub(crate) async fn load_or_default<R: Record + Default>(store: &Store) -> Result<R> {
    default_if_damaged(load(store).await.map(Option::unwrap_or_default))
}

pub(super) fn default_if_damaged<T: Default>(read: Result<T>) -> Result<T> {
    match read {
        Err(error) if error.kind() == ErrorKind::Corruption => Ok(T::default()),
        read => read,
    }
}

/// Writes a record, and waits until it has the store's durability or `least`.
pub(crate) async fn save<R: Record>(store: &Store, record: &R, least: Durability) -> Result<()> {
    store.committed(put(store, record, least).await?).await
}

/// The same without the wait.
pub(crate) async fn put<R: Record>(
    store: &Store,
    record: &R,
    least: Durability,
) -> Result<CommitTicket> {
    store.set_replication_records(&[(R::KEY, Some(&record.encode()))], least).await
}

impl Record for OwnStream {
    const KEY: &[u8] = b"stream";

    fn write(&self, out: &mut FieldWriter) {
        self.id.write(out);
        out.optional(self.promotion, Promotion::write);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { id: Id::read(fields)?, promotion: fields.optional(Promotion::read)? })
    }
}

impl Record for Dataset {
    const KEY: &[u8] = b"dataset";

    fn write(&self, out: &mut FieldWriter) {
        self.id.write(out);
        out.flag(self.is_copy);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { id: Id::read(fields)?, is_copy: fields.flag()? })
    }
}

impl Record for Progress {
    const KEY: &[u8] = POSITION_KEY;

    fn write(&self, out: &mut FieldWriter) {
        match *self {
            Self::Unknown => _ = out.raw(&[0]),
            Self::Ferrokit { position, root_offset, upstream } => {
                position.write(out.raw(&[1]));
                out.number(root_offset).optional(upstream, Position::write);
            }
            Self::Redis { stream, offset, database } => {
                stream.write(out.raw(&[2]));
                out.number(offset).number(database.into());
            }
        }
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(match fields.array()? {
            [0] => Self::Unknown,
            [1] => Self::Ferrokit {
                position: Position::read(fields)?,
                root_offset: fields.number()?,
                upstream: fields.optional(Position::read)?,
            },
            [2] => Self::Redis {
                stream: Id::read(fields)?,
                offset: fields.number()?,
                database: fields.number()?.try_into().ok()?,
            },
            _ => return None,
        })
    }
}

impl Record for Contact {
    const KEY: &[u8] = b"contact";

    fn write(&self, out: &mut FieldWriter) {
        out.flag(self.is_current).number(self.heard_at_ms).number(self.directory);
        out.optional(self.redis, |redis, out| redis.stream.write(out.number(redis.offset)));
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self {
            is_current: fields.flag()?,
            heard_at_ms: fields.number()?,
            directory: fields.number()?,
            redis: fields.optional(|it| {
                Some(RedisPosition { offset: it.number()?, stream: Id::read(it)? })
            })?,
        })
    }
}

/// The identity of the store's directory before and after the last start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct DirectoryChange {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Record for DirectoryChange {
    const KEY: &[u8] = b"directory-change";

    fn write(&self, out: &mut FieldWriter) {
        out.number(self.from).number(self.to);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { from: fields.number()?, to: fields.number()? })
    }
}

impl Record for Renounced {
    const KEY: &[u8] = b"renounced";

    fn write(&self, out: &mut FieldWriter) {
        self.0.write(out);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Lineage::read(fields).map(Self)
    }
}

impl Record for RootPosition {
    const KEY: &[u8] = b"root";

    fn write(&self, out: &mut FieldWriter) {
        self.epoch.write(out);
        out.number(self.offset);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { epoch: Id::read(fields)?, offset: fields.number()? })
    }
}

impl Record for ReplicaCount {
    const KEY: &[u8] = b"replicas";

    fn write(&self, out: &mut FieldWriter) {
        out.number(self.0);
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        fields.number().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::lineage::Cause;

    fn check<R: Record + PartialEq + fmt::Debug>(record: R, parts: &[&[u8]]) {
        let stored = parts.concat();
        assert_eq!(record.encode(), stored);
        assert_eq!(R::decode(&stored), Some(record));
        assert!((0..stored.len()).all(|len| R::decode(&stored[..len]).is_none()));
    }

    #[test]
    fn the_records_are_those_that_stores_have() {
        let id = Id::parse(&b"ab".repeat(20)).unwrap();
        assert_eq!(id.to_string(), "ab".repeat(20));
        let name = &[0xAB; 20];
        let [one, two, three] = [1, 2, 3].map(u64::to_le_bytes);
        let position = Position { stream: id, history: 1, offset: 2 };
        let promotion = Some(Promotion { left_at: position, own_offset: 3 });
        check(OwnStream { id, promotion: None }, &[&[0], name, &[0]]);
        check(OwnStream { id, promotion }, &[&[0], name, &[1], name, &one, &two, &three]);
        check(Dataset { id, is_copy: true }, &[&[0], name, &[1]]);
        check(RootPosition { epoch: id, offset: 2 }, &[&[0], name, &two]);
        check(ReplicaCount(2), &[&[0], &two]);
        let redis = Some(RedisPosition { stream: id, offset: 3 });
        let contact = Contact { is_current: true, heard_at_ms: 1, directory: 2, redis };
        check(contact, &[&[0, 1], &one, &two, &[1], &three, name]);
        let mut lineage = Lineage::default();
        lineage.push(id, Cause::Replacement, 3);
        lineage.tick = 2;
        check(Renounced(lineage), &[&[0], &one, name, &[2], &one, &three, &two]);
        check(Progress::Unknown, &[&[0, 0]]);
        check(
            Progress::Ferrokit { position, root_offset: 3, upstream: Some(position) },
            &[&[0, 1], name, &one, &two, &three, &[1], name, &one, &two],
        );
        check(
            Progress::Redis { stream: id, offset: 2, database: 3 },
            &[&[0, 2], name, &two, &three],
        );
    }
}
