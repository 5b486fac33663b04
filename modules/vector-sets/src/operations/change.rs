//! VADD, VREM and VSETATTR.

use ferrokit_module::types::ValueWriter;
use ferrokit_module::work::Holding;
use ferrokit_module::{Db, Result};
use ferrokit_vectors::{MAX_DIMENSIONS, Quantization, Shape};

use super::inspect::find;
use super::search::bytes_of_walk;
use super::{MAX_WIDTH, widened};
use crate::projection::project;
use crate::refusals::{
    self, INVALID_DEGREE, INVALID_VECTOR, INVALID_WIDTH, dimension_mismatch, projection_mismatch,
};
use crate::session::{Address, IfAhead, Session};
use crate::stored::{
    Attributes, Header, Point, Projection, Record, VectorSetType, attributes_of, node_of, steps,
};

const MIN_DEGREE: usize = 4;

/// Where a VADD comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Client,
    /// Redis has run it. So it cannot be refused, and a new set gets the projection of Redis.
    Redis,
}

/// How to [`add`] a vector. The first vector of a set fixes `reduce`, `quantization` and `degree`,
/// and all others must name the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddOptions<'a> {
    /// REDUCE: projects vectors to this many dimensions.
    pub reduce: Option<usize>,
    /// NOQUANT, Q8 (the default) or BIN.
    pub quantization: Quantization,
    /// M: the links of a new element, from 4 to 4,096. The default is 16.
    pub degree: usize,
    /// EF: the width of the search for its neighbours. The default is 200.
    pub width: usize,
    /// SETATTR: replaces the element's attributes. Empty ones are none.
    pub attributes: Option<&'a [u8]>,
}

impl Default for AddOptions<'_> {
    fn default() -> Self {
        let quantization = Quantization::Q8;
        Self { reduce: None, quantization, degree: 16, width: 200, attributes: None }
    }
}

impl AddOptions<'_> {
    fn check(&self, dimensions: usize) -> Result<()> {
        if !(MIN_DEGREE..=Shape::MAX_DEGREE).contains(&self.degree) {
            return Err(INVALID_DEGREE);
        }
        if !(1..=MAX_WIDTH).contains(&self.width) {
            return Err(INVALID_WIDTH);
        }
        let stored = self.reduce.unwrap_or(dimensions);
        if dimensions > MAX_DIMENSIONS || !(1..=dimensions).contains(&stored) {
            return Err(INVALID_VECTOR);
        }
        Ok(())
    }

    fn new_header(&self, dimensions: usize, origin: Origin, id: u64) -> Result<Header> {
        let stored = self.reduce.unwrap_or(dimensions);
        let header = Header::new(stored, self.quantization, self.degree, id)?;
        let projection = match (self.reduce, origin) {
            (Some(_), Origin::Redis) => Projection::Hadamard,
            _ => Projection::Randomized,
        };
        Ok(Header { input_dimensions: self.reduce.and(Some(dimensions)), projection, ..header })
    }

    fn check_against(&self, header: &Header, dimensions: usize) -> Result<()> {
        if self.quantization != header.codec.quantization() {
            return Err(refusals::OTHER_QUANTIZATION);
        }
        if self.degree != header.degree {
            return Err(refusals::OTHER_DEGREE);
        }
        let stored = header.codec.dimensions();
        match (self.reduce, header.input_dimensions) {
            (None, None) if dimensions == stored => Ok(()),
            (Some(reduce), Some(input)) if reduce == stored && input == dimensions => Ok(()),
            (Some(reduce), Some(input)) if reduce == stored => {
                Err(projection_mismatch(dimensions, input))
            }
            (Some(_), None) => Err(refusals::NO_PROJECTION),
            _ => Err(dimension_mismatch(dimensions, stored)),
        }
    }
}

/// VADD: adds an element or replaces its vector, and returns whether it is new.
///
/// # Errors
/// A number is not finite; the dimensions or the options do not fit the set.
pub async fn add(
    db: &mut Db<'_>,
    key: &[u8],
    name: &[u8],
    vector: &[f32],
    options: AddOptions<'_>,
) -> Result<bool> {
    add_from(db, key, name, vector, options, Origin::Client).await
}

pub(crate) async fn add_from(
    db: &mut Db<'_>,
    key: &[u8],
    name: &[u8],
    vector: &[f32],
    options: AddOptions<'_>,
    origin: Origin,
) -> Result<bool> {
    options.check(vector.len())?;
    let address = Address::new(db, key);
    let mut value = db.write_value::<VectorSetType>(key).await?;
    let header = match Header::read(&value)? {
        Some(header) => header,
        None => options.new_header(vector.len(), origin, value.random())?,
    };
    options.check_against(&header, vector.len())?;
    let mut numbers = widened(vector);
    if options.reduce.is_some() {
        numbers = project(&mut value, &header, numbers).await?;
    }
    if origin == Origin::Redis {
        Point::zero_if_lost(&mut numbers);
    }
    let point = Point::new(&header.codec, &numbers, name)?;
    let width = options.width.max(header.degree);
    let _memory = Holding::of(bytes_of_walk(width.min(value.tree_len())))?;
    let known = node_of(&mut value, name).await?;
    if !value.exists() && header.projection != Projection::Randomized {
        // The VADD of a client would give the copy another projection.
        value.describe_whole();
    }
    value.describe(|out| {
        let is_zero = numbers.iter().all(|number| *number == 0.0);
        let zeros = vec![0.0; vector.len()];
        let vector = if origin == Origin::Redis && is_zero { &zeros } else { vector };
        let width = Some(options.width).filter(|width| *width != AddOptions::default().width);
        steps::add(out, &header, (name, vector), width);
    });
    if let Some(text) = options.attributes {
        describe_attributes(&mut value, &header, (name, text), known).await?;
    }

    let mut session = Session::open(address, &mut value, header, IfAhead::Rewind).await?;
    let node = match known {
        Some(node) => node,
        None => session.allocate(&mut value).await?,
    };
    if known.is_none() {
        session.link(&mut value, node, point, Attributes::of(b""), width).await?;
        value.tree_put(name, &node.to_le_bytes()).await?;
    } else if Record::Point.get(&mut value, node).await? != point.encode() {
        let attributes = session.unlink(&mut value, node).await?;
        session.link(&mut value, node, point, attributes, width).await?;
    }
    if let Some(text) = options.attributes {
        session.set_attributes(&mut value, node, text).await?;
    }
    session.commit(value, "vadd").await?;
    Ok(known.is_none())
}

/// `known` is the node that the name has.
async fn describe_attributes(
    value: &mut ValueWriter<'_>,
    header: &Header,
    (name, text): (&[u8], &[u8]),
    known: Option<u32>,
) -> Result<()> {
    let mut old = None;
    if let Some(node) = known.filter(|_| value.wants_old_values()) {
        old = Box::pin(attributes_of(value, header, node)).await?;
    }
    value.describe(|out| steps::set_attributes(out, name, text, old.as_deref()));
    Ok(())
}

/// VREM: removes an element, and returns whether it existed. The last one takes the key with it.
pub async fn remove(db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<bool> {
    let address = Address::new(db, key);
    let mut value = db.write_value::<VectorSetType>(key).await?;
    let Some((header, node)) = find(&mut value, name).await? else { return Ok(false) };
    value.describe(|out| steps::remove(out, name));
    if value.tree_len() == 1 {
        return value.delete("vrem").await.map(|()| true);
    }
    let mut session = Session::open(address, &mut value, header, IfAhead::Rewind).await?;
    session.set_attributes(&mut value, node, b"").await?;
    session.unlink(&mut value, node).await?;
    session.free(&mut value, node).await?;
    value.tree_remove(name).await?;
    session.commit(value, "vrem").await.map(|()| true)
}

/// VSETATTR: replaces the attributes of an element, and returns whether it exists. Empty
/// attributes are none. A [`Filter`](crate::Filter) reads them as a JSON object.
pub async fn set_attributes(
    db: &mut Db<'_>,
    key: &[u8],
    name: &[u8],
    attributes: &[u8],
) -> Result<bool> {
    let address = Address::new(db, key);
    let mut value = db.write_value::<VectorSetType>(key).await?;
    let Some((header, node)) = find(&mut value, name).await? else { return Ok(false) };
    describe_attributes(&mut value, &header, (name, attributes), Some(node)).await?;
    let mut session = Session::open(address, &mut value, header, IfAhead::Rewind).await?;
    session.set_attributes(&mut value, node, attributes).await?;
    session.commit(value, "vsetattr").await.map(|()| true)
}
