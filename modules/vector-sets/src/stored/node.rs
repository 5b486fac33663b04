//! The records of a node.

use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;
use ferrokit_primitives::Fields;
use ferrokit_vectors::graph::MAX_LEVEL;
use ferrokit_vectors::{Codec, Quantization, Vector};

use super::{Header, NONE, Record, nodes_in};
use crate::refusals::{INVALID_VECTOR, damaged};

/// A list has room for a multiple of this many links, or for all that its level allows.
const ROOM_STEP: usize = 64;

/// What stays of a node until its vector is replaced.
#[derive(Debug, PartialEq)]
pub(crate) struct Point {
    /// The length of the given vector.
    pub(crate) norm: f32,
    /// Its largest magnitude.
    pub(crate) largest: f32,
    pub(crate) vector: Vector,
    pub(crate) name: Box<[u8]>,
}

impl Point {
    pub(crate) fn new(codec: &Codec, numbers: &[f64], name: &[u8]) -> Result<Self> {
        let norm = numbers.iter().map(|number| number * number).sum::<f64>().sqrt();
        Ok(Self {
            norm: (norm as f32).min(f32::MAX),
            largest: numbers.iter().fold(0.0, |largest, number| number.abs().max(largest)) as f32,
            vector: codec.encode_numbers(numbers).map_err(|_| INVALID_VECTOR)?,
            name: name.into(),
        })
    }

    /// Redis takes a vector whose squared length is no finite float, and keeps nothing of its
    /// direction. Zeros stand for it here.
    pub(crate) fn zero_if_lost(numbers: &mut [f64]) {
        let squared_norm = numbers.iter().map(|number| number * number).sum::<f64>();
        if !(squared_norm as f32).is_finite() {
            numbers.fill(0.0);
        }
    }

    /// The numbers of its vector, as far as the quantisation has kept them.
    pub(crate) fn numbers(&self, codec: &Codec) -> Vec<f32> {
        let is_scaled = codec.quantization() == Quantization::Q8;
        let scale = if is_scaled { f64::from(self.largest) / 127.0 } else { 1.0 };
        let stored = codec.stored_numbers(&self.vector);
        stored.into_iter().map(|number| (number * scale) as f32).collect()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let sizes = [self.norm, self.largest].map(f32::to_le_bytes);
        [sizes.as_flattened(), self.vector.as_bytes(), &self.name].concat()
    }

    pub(crate) fn decode(codec: &Codec, record: &[u8]) -> Result<Self> {
        let decode = |mut fields: Fields<'_>| {
            let is_size = |size: &f32| (0.0..=f32::MAX).contains(size);
            Some(Self {
                norm: fields.u32().map(f32::from_bits).filter(is_size)?,
                largest: fields.u32().map(f32::from_bits).filter(is_size)?,
                vector: codec.load(fields.0.split_off(..8 * codec.words())?).ok()?,
                name: fields.0.into(),
            })
        };
        decode(Fields(record)).ok_or_else(damaged)
    }
}

/// The attributes of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Attributes {
    /// They are read and cached with the node. Empty ones are none.
    Short(Box<[u8]>),
    /// They have a [record](Record::Attributes) of their own.
    Long,
}

impl Attributes {
    const MAX_SHORT_BYTES: usize = 256;

    pub(crate) fn of(text: &[u8]) -> Self {
        if text.len() <= Self::MAX_SHORT_BYTES { Self::Short(text.into()) } else { Self::Long }
    }

    /// The text, unless it is long.
    pub(crate) fn short(&self) -> Option<&[u8]> {
        match self {
            Self::Short(text) => Some(text),
            Self::Long => None,
        }
    }

    pub(crate) fn exist(&self) -> bool {
        self.short().is_none_or(|text| !text.is_empty())
    }

    pub(crate) async fn read(
        self,
        value: &mut ValueReader<'_>,
        node: u32,
    ) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Short(text) => Ok(Some(text.into_vec()).filter(|text| !text.is_empty())),
            Self::Long => Ok(Some(Record::Attributes.get(value, node).await?.to_vec())),
        }
    }
}

/// What other commands change of a node.
#[derive(Debug)]
pub(crate) struct Links {
    /// From level 0 up.
    pub(crate) lists: Vec<Vec<u32>>,
    pub(crate) attributes: Attributes,
}

impl Links {
    /// The lists are padded: a record that keeps its length logs only the bytes that differ.
    pub(crate) fn encode(&self, header: &Header) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(256);
        bytes.push(self.lists.len() as u8);
        for (level, links) in self.lists.iter().enumerate() {
            let room = links.len().max(1).next_multiple_of(ROOM_STEP);
            let room = room.min(header.shape().capacity(level));
            bytes.extend((room as u16).to_le_bytes());
            let end = bytes.len() + 4 * room;
            links.iter().for_each(|link| bytes.extend(link.to_le_bytes()));
            bytes.resize(end, 0xff);
        }
        bytes.push(u8::from(self.attributes == Attributes::Long));
        bytes.extend_from_slice(self.attributes.short().unwrap_or_default());
        bytes
    }

    pub(crate) fn decode(header: &Header, record: &[u8]) -> Result<Self> {
        Self::decode_fields(header, Fields(record)).ok_or_else(damaged)
    }

    fn decode_fields(header: &Header, mut fields: Fields<'_>) -> Option<Self> {
        let levels = fields.u8().map(usize::from).filter(|n| (1..=MAX_LEVEL + 1).contains(n))?;
        let mut lists = Vec::with_capacity(levels);
        for level in 0..levels {
            let room = usize::from(fields.u16()?);
            let places = fields.0.split_off(..4 * room)?;
            let mut links = Vec::with_capacity(room);
            links.extend(nodes_in(places).take_while(|&link| link != NONE));
            let is_known = |&link: &u32| link < header.node_limit;
            if room > header.shape().capacity(level) || !links.iter().all(is_known) {
                return None;
            }
            lists.push(links);
        }
        let attributes = match fields.0 {
            [0, text @ ..] if text.len() <= Attributes::MAX_SHORT_BYTES => Attributes::of(text),
            [1] => Attributes::Long,
            _ => return None,
        };
        Some(Self { lists, attributes })
    }
}

/// What a search needs of a node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) vector: Vector,
    pub(crate) name: Box<[u8]>,
    pub(crate) links: Links,
}

impl Node {
    /// `None` if the node is free.
    pub(crate) async fn read(
        value: &mut ValueReader<'_>,
        header: &Header,
        node: u32,
    ) -> Result<Option<Self>> {
        let Some(record) = value.table_get(&Record::Point.key(node)).await? else {
            return Ok(None);
        };
        let Point { vector, name, .. } = Point::decode(&header.codec, record)?;
        let links = Links::decode(header, Record::Links.get(value, node).await?)?;
        Ok(Some(Self { vector, name, links }))
    }

    /// Its memory, about.
    pub(crate) fn bytes(&self) -> usize {
        let links: usize = self.links.lists.iter().map(|list| 4 * list.capacity()).sum();
        let attributes = self.links.attributes.short().map_or(0, <[u8]>::len);
        2 * size_of::<Self>() + self.vector.as_bytes().len() + self.name.len() + links + attributes
    }
}
