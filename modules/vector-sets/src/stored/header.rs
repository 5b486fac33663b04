//! [`Header`]: the state of a set.

use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;
use ferrokit_primitives::Fields;
use ferrokit_vectors::graph::{Entry, MAX_LEVEL};
use ferrokit_vectors::{Codec, Element, MAX_DIMENSIONS, Metric, Quantization, Shape};

use super::NONE;
use crate::refusals::{INVALID_VECTOR, damaged};

const FORMAT: u8 = 1;
/// It adds the kind of the projection. Only a set with a projection of Redis needs it.
const FORMAT_WITH_PROJECTION: u8 = 2;

/// By their numbers, which are also those of Redis.
pub(super) const QUANTIZATIONS: [Quantization; 3] =
    [Quantization::None, Quantization::Q8, Quantization::Binary];

/// How REDUCE makes a vector shorter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Projection {
    /// A randomised Hadamard transform, for the sets that are made here.
    Randomized = 0,
    /// The first rows of a Hadamard matrix, as in Redis 8.6 and 8.8.
    Hadamard = 1,
    /// Any other matrix that came from Redis. The table has its rows.
    Matrix = 2,
}

/// Names the contents of a set. Each write gives it a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Counts the writes. A write that is undone leaves its number to the next.
    pub(crate) number: u64,
    /// Random.
    pub(crate) stamp: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Header {
    pub(crate) codec: Codec,
    /// M.
    pub(crate) degree: usize,
    /// The dimensions before the projection, if there is one.
    pub(crate) input_dimensions: Option<usize>,
    /// It counts only with `input_dimensions`.
    pub(crate) projection: Projection,
    /// Random. It stays when the key is renamed, and names the cache.
    pub(crate) id: u64,
    pub(crate) version: Version,
    /// Counts the vectors that were ever added.
    pub(crate) added: u64,
    /// All nodes are below this.
    pub(crate) node_limit: u32,
    pub(crate) first_free: u32,
    /// The nodes that have attributes.
    pub(crate) attributed: u32,
    pub(crate) entry: Option<Entry>,
}

impl Header {
    pub(crate) fn new(
        dimensions: usize,
        quantization: Quantization,
        degree: usize,
        id: u64,
    ) -> Result<Self> {
        let codec = Codec::new(dimensions, Element::F32, Metric::Cosine, quantization);
        Ok(Self {
            codec: codec.map_err(|_| INVALID_VECTOR)?,
            degree,
            input_dimensions: None,
            projection: Projection::Randomized,
            id,
            version: Version { number: 0, stamp: id },
            added: 0,
            node_limit: 0,
            first_free: NONE,
            attributed: 0,
            entry: None,
        })
    }

    /// `None` if the key is absent.
    pub(crate) fn read(value: &ValueReader<'_>) -> Result<Option<Self>> {
        match value.state() {
            [] => Ok(None),
            state => Self::decode(Fields(state)).ok_or_else(damaged).map(Some),
        }
    }

    pub(crate) fn shape(&self) -> Shape {
        Shape::new(self.degree, 0)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let quantization = match self.codec.quantization() {
            Quantization::None => 0,
            Quantization::Q8 => 1,
            Quantization::Binary => 2,
        };
        let entry = self.entry.unwrap_or(Entry { node: NONE, level: 0 });
        let mut bytes = match self.projection {
            Projection::Randomized => vec![FORMAT],
            other => vec![FORMAT_WITH_PROJECTION, other as u8],
        };
        bytes.push(quantization);
        bytes.extend((self.degree as u16).to_le_bytes());
        bytes.extend((self.codec.dimensions() as u32).to_le_bytes());
        bytes.extend((self.input_dimensions.unwrap_or(0) as u32).to_le_bytes());
        for number in [self.id, self.version.stamp, self.version.number, self.added] {
            bytes.extend(number.to_le_bytes());
        }
        for number in [self.node_limit, self.first_free, self.attributed, entry.node] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.push(entry.level as u8);
        bytes
    }

    fn decode(mut fields: Fields<'_>) -> Option<Self> {
        let projection = match fields.u8()? {
            FORMAT => Projection::Randomized,
            FORMAT_WITH_PROJECTION => match fields.u8()? {
                1 => Projection::Hadamard,
                2 => Projection::Matrix,
                _ => return None,
            },
            _ => return None,
        };
        let quantization = fields.choice(&QUANTIZATIONS)?;
        let degree = usize::from(fields.u16()?);
        let dimensions = fields.u32()? as usize;
        let header = Self {
            codec: Codec::new(dimensions, Element::F32, Metric::Cosine, quantization).ok()?,
            degree,
            input_dimensions: Some(fields.u32()? as usize).filter(|&input| input > 0),
            projection,
            id: fields.u64()?,
            version: Version { stamp: fields.u64()?, number: fields.u64()? },
            added: fields.u64()?,
            node_limit: fields.u32()?,
            first_free: fields.u32()?,
            attributed: fields.u32()?,
            entry: Some(Entry { node: fields.u32()?, level: usize::from(fields.u8()?) }),
        };
        let is_sound = fields.0.is_empty()
            && header.shape().degree() == degree
            && header.input_dimensions.is_none_or(|n| (dimensions..=MAX_DIMENSIONS).contains(&n))
            && (header.input_dimensions.is_some() || projection == Projection::Randomized)
            && header.entry.is_some_and(|it| it.node < header.node_limit && it.level <= MAX_LEVEL);
        is_sound.then_some(header)
    }
}
