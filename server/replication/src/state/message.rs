//! The messages between a ferrokit primary and its replica. Each is a byte for its kind, and then
//! [fields](super::fields). A reader ignores fields after those that it knows.

use ferrokit_engine::{Error, ErrorKind, Result};

use super::credentials::Credentials;
use super::fields::{FieldReader, FieldWriter};
use super::records::{Dataset, Id, OwnStream, Position, Record};

/// What a replica names in `REPLCONF capa`.
pub(crate) const CAPABILITY: &str = "ferrokit";
/// What it names there if it can have tenants.
pub const TENANTS_CAPABILITY: &str = "ferrokit-tenants";
/// The answer to the PSYNC of such a replica. Messages follow.
pub(crate) const GREETING: &str = "FERROKIT 1";
/// The largest batch of any engine fits.
pub const FROM_PRIMARY_BYTES_MAX: usize = 3 << 29;
pub(crate) const FROM_REPLICA_BYTES_MAX: usize = 16 << 10;

/// What a primary says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity<'a> {
    pub(crate) dataset: Dataset,
    pub stream: OwnStream,
    /// See [`Store::allotments`](ferrokit_redis::Store::allotments).
    pub(crate) allotments: &'a [u8],
    /// `None` from an earlier release.
    pub(crate) credentials: Option<Box<Credentials>>,
}

/// Where the data at `offset` lie in the stream of the sender's own primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Upstream {
    pub offset: u64,
    pub position: Position,
}

impl Upstream {
    fn write(self, out: &mut FieldWriter) {
        self.position.write(out.number(self.offset));
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { offset: fields.number()?, position: Position::read(fields)? })
    }
}

/// What a replica asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Request {
    /// The position of its data, if it has one.
    pub position: Option<Position>,
    /// The position of the same data at its last primary's own primary.
    pub(crate) upstream: Option<Position>,
    pub(crate) wants_compression: bool,
    /// It has been a primary, and has [delivered](super::deliveries) writes that it now gives up.
    pub(crate) gives_up_deliveries: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromPrimary<'a> {
    /// The first message.
    Identity(Identity<'a>),
    /// The replica's data are those of this position, and the changes after it follow.
    Continue(Position),
    /// The replica must replace its data. Entries follow, mixed with the changes after this position.
    FullSync(Position),
    /// A checkpoint follows, whose log begins in this history. Its files end with `Swept`.
    Checkpoint { history: u64 },
    /// The next bytes of a file of the checkpoint, by its path within that.
    File { path: &'a [u8], bytes: &'a [u8] },
    /// Encoded puts.
    Entries(&'a [u8]),
    /// All entries were sent. With the changes up to this offset they are the primary's data.
    Swept(u64),
    /// Encoded batches, and the offset after them at the first primary of the chain, if that is
    /// another server.
    Changes { root_offset: Option<u64>, upstream: Option<Upstream>, batches: &'a [u8] },
    Publication {
        /// `None` is the default tenant.
        tenant: Option<&'a [u8]>,
        is_sharded: bool,
        channel: &'a [u8],
        text: &'a [u8],
    },
    /// The primary lives. With `wants_sync`, a client waits for the replica's device.
    Heartbeat { wants_sync: bool },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromReplica {
    /// The answer to the identity.
    Request(Request),
    /// The other answer, to a primary with credentials: the replica keeps these data.
    Objection(Box<Credentials>),
    /// The replica lives, but has no data of this stream yet.
    Heartbeat,
    /// The offsets belong to `stream`, which after a failover is at first that of the former primary.
    Ack { stream: Id, ack: Ack },
}

/// What a replica has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ack {
    /// As durable as its `appendfsync` asks.
    pub offset: u64,
    /// On its device.
    pub(crate) synced_offset: u64,
    pub(crate) root_offset: u64,
}

fn unknown() -> Error {
    Error::new(ErrorKind::Corruption, "replication", "the other side has sent an unknown message")
}

impl<'a> FromPrimary<'a> {
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut writer = FieldWriter(std::mem::take(bytes));
        let out = &mut writer;
        match *self {
            Self::Identity(Identity { dataset, stream, allotments, ref credentials }) => {
                dataset.write(out.raw(b"I"));
                stream.write(out);
                out.string(allotments);
                credentials.iter().for_each(|credentials| credentials.write(out));
            }
            Self::Continue(position) => position.write(out.raw(b"C")),
            Self::FullSync(position) => position.write(out.raw(b"F")),
            Self::Checkpoint { history } => _ = out.raw(b"K").number(history),
            Self::File { path, bytes } => _ = out.raw(b"B").string(path).string(bytes),
            Self::Entries(puts) => _ = out.raw(b"E").string(puts),
            Self::Swept(offset) => _ = out.raw(b"S").number(offset),
            Self::Changes { root_offset, upstream, batches } => {
                out.raw(b"D").optional(root_offset, |it, out| _ = out.number(it));
                out.optional(upstream, Upstream::write).string(batches);
            }
            Self::Publication { tenant, is_sharded, channel, text } => {
                // An earlier release would ignore a further field, and show the message to others.
                match tenant {
                    Some(name) => out.raw(b"T").string(name),
                    None => out.raw(b"P"),
                };
                out.flag(is_sharded).string(channel).string(text);
            }
            Self::Heartbeat { wants_sync } => _ = out.raw(b"H").flag(wants_sync),
        }
        *bytes = writer.0;
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self> {
        Self::read(&mut FieldReader(bytes)).ok_or_else(unknown)
    }

    fn read(fields: &mut FieldReader<'a>) -> Option<Self> {
        Some(match &fields.array()? {
            b"I" => Self::Identity(Identity {
                dataset: Dataset::read(fields)?,
                stream: OwnStream::read(fields)?,
                allotments: fields.string()?,
                credentials: match fields.0 {
                    [] => None,
                    _ => Some(Credentials::read(fields)?.into()),
                },
            }),
            b"C" => Self::Continue(Position::read(fields)?),
            b"F" => Self::FullSync(Position::read(fields)?),
            b"K" => Self::Checkpoint { history: fields.number()? },
            b"B" => Self::File { path: fields.string()?, bytes: fields.string()? },
            b"E" => Self::Entries(fields.string()?),
            b"S" => Self::Swept(fields.number()?),
            b"D" => Self::Changes {
                root_offset: fields.optional(FieldReader::number)?,
                upstream: fields.optional(Upstream::read)?,
                batches: fields.string()?,
            },
            kind @ (b"P" | b"T") => Self::Publication {
                tenant: if kind == b"T" { Some(fields.string()?) } else { None },
                is_sharded: fields.flag()?,
                channel: fields.string()?,
                text: fields.string()?,
            },
            b"H" => Self::Heartbeat { wants_sync: fields.flag()? },
            _ => return None,
        })
    }
}

impl FromReplica {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        match *self {
            Self::Request(Request {
                position,
                upstream,
                wants_compression,
                gives_up_deliveries,
            }) => {
                out.raw(b"R").optional(position, Position::write);
                out.optional(upstream, Position::write).flag(wants_compression);
                out.flag(gives_up_deliveries);
            }
            Self::Objection(ref credentials) => credentials.write(out.raw(b"O")),
            Self::Heartbeat => _ = out.raw(b"H"),
            Self::Ack { stream, ack: Ack { offset, synced_offset, root_offset } } => {
                stream.write(out.raw(b"A"));
                out.number(offset).number(synced_offset).number(root_offset);
            }
        }
        out.0
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        Self::read(&mut FieldReader(bytes)).ok_or_else(unknown)
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(match &fields.array()? {
            b"R" => Self::Request(Request {
                position: fields.optional(Position::read)?,
                upstream: fields.optional(Position::read)?,
                wants_compression: fields.flag()?,
                // An earlier release does not send it.
                gives_up_deliveries: fields.flag().unwrap_or(false),
            }),
            b"O" => Self::Objection(Credentials::read(fields)?.into()),
            b"H" => Self::Heartbeat,
            b"A" => Self::Ack {
                stream: Id::read(fields)?,
                ack: Ack {
                    offset: fields.number()?,
                    synced_offset: fields.number()?,
                    root_offset: fields.number()?,
                },
            },
            _ => return None,
        })
    }
}
