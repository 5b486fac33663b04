//! Reads the payloads of Redis. `docs/design.md` has their layout, and says how it is known.
//!
//! The graph is taken as it is, so an element costs no search.

use std::collections::HashMap;

use ferrokit_module::types::{DumpError, PayloadReader, ValueWriter};
use ferrokit_module::{Result, pace};
use ferrokit_vectors::graph::{Entry, MAX_LEVEL};
use ferrokit_vectors::{Codec, MAX_DIMENSIONS, Quantization};

use super::header::QUANTIZATIONS;
use super::{Attributes, Header, Links, NONE, Point, Projection, Record, floats_in};

pub(super) const VERSION: u16 = 0;

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
const ROWS_PER_TURN: usize = 16;

/// Fills an empty value.
pub(super) async fn import(
    payload: &mut PayloadReader<'_>,
    value: &mut ValueWriter<'_>,
) -> Result<()> {
    let dimensions = payload.unsigned()?;
    let elements = payload.unsigned()?;
    let mut header = new_header(dimensions, payload.unsigned()?, value.random())?;
    let flags = payload.unsigned()?;
    require(flags & !(HAS_PROJECTION | HAS_ATTRIBUTES) == 0)?;
    require((1..u64::from(NONE)).contains(&elements))?;
    if flags & HAS_PROJECTION != 0 {
        import_projection(payload, value, &mut header).await?;
    }
    header.node_limit = elements as u32;
    let has_attributes = flags & HAS_ATTRIBUTES != 0;
    let mut import = Import { header, has_attributes, nodes: HashMap::new() };
    for _ in 0..elements {
        import.element(payload, value).await?;
        value.write_ahead().await?;
    }
    value.set_state(&import.header.encode());
    Ok(())
}

fn new_header(dimensions: u64, settings: u64, id: u64) -> Result<Header> {
    let quantization = *QUANTIZATIONS.get(usize::from(settings as u8)).ok_or(DumpError::Format)?;
    let degree = size(settings >> 8)?;
    let header = Header::new(size(dimensions)?, quantization, degree, id)?;
    require(header.shape().degree() == degree).map(|()| header)
}

/// Stores the matrix, unless it can be computed.
async fn import_projection(
    payload: &mut PayloadReader<'_>,
    value: &mut ValueWriter<'_>,
    header: &mut Header,
) -> Result<()> {
    let input = size(payload.unsigned()?)?;
    let output = header.codec.dimensions();
    let matrix = payload.bytes()?;
    let row_bytes = input * size_of::<f32>();
    require(output <= input && matrix.len() == output * row_bytes)?;
    header.input_dimensions = Some(input);
    if is_hadamard(&matrix, row_bytes).await {
        header.projection = Projection::Hadamard;
        return Ok(());
    }
    header.projection = Projection::Matrix;
    for (number, row) in (0..).zip(matrix.chunks(row_bytes)) {
        value.table_put(&Record::MatrixRow.key(number), row).await?;
        value.write_ahead().await?;
    }
    Ok(())
}

async fn is_hadamard(matrix: &[u8], row_bytes: usize) -> bool {
    let stretch = ((row_bytes / size_of::<f32>()) as f64).sqrt();
    for (number, row) in matrix.chunks(row_bytes).enumerate() {
        let sign = |column: usize| (-1.0_f64).powi((number & column).count_ones() as i32);
        if !(0..).zip(floats_in(row)).all(|(column, it)| (it * stretch - sign(column)).abs() < 1e-6)
        {
            return false;
        }
        if (number + 1).is_multiple_of(ROWS_PER_TURN) {
            pace::give_way().await;
        }
    }
    true
}

/// A set whose elements are being read.
struct Import {
    /// Its limit of nodes is the number of elements that the payload has announced.
    header: Header,
    has_attributes: bool,
    /// The node of each id that an element or a link has named so far.
    nodes: HashMap<u64, u32>,
}

impl Import {
    async fn element(
        &mut self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        let name = payload.bytes()?;
        let text = if self.has_attributes { payload.bytes()? } else { Vec::new() };
        let vector = payload.bytes()?;
        let mut numbers = Numbers { left: payload.unsigned()?, payload };
        let id = numbers.take()?;
        let node = self.node(id)?;
        let lists = self.lists(&mut numbers)?;
        let point = point(&self.header.codec, &vector, numbers.take()?, &name)?;
        require(numbers.left == 0)?;

        let level = lists.len() - 1;
        if self.header.entry.is_none_or(|entry| level > entry.level) {
            self.header.entry = Some(Entry { node, level });
        }
        self.header.added = self.header.added.max(id);
        self.header.attributed += u32::from(!text.is_empty());

        // No node and no name comes twice. So each node has an element in the end.
        require(value.tree_put(&name, &node.to_le_bytes()).await?)?;
        require(value.table_put(&Record::Point.key(node), &point.encode()).await?)?;
        let links = Links { lists, attributes: Attributes::of(&text) };
        value.table_put(&Record::Links.key(node), &links.encode(&self.header)).await?;
        if links.attributes == Attributes::Long {
            value.table_put(&Record::Attributes.key(node), &text).await?;
        }
        Ok(())
    }

    /// Takes the links of each level. Those for which a node here has no room are dropped.
    fn lists(&mut self, numbers: &mut Numbers<'_, '_>) -> Result<Vec<Vec<u32>>> {
        let [top_level, 0, 0, 1, 0, 0, 0, 0] = numbers.take()?.to_le_bytes() else {
            return Err(DumpError::Format.into());
        };
        let mut lists = Vec::new();
        for level in 0..=usize::from(top_level) {
            let count = numbers.take()?;
            let _room = numbers.take()?;
            let mut links = Vec::new();
            for _ in 0..count {
                let node = self.node(numbers.take()?)?;
                if links.len() < self.header.shape().capacity(level) {
                    links.push(node);
                }
            }
            let _longest_link = numbers.take()?;
            lists.push(links);
        }
        lists.truncate(MAX_LEVEL + 1);
        Ok(lists)
    }

    fn node(&mut self, id: u64) -> Result<u32> {
        let next = self.nodes.len() as u32;
        let node = *self.nodes.entry(id).or_insert(next);
        require(node < self.header.node_limit).map(|()| node)
    }
}

/// The integers that end an element.
struct Numbers<'r, 'p> {
    left: u64,
    payload: &'r mut PayloadReader<'p>,
}

impl Numbers<'_, '_> {
    fn take(&mut self) -> Result<u64> {
        self.left = self.left.checked_sub(1).ok_or(DumpError::Format)?;
        Ok(self.payload.unsigned()?)
    }
}

/// Redis keeps a vector of length 1. `sizes` has its former length, and what a quantised 127 stands for.
fn point(codec: &Codec, vector: &[u8], sizes: u64, name: &[u8]) -> Result<Point> {
    let norm = f32::from_bits(sizes as u32);
    let range = f32::from_bits((sizes >> 32) as u32);
    let dimensions = codec.dimensions();
    let (mut numbers, scale): (Vec<f64>, f64) = match codec.quantization() {
        Quantization::None if vector.len() == dimensions * size_of::<f32>() => {
            (floats_in(vector).collect(), f64::from(norm))
        }
        Quantization::Q8 if vector.len() == dimensions => {
            let steps = vector.iter().map(|step| f64::from(step.cast_signed()));
            (steps.collect(), f64::from(norm) * f64::from(range) / 127.0)
        }
        Quantization::Binary if vector.len() == dimensions.div_ceil(64) * size_of::<u64>() => {
            let sign = |at: usize| if vector[at / 8] >> (at % 8) & 1 == 1 { 1.0 } else { -1.0 };
            ((0..dimensions).map(sign).collect(), 1.0)
        }
        _ => return Err(DumpError::Format.into()),
    };
    numbers.iter_mut().for_each(|number| *number *= scale);
    Point::zero_if_lost(&mut numbers);
    let norm = if (0.0..=f32::MAX).contains(&norm) { norm } else { 0.0 };
    Ok(Point { norm, ..Point::new(codec, &numbers, name)? })
}

/// A number of dimensions or of links.
fn size(number: u64) -> Result<usize> {
    require((1..=MAX_DIMENSIONS as u64).contains(&number)).map(|()| number as usize)
}

fn require(holds: bool) -> Result<()> {
    if holds { Ok(()) } else { Err(DumpError::Format.into()) }
}
