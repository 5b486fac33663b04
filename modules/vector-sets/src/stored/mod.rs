//! The stored form of a set. Numbers are little-endian. `docs/design.md` has the bytes.
//!
//! | part of the value | holds |
//! |---|---|
//! | state | the [`Header`] |
//! | tree | the node of each name |
//! | table | the [records](Record) of each node |
//! | deque | the [journal] |

mod header;
mod import;
pub(crate) mod journal;
mod node;
mod restore;
pub(crate) mod steps;

use ferrokit_module::Result;
use ferrokit_module::types::{
    DumpError, PayloadReader, StepWriter, TypeName, ValueReader, ValueType, ValueWriter,
};

pub(crate) use self::header::{Header, Projection, Version};
pub(crate) use self::node::{Attributes, Links, Node, Point};
use crate::refusals::damaged;

/// No node.
pub(crate) const NONE: u32 = u32::MAX;

/// The type of the values.
#[derive(Debug)]
pub struct VectorSetType;

impl ValueType for VectorSetType {
    const NAME: TypeName = TypeName::new("vectorset");
    /// Far above the version of Redis, whose payloads have another form.
    const PAYLOAD_VERSION: u16 = 1000;

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        match payload.version() {
            import::VERSION => return import::import(payload, value).await,
            Self::PAYLOAD_VERSION => value.restore_parts(payload).await?,
            _ => return Err(DumpError::Format.into()),
        }
        restore::check(value).await?;
        self.copy(value).await
    }

    /// Gives the copy an identity of its own, so that it shares no cache with the original.
    async fn copy(&self, copy: &mut ValueWriter<'_>) -> Result<()> {
        let mut header = Header::read(copy)?.ok_or_else(damaged)?;
        header.id = copy.random();
        header.version = Version { number: 0, stamp: copy.random() };
        copy.set_state(&header.encode());
        copy.deque_remove_range(0..copy.deque_len()).await
    }

    /// VADD takes the vectors before a projection, and those are not kept.
    async fn list_steps(
        &self,
        value: &mut ValueReader<'_>,
        out: &mut StepWriter<'_>,
    ) -> Result<()> {
        let header = Header::read(value)?.ok_or_else(damaged)?;
        match header.input_dimensions {
            Some(_) => out.add_payload(self, value).await,
            None => steps::list(value, &header, out).await,
        }
    }
}

/// What the table has under a number, which is mostly a node.
#[derive(Clone, Copy)]
pub(crate) enum Record {
    /// Its [`Point`].
    Point = b'p' as isize,
    /// Its [`Links`].
    Links = b'l' as isize,
    /// Its attributes, if they are [long](Attributes::Long).
    Attributes = b'a' as isize,
    /// The next free node, if it is free.
    Free = b'f' as isize,
    /// The row with that number of a [matrix](Projection::Matrix).
    MatrixRow = b'm' as isize,
}

impl Record {
    pub(crate) fn key(self, node: u32) -> [u8; 5] {
        let mut key = [self as u8; 5];
        key[1..].copy_from_slice(&node.to_le_bytes());
        key
    }

    /// Reads a record that must exist.
    pub(crate) async fn get<'v>(
        self,
        value: &'v mut ValueReader<'_>,
        node: u32,
    ) -> Result<&'v [u8]> {
        value.table_get(&self.key(node)).await?.ok_or_else(damaged)
    }
}

/// The node of a name.
pub(crate) async fn node_of(value: &mut ValueReader<'_>, name: &[u8]) -> Result<Option<u32>> {
    value.tree_get(name).await?.map(node_in).transpose()
}

/// The attributes of a node, if it has any.
pub(crate) async fn attributes_of(
    value: &mut ValueReader<'_>,
    header: &Header,
    node: u32,
) -> Result<Option<Vec<u8>>> {
    let links = Links::decode(header, Record::Links.get(value, node).await?)?;
    links.attributes.read(value, node).await
}

/// Reads a value of the tree, or a [`Record::Free`].
pub(crate) fn node_in(bytes: &[u8]) -> Result<u32> {
    bytes.try_into().map(u32::from_le_bytes).map_err(|_| damaged())
}

fn nodes_in(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().map(|&node| u32::from_le_bytes(node))
}

pub(crate) fn floats_in(bytes: &[u8]) -> impl Iterator<Item = f64> {
    bytes.as_chunks().0.iter().map(|&float| f32::from_le_bytes(float).into())
}
