//! The commands that read without a search.

use std::collections::HashSet;
use std::ops::{Bound, ControlFlow};

use ferrokit_module::types::ValueReader;
use ferrokit_module::{Db, End, Result, VisitBytes};
use ferrokit_vectors::graph::Nodes;
use ferrokit_vectors::{Neighbor, Quantization};

use super::search::{Match, describe};
use crate::session::{Address, IfAhead, Session, View};
use crate::stored::{Header, Point, Record, VectorSetType, attributes_of, node_of};

/// The settings and counts of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// How its vectors are stored.
    pub quantization: Quantization,
    /// M.
    pub degree: usize,
    /// The dimensions of its stored vectors.
    pub dimensions: usize,
    /// The dimensions before the projection, if it has one.
    pub input_dimensions: Option<usize>,
    /// Its elements.
    pub len: usize,
    /// The highest level of its graph.
    pub max_level: usize,
    /// The elements that have attributes.
    pub attributed: usize,
    /// A random number that tells it from other sets.
    pub id: u64,
    /// The vectors that were ever added to it.
    pub added: u64,
}

/// The vector of an element, as far as its set keeps it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Embedding {
    /// The numbers: after any projection, and rounded by the quantisation. Those of a binary set
    /// are 1 or -1.
    pub numbers: Vec<f32>,
    /// How the set stores them.
    pub quantization: Quantization,
    /// Little-endian floats of a vector of length 1, signed bytes, or bits padded to 8 bytes.
    pub raw: Vec<u8>,
    /// The length before the quantisation. It is 1 for a vector of zeros.
    pub norm: f32,
    /// The largest magnitude, divided by the norm. A quantised 127 stands for it.
    pub range: f32,
}

/// VCARD: the number of elements.
pub async fn len(db: &mut Db<'_>, key: &[u8]) -> Result<usize> {
    Ok(db.read_value::<VectorSetType>(key).await?.tree_len())
}

/// VISMEMBER: whether an element exists.
pub async fn contains(db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<bool> {
    Ok(db.read_value::<VectorSetType>(key).await?.tree_get(name).await?.is_some())
}

/// VINFO and VDIM. `None` if the key is absent.
pub async fn info(db: &mut Db<'_>, key: &[u8]) -> Result<Option<Info>> {
    let value = db.read_value::<VectorSetType>(key).await?;
    Ok(Header::read(&value)?.map(|header| Info {
        quantization: header.codec.quantization(),
        degree: header.degree,
        dimensions: header.codec.dimensions(),
        input_dimensions: header.input_dimensions,
        len: value.tree_len(),
        max_level: header.entry.map_or(0, |entry| entry.level),
        attributed: header.attributed as usize,
        id: header.id,
        added: header.added,
    }))
}

/// VEMB: the vector of an element.
pub async fn embedding(db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Embedding>> {
    let mut value = db.read_value::<VectorSetType>(key).await?;
    let Some((Header { codec, .. }, node)) = find(&mut value, name).await? else { return Ok(None) };
    let point = Point::decode(&codec, Record::Point.get(&mut value, node).await?)?;
    let quantization = codec.quantization();
    let norm = if point.norm > 0.0 { point.norm } else { 1.0 };
    let numbers = point.numbers(&codec);
    let raw = match quantization {
        Quantization::None => numbers.iter().flat_map(|it| (it / norm).to_le_bytes()).collect(),
        _ => codec.stored_bytes(&point.vector).to_vec(),
    };
    Ok(Some(Embedding { numbers, quantization, raw, norm, range: point.largest / norm }))
}

/// VGETATTR: the attributes of an element, if it exists and has any.
pub async fn attributes(db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Vec<u8>>> {
    let mut value = db.read_value::<VectorSetType>(key).await?;
    let Some((header, node)) = find(&mut value, name).await? else { return Ok(None) };
    attributes_of(&mut value, &header, node).await
}

/// VLINKS: the neighbours of an element on each of its levels, from the highest down.
pub async fn links(db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Vec<Vec<Match>>>> {
    let address = Address::new(db, key);
    let mut value = db.read_value::<VectorSetType>(key).await?;
    let Some((header, node)) = find(&mut value, name).await? else { return Ok(None) };
    let mut session = Session::open(address, &mut value, header, IfAhead::Leave).await?;
    let measure = |view: &View<'_>, id| {
        Some(Neighbor { id, distance: view.codec().distance(view.vector(node)?, view.vector(id)?) })
    };
    let lists = |view: &View<'_>| {
        let lists = (0..).map_while(|level| view.links(node, level));
        lists.map(|links| links.iter().filter_map(|&id| measure(view, id)).collect()).collect()
    };
    let lists: Vec<Vec<Neighbor>> = session.look(&mut value, lists).await?;
    let mut levels = Vec::new();
    for list in lists.iter().rev() {
        levels.push(describe(&mut session, &mut value, list, false).await?);
    }
    session.close();
    Ok(Some(levels))
}

/// VRANGE: visits up to `count` names between two bounds, in the order of their bytes.
pub async fn range(
    db: &mut Db<'_>,
    key: &[u8],
    (start, end): (Bound<&[u8]>, Bound<&[u8]>),
    count: usize,
    visit: &mut VisitBytes<'_, ControlFlow<()>>,
) -> Result<()> {
    let mut value = db.read_value::<VectorSetType>(key).await?;
    let first = match start {
        Bound::Included(name) => value.tree_rank(name).await?,
        Bound::Excluded(name) => rank_behind(&mut value, name).await?,
        Bound::Unbounded => 0,
    };
    let end = match end {
        Bound::Included(name) => rank_behind(&mut value, name).await?,
        Bound::Excluded(name) => value.tree_rank(name).await?,
        Bound::Unbounded => value.tree_len(),
    };
    let ranks = first..end.clamp(first, first.saturating_add(count));
    value.tree_visit(ranks, End::Front, &mut |name, _| visit(name)).await
}

/// VRANDMEMBER: visits random names. A positive count gives up to so many different ones. A
/// negative one gives exactly so many, which may repeat, unless the key is absent.
pub async fn random(
    db: &mut Db<'_>,
    key: &[u8],
    count: i64,
    visit: &mut VisitBytes<'_, ControlFlow<()>>,
) -> Result<()> {
    let mut value = db.read_value::<VectorSetType>(key).await?;
    let len = value.tree_len();
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if len == 0 || (count > 0 && wanted >= len) {
        return value.tree_visit(0..len, End::Front, &mut |name, _| visit(name)).await;
    }
    let mut taken = HashSet::new();
    let mut flow = ControlFlow::Continue(());
    for done in 0..wanted {
        // Floyd's sampling: each round admits one more rank, and takes that in place of a repeat.
        let bound = if count > 0 { len - wanted + done + 1 } else { len };
        let mut rank = (value.random() % bound as u64) as usize;
        if count > 0 && !taken.insert(rank) {
            rank = bound - 1;
            taken.insert(rank);
        }
        let mut visit = |name: &[u8], _: &[u8]| {
            flow = visit(name);
            flow
        };
        value.tree_visit(rank..rank + 1, End::Front, &mut visit).await?;
        if flow.is_break() {
            break;
        }
    }
    Ok(())
}

pub(super) async fn find(
    value: &mut ValueReader<'_>,
    name: &[u8],
) -> Result<Option<(Header, u32)>> {
    Ok(Header::read(value)?.zip(node_of(value, name).await?))
}

/// The rank of the first name that is greater.
async fn rank_behind(value: &mut ValueReader<'_>, name: &[u8]) -> Result<usize> {
    value.tree_rank(&[name, &[0]].concat()).await
}
