//! Vector indexes: HNSW graphs whose *points* lie in the value's table.

mod cache;

use std::ops::Range;

use ferrokit_cypher::graph::Host;
use ferrokit_cypher::value::Map;
use ferrokit_cypher::{Error, ErrorKind, Result, Value};
use ferrokit_vectors::graph::{self, Entry, MAX_LEVEL, Nearest, Walk};
use ferrokit_vectors::{
    Codec, Element, MAX_DIMENSIONS, Metric, Neighbor, Quantization, Shape, Vector,
};

use self::cache::Cache;
pub(super) use self::cache::Caches;
use super::{Hit, Options, keys};
use crate::run::{Entries, damaged};

const OPTIONS: &[&str] = &["dimension", "similarityFunction", "M", "efConstruction", "efRuntime"];
/// These bound the time for choosing the links of a point, during which a query cannot pause.
const DEGREE_MAX: usize = 256;
const CANDIDATES_MAX: usize = 512;
/// FalkorDB's default width of 10 would miss many neighbours.
const WIDTH_MIN: usize = 48;
/// A walk measures at least so many points per unit of its width. A smaller index is scanned.
const POINTS_PER_WIDTH: usize = 4;

/// The vector index of one property.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VectorIndex {
    pub(super) number: u32,
    /// It may be 0, which is the default of falkordb-py. No vector fits then.
    dimensions: usize,
    codec: Codec,
    shape: Shape,
    search_width: usize,
}

impl VectorIndex {
    pub(super) fn new(number: u32, options: &Map) -> Result<Self> {
        let options = Options::new(options, "vector index", OPTIONS)?;
        let metric = match options.string("similarityFunction")?.map(str::to_lowercase).as_deref() {
            Some("euclidean") => Metric::L2,
            Some("cosine") => Metric::Cosine,
            _ => return Err(options.invalid("similarityFunction must be 'euclidean' or 'cosine'")),
        };
        let dimensions = options.count_in("dimension", 0..=MAX_DIMENSIONS)?;
        let dimensions = dimensions.ok_or_else(|| options.invalid("dimension is required"))?;
        let codec = Codec::new(dimensions.max(1), Element::F32, metric, Quantization::None);
        let degree = options.count_in("M", 2..=DEGREE_MAX)?.unwrap_or(16);
        Ok(Self {
            number,
            dimensions,
            codec: codec.map_err(|why| options.invalid(&why.to_string()))?,
            shape: Shape::new(degree, options.count("efConstruction")?.unwrap_or(200)),
            search_width: options.count("efRuntime")?.unwrap_or(10),
        })
    }

    pub(crate) fn options(&self) -> Map {
        let integer = |count: usize| Value::Integer(count as i64);
        let function = if self.codec.metric() == Metric::L2 { "euclidean" } else { "cosine" };
        Map::from_iter([
            ("dimension", integer(self.dimensions)),
            ("similarityFunction", function.into()),
            ("M", integer(self.shape.degree())),
            ("efConstruction", integer(self.shape.build_width())),
            ("efRuntime", integer(self.search_width)),
        ])
    }

    /// A vector with other dimensions, or with a number that is not finite, is not indexed.
    pub(super) fn update(
        &self,
        entries: &mut Entries<'_, '_>,
        cache: &mut Cache,
        id: u32,
        old: Option<&[f32]>,
        new: Option<&[f32]>,
    ) -> Result<()> {
        if old.is_some_and(|numbers| self.encode(numbers).is_ok()) {
            self.remove(entries, cache, id)?;
        }
        match new.and_then(|numbers| self.encode(numbers).ok()) {
            Some(vector) => self.insert(entries, cache, id, vector),
            None => Ok(()),
        }
    }

    pub(super) fn find_nearest(
        &self,
        entries: &mut Entries<'_, '_>,
        cache: &mut Cache,
        query: &[f32],
        count: usize,
    ) -> Result<Vec<Hit>> {
        let query = self.encode(query)?;
        let width = count.max(self.search_width).max(WIDTH_MIN);
        let len = entries.tree_ranks_of(&keys::members(self.number))?.len();
        if len / POINTS_PER_WIDTH > width {
            let entry = self.entry(entries, cache)?.ok_or_else(damaged)?;
            let mut walk = Walk::new(query.clone(), entry, width);
            cache.walk(entries, &mut walk)?;
            // Removals can cut off a part of the graph, in which a walk finds too few.
            if let Some(nearest) = walk.nearest().get(..count) {
                return Ok(nearest
                    .iter()
                    .map(|it| self.hit(cache.id(it.id), it.distance))
                    .collect());
            }
        }
        self.scan(entries, &query, count.min(len))
    }

    /// Removes its entries from the table.
    pub(super) fn remove_records(&self, entries: &mut Entries<'_, '_>) -> Result<()> {
        let members = entries.tree_ranks_of(&keys::members(self.number))?;
        self.remove_records_at(entries, members)
    }

    /// Removes up to `count` points, and returns how many are left. It mends no links, so the index
    /// must not be used again.
    pub(crate) fn remove_some(&self, entries: &mut Entries<'_, '_>, count: usize) -> Result<usize> {
        let members = entries.tree_ranks_of(&keys::members(self.number))?;
        let removed = members.start..members.start + members.len().min(count);
        let left = members.len() - removed.len();
        self.remove_records_at(entries, removed.clone())?;
        entries.tree_remove_range(removed)?;
        Ok(left)
    }

    fn remove_records_at(&self, entries: &mut Entries<'_, '_>, ranks: Range<usize>) -> Result<()> {
        keys::visit(entries, ranks, &mut |entries, key, _| {
            self.remove_records_of(entries, keys::id_in(key)?)
        })
    }

    fn scan(
        &self,
        entries: &mut Entries<'_, '_>,
        query: &Vector,
        count: usize,
    ) -> Result<Vec<Hit>> {
        let bytes = count * (size_of::<Neighbor>() + size_of::<Hit>());
        entries.reserve(bytes)?;
        let mut nearest = Nearest::new(count);
        let members = entries.tree_ranks_of(&keys::members(self.number))?;
        keys::visit(entries, members, &mut |entries, key, _| {
            let id = keys::id_in(key)?;
            let vector = self.read_vector(entries, id)?.ok_or_else(damaged)?;
            nearest.offer(Neighbor { id, distance: self.codec.distance(query, &vector) });
            Ok(())
        })?;
        entries.release(bytes);
        Ok(nearest.into_sorted().iter().map(|it| self.hit(it.id, it.distance)).collect())
    }

    fn insert(
        &self,
        entries: &mut Entries<'_, '_>,
        cache: &mut Cache,
        id: u32,
        vector: Vector,
    ) -> Result<()> {
        let point = cache.point(entries, id)?;
        let level = self.shape.level_for(u64::from(id));
        let mut candidates = Vec::new();
        if let Some(entry) = self.entry(entries, cache)? {
            let mut walk = Walk::for_node(vector.clone(), level, entry, self.shape.build_width());
            cache.walk(entries, &mut walk)?;
            candidates = walk.candidates();
            candidates.iter_mut().for_each(|beam| beam.truncate(CANDIDATES_MAX));
        }
        let link =
            |cache: &Cache| graph::link(cache, self.shape, point, &vector, level, &candidates);
        let linking = cache.compute(entries, link)?;
        entries.tree_put(&self.member_key(linking.level, id), &[])?;
        cache.add(entries, point, vector, linking.level)?;
        cache.apply(entries, linking.changes)
    }

    fn remove(&self, entries: &mut Entries<'_, '_>, cache: &mut Cache, id: u32) -> Result<()> {
        let point = cache.point(entries, id)?;
        let changes = cache.compute(entries, |cache| graph::unlink(cache, self.shape, point))?;
        cache.apply(entries, changes)?;
        let level = cache.forget(point)?;
        entries.tree_remove(&self.member_key(level, id))?;
        self.remove_records_of(entries, id)
    }

    fn remove_records_of(&self, entries: &mut Entries<'_, '_>, id: u32) -> Result<()> {
        entries.table_remove(&self.vector_key(id))?;
        entries.table_remove(&self.links_key(id)).map(drop)
    }

    /// The first member has the highest level.
    fn entry(&self, entries: &mut Entries<'_, '_>, cache: &mut Cache) -> Result<Option<Entry>> {
        let members = keys::members(self.number);
        let rank = entries.tree_rank(&members)?;
        let key = entries.tree_key_at(rank)?;
        let Some([depth, id @ ..]) = key.strip_prefix(&members[..]) else { return Ok(None) };
        let level = MAX_LEVEL.checked_sub(usize::from(*depth)).ok_or_else(damaged)?;
        Ok(Some(Entry { node: cache.point(entries, keys::id_in(id)?)?, level }))
    }

    fn encode(&self, numbers: &[f32]) -> Result<Vector> {
        let expected = self.dimensions;
        let found = numbers.len();
        if found != expected {
            let message = format!("Vector dimension mismatch, expected {expected} but got {found}");
            return Err(Error::new(ErrorKind::Argument, message));
        }
        let numbers: Vec<f64> = numbers.iter().copied().map(f64::from).collect();
        self.codec
            .encode_numbers(&numbers)
            .map_err(|why| Error::new(ErrorKind::Argument, why.to_string()))
    }

    fn read_vector(&self, entries: &mut Entries<'_, '_>, id: u32) -> Result<Option<Vector>> {
        entries.work(self.steps_per_distance())?;
        let bytes = entries.table_get(&self.vector_key(id))?;
        bytes.map(|bytes| self.codec.load(bytes).map_err(|_| damaged())).transpose()
    }

    fn hit(&self, id: u32, distance: f32) -> Hit {
        let is_squared = self.codec.metric() == Metric::L2;
        Hit { id, score: f64::from(if is_squared { distance.sqrt() } else { distance }) }
    }

    fn steps_per_distance(&self) -> usize {
        1 + self.dimensions / 128
    }

    fn member_key(&self, level: usize, id: u32) -> Vec<u8> {
        let mut key = keys::members(self.number);
        key.push((MAX_LEVEL - level) as u8);
        keys::with_id(&key, id)
    }

    fn vector_key(&self, id: u32) -> Vec<u8> {
        keys::of(self.number, b'v', &id.to_be_bytes())
    }

    fn links_key(&self, id: u32) -> Vec<u8> {
        keys::of(self.number, b'l', &id.to_be_bytes())
    }
}
