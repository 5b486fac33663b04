//! The points of the vector indexes that one query has read.
//!
//! A cache numbers its points from 0, so the memory of a walk does not depend on the ids. The
//! algorithms of HNSW cannot wait: they note what is missing, and run again when that is loaded.

use std::cell::RefCell;

use ferrokit_cypher::Result;
use ferrokit_cypher::graph::Host;
use ferrokit_vectors::graph::{ChangedList, MAX_LEVEL, Nodes, Progress, Walk};
use ferrokit_vectors::{Codec, Vector};
use foldhash::HashMap;

use super::VectorIndex;
use crate::run::{Entries, damaged};
use crate::search::keys;

const CACHED_BYTES_MAX: usize = 64 << 20;
/// With its entries in the map and in a walk.
const BYTES_PER_POINT: usize = 128;
const DISTANCES_PER_STEP: usize = 128;

/// By the number of the index.
#[derive(Default)]
pub(in crate::search) struct Caches(HashMap<u32, Cache>);

pub(in crate::search) struct Cache {
    index: VectorIndex,
    points: Vec<Point>,
    points_by_id: HashMap<u32, u32>,
    missing: RefCell<Vec<(u32, Record)>>,
    reserved_bytes: usize,
}

/// A part is `None` until it is loaded.
struct Point {
    id: u32,
    /// `Some(None)` if the index has no such point.
    vector: Option<Option<Vector>>,
    /// A list for each of its levels.
    links: Option<Vec<Vec<u32>>>,
}

enum Record {
    Vector,
    Links,
}

impl Caches {
    pub(in crate::search) fn bytes(&self) -> usize {
        self.0.values().map(|cache| cache.reserved_bytes).sum()
    }

    /// First drops all points if they are many, or take a third of the memory that is left to them.
    pub(in crate::search) fn of(
        &mut self,
        entries: &mut Entries<'_, '_>,
        index: &VectorIndex,
    ) -> &mut Cache {
        let bytes = self.bytes();
        if bytes <= CACHED_BYTES_MAX && entries.try_reserve(2 * bytes) {
            entries.release(2 * bytes);
        } else {
            self.0.clear();
            entries.release(bytes);
        }
        self.0.entry(index.number).or_insert_with(|| Cache {
            index: *index,
            points: Vec::new(),
            points_by_id: HashMap::default(),
            missing: RefCell::default(),
            reserved_bytes: 0,
        })
    }
}

impl Cache {
    /// The number that stands for the id of a node or an edge.
    pub(super) fn point(&mut self, entries: &mut Entries<'_, '_>, id: u32) -> Result<u32> {
        let next = self.points.len() as u32;
        let point = *self.points_by_id.entry(id).or_insert(next);
        if point == next {
            self.points.push(Point { id, vector: None, links: None });
            self.reserve(entries, BYTES_PER_POINT)?;
        }
        Ok(point)
    }

    pub(super) fn id(&self, point: u32) -> u32 {
        self.points[point as usize].id
    }

    pub(super) fn walk(&mut self, entries: &mut Entries<'_, '_>, walk: &mut Walk) -> Result<()> {
        loop {
            entries.work(DISTANCES_PER_STEP * self.index.steps_per_distance())?;
            match walk.advance(self, DISTANCES_PER_STEP) {
                Progress::Done => return Ok(()),
                Progress::Paused | Progress::Blocked => self.load_missing(entries)?,
            }
        }
    }

    /// Repeats a computation until it has had all the points that it needs.
    pub(super) fn compute<T>(
        &mut self,
        entries: &mut Entries<'_, '_>,
        compute: impl Fn(&Self) -> T,
    ) -> Result<T> {
        loop {
            entries.work(self.index.shape.capacity(0).pow(2) * self.index.steps_per_distance())?;
            let outcome = compute(self);
            if self.missing.get_mut().is_empty() {
                return Ok(outcome);
            }
            self.load_missing(entries)?;
        }
    }

    /// Stores a point without links.
    pub(super) fn add(
        &mut self,
        entries: &mut Entries<'_, '_>,
        point: u32,
        vector: Vector,
        level: usize,
    ) -> Result<()> {
        self.reserve(entries, vector.as_bytes().len() + self.bytes_of_links())?;
        let added = &mut self.points[point as usize];
        entries.table_put(&self.index.vector_key(added.id), vector.as_bytes())?;
        added.vector = Some(Some(vector));
        added.links = Some(vec![Vec::new(); level + 1]);
        self.write_links(entries, point)
    }

    /// Notes that a loaded point has left the index, and returns its level.
    pub(super) fn forget(&mut self, point: u32) -> Result<usize> {
        let point = &mut self.points[point as usize];
        point.vector = Some(None);
        let lists = point.links.replace(Vec::new());
        lists.and_then(|lists| lists.len().checked_sub(1)).ok_or_else(damaged)
    }

    /// Stores new links of loaded points.
    pub(super) fn apply(
        &mut self,
        entries: &mut Entries<'_, '_>,
        changes: Vec<ChangedList>,
    ) -> Result<()> {
        for change in changes {
            let lists = self.points[change.node as usize].links.as_mut();
            *lists.and_then(|lists| lists.get_mut(change.level)).ok_or_else(damaged)? =
                change.links;
            self.write_links(entries, change.node)?;
        }
        Ok(())
    }

    fn load_missing(&mut self, entries: &mut Entries<'_, '_>) -> Result<()> {
        for (point, record) in self.missing.take() {
            let id = self.id(point);
            let point = point as usize;
            match record {
                Record::Vector if self.points[point].vector.is_none() => {
                    self.reserve(entries, 8 * self.index.codec.words())?;
                    self.points[point].vector = Some(self.index.read_vector(entries, id)?);
                }
                Record::Links if self.points[point].links.is_none() => {
                    self.reserve(entries, self.bytes_of_links())?;
                    self.points[point].links = Some(self.read_links(entries, id)?);
                }
                Record::Vector | Record::Links => {}
            }
        }
        Ok(())
    }

    fn read_links(&mut self, entries: &mut Entries<'_, '_>, id: u32) -> Result<Vec<Vec<u32>>> {
        let bytes = entries.table_get(&self.index.links_key(id))?.unwrap_or_default().to_vec();
        let mut numbers = keys::numbers_in(&bytes);
        let mut lists = Vec::new();
        while let Some(len) = numbers.next() {
            let len_max = numbers.len().min(self.index.shape.capacity(lists.len()));
            if lists.len() > MAX_LEVEL || len as usize > len_max {
                return Err(damaged());
            }
            let list = numbers.by_ref().take(len as usize).map(|id| self.point(entries, id));
            lists.push(list.collect::<Result<_>>()?);
        }
        Ok(lists)
    }

    fn write_links(&self, entries: &mut Entries<'_, '_>, point: u32) -> Result<()> {
        let point = &self.points[point as usize];
        let mut bytes = Vec::with_capacity(self.bytes_of_links());
        for list in point.links.iter().flatten() {
            bytes.extend((list.len() as u32).to_le_bytes());
            bytes.extend(list.iter().flat_map(|&link| self.id(link).to_le_bytes()));
        }
        entries.table_put(&self.index.links_key(point.id), &bytes).map(drop)
    }

    fn bytes_of_links(&self) -> usize {
        8 * self.index.shape.capacity(0)
    }

    fn reserve(&mut self, entries: &mut Entries<'_, '_>, bytes: usize) -> Result<()> {
        entries.reserve(bytes)?;
        self.reserved_bytes += bytes;
        Ok(())
    }
}

impl Nodes for Cache {
    fn codec(&self) -> &Codec {
        &self.index.codec
    }

    fn vector(&self, point: u32) -> Option<&[u64]> {
        let loaded = self.points[point as usize].vector.as_ref();
        if loaded.is_none() {
            self.missing.borrow_mut().push((point, Record::Vector));
        }
        loaded?.as_deref()
    }

    fn links(&self, point: u32, level: usize) -> Option<&[u32]> {
        let loaded = self.points[point as usize].links.as_ref();
        if loaded.is_none() {
            self.missing.borrow_mut().push((point, Record::Links));
        }
        loaded?.get(level).map(Vec::as_slice)
    }

    fn prefetch_links(&self, _: u32, _: usize) {}

    fn is_ready(&self, _: u32) -> bool {
        self.missing.borrow().is_empty()
    }
}
