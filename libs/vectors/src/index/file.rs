//! The saved form of an index. Numbers are little-endian.
//!
//! ```text
//! index = "FKVI" format:u32 dimensions:u32 kinds:u32 degree:u32 version:u64 slots:u32 slot*
//! slot  = id:u32 levels:u32 [vector] (count:u32 link:u32*){levels}
//! ```
//!
//! A slot without an id has `NONE`. If it has no levels either, it is free, and has no vector.

use std::io::{self, Read, Write};
use std::ops::Range;
use std::sync::Arc;

use bytemuck::{cast_slice, cast_slice_mut};
use ferrokit_spill::Budget;

use super::{Algorithm, Graph, Index, NONE};
use crate::codec::Codec;
use crate::graph::MAX_LEVEL;

const MAGIC: u32 = u32::from_le_bytes(*b"FKVI");
const FORMAT: u32 = 1;

/// Writes an index in steps, between which it may be searched and changed.
///
/// While this exists, the index makes no [plans](Index::plan), so its backlog grows. An id that
/// changes meanwhile may be saved with any of its old and new vectors.
#[derive(Debug)]
pub struct Saving {
    slots: Range<u32>,
    _hold: Arc<()>,
}

impl Saving {
    /// Writes the header.
    pub fn begin(index: &Index, writer: &mut (impl Write + ?Sized)) -> io::Result<Self> {
        writer.write_all(cast_slice(&index.header()))?;
        writer.write_all(&index.graph.as_ref().map_or(0, |graph| graph.version).to_le_bytes())?;
        writer.write_all(&index.slots.count().to_le_bytes())?;
        Ok(Self { slots: 0..index.slots.count(), _hold: Arc::clone(&index.savings) })
    }

    /// Writes up to `vectors` more of the same index, and returns whether all are written.
    pub fn advance(
        &mut self,
        index: &Index,
        writer: &mut (impl Write + ?Sized),
        vectors: usize,
    ) -> io::Result<bool> {
        self.slots
            .by_ref()
            .take(vectors.max(1))
            .try_for_each(|slot| index.save_slot(writer, slot))?;
        Ok(self.slots.is_empty())
    }
}

impl Index {
    /// Writes the index with its backlog, in many small writes, and without a checksum.
    pub fn save(&self, writer: &mut (impl Write + ?Sized)) -> io::Result<()> {
        Saving::begin(self, writer)?.advance(self, writer, usize::MAX).map(drop)
    }

    /// Reads what [`save`](Self::save) has written, and nothing behind it. All ids must be below
    /// `id_limit`.
    ///
    /// # Errors
    /// Those of the reader and the arrays. `InvalidData` if the index has another codec or degree,
    /// or if its structure is damaged. Damage to the numbers of a vector is not noticed.
    pub fn load(
        reader: &mut (impl Read + ?Sized),
        codec: Codec,
        algorithm: Algorithm,
        id_limit: u32,
        budget: &Budget,
    ) -> io::Result<Self> {
        let mut index = Self::new(codec, algorithm, budget);
        require(read_numbers(reader)? == index.header(), "it is of another kind or format")?;
        let [low, high, slots] = read_numbers(reader)?;
        let mut vector = vec![0; codec.words()];
        for _ in 0..slots {
            index.load_slot(reader, id_limit, &mut vector)?;
        }
        if let Some(mut graph) = index.graph.take() {
            require(graph.is_symmetric(slots), "a link has no counterpart")?;
            require(high < 1 << 30, "its version is out of range")?;
            graph.version = u64::from(high) << 32 | u64::from(low);
            graph.entry = index.highest_node(&graph, None);
            index.graph = Some(graph);
        }
        Ok(index)
    }

    fn header(&self) -> [u32; 5] {
        let codec = &self.codec;
        let kinds = [codec.element() as u8, codec.metric() as u8, codec.quantization() as u8, 0];
        let degree = self.graph.as_ref().map_or(0, |graph| graph.shape.degree());
        [MAGIC, FORMAT, codec.dimensions() as u32, u32::from_le_bytes(kinds), degree as u32]
    }

    fn save_slot(&self, writer: &mut (impl Write + ?Sized), slot: u32) -> io::Result<()> {
        let lists = self.graph.as_ref().map(|graph| &graph.lists);
        let id = self.slots.owner(slot);
        let levels = lists.map_or(0, |lists| lists.levels(slot));
        writer.write_all(cast_slice(&[id.unwrap_or(NONE), levels as u32]))?;
        if id.is_some() || levels > 0 {
            writer.write_all(cast_slice(self.slots.vector(slot).unwrap_or_default()))?;
        }
        for links in (0..levels).filter_map(|level| lists?.get(slot, level)) {
            writer.write_all(&(links.len() as u32).to_le_bytes())?;
            writer.write_all(cast_slice(links))?;
        }
        Ok(())
    }

    fn load_slot(
        &mut self,
        reader: &mut (impl Read + ?Sized),
        id_limit: u32,
        vector: &mut [u64],
    ) -> io::Result<()> {
        let [id, levels] = read_numbers(reader)?;
        if id == NONE && levels == 0 {
            let slot = self.slots.append(vector)?;
            self.slots.free(slot);
            return Ok(());
        }
        reader.read_exact(cast_slice_mut(vector))?;
        let slot = self.slots.append(vector)?;
        if id != NONE {
            require(id < id_limit, "an id is out of range")?;
            self.slots.admit(id)?;
            self.slots.own(slot, id);
        }
        let Some(graph) = &mut self.graph else { return require(levels == 0, "it has links") };
        if id == NONE {
            graph.removed.insert(slot);
        }
        graph.load_lists(reader, slot, levels as usize)
    }
}

impl Graph {
    fn load_lists(
        &mut self,
        reader: &mut (impl Read + ?Sized),
        slot: u32,
        levels: usize,
    ) -> io::Result<()> {
        let Some(top) = levels.checked_sub(1) else {
            self.waiting.insert(slot);
            return Ok(());
        };
        require(top <= MAX_LEVEL, "a node has too many levels")?;
        self.lists.add(slot, top)?;
        for level in 0..levels {
            let [count] = read_numbers(reader)?;
            require(count as usize <= self.shape.capacity(level), "a node has too many links")?;
            let mut links = vec![0; count as usize];
            reader.read_exact(cast_slice_mut(&mut links))?;
            self.lists.set(slot, level, &links);
        }
        Ok(())
    }

    /// Whether each link leads to another node, which has the same link, and none is repeated.
    fn is_symmetric(&self, slots: u32) -> bool {
        let is_sound = |node: u32, level: usize| {
            let links = self.lists.get(node, level).unwrap_or_default();
            links.iter().enumerate().all(|(at, &other)| {
                other != node
                    && !links[..at].contains(&other)
                    && self.lists.get(other, level).is_some_and(|back| back.contains(&node))
            })
        };
        (0..slots).all(|node| (0..self.lists.levels(node)).all(|level| is_sound(node, level)))
    }
}

fn read_numbers<const N: usize>(reader: &mut (impl Read + ?Sized)) -> io::Result<[u32; N]> {
    let mut numbers = [0; N];
    reader.read_exact(cast_slice_mut(&mut numbers))?;
    Ok(numbers)
}

fn require(holds: bool, fault: &str) -> io::Result<()> {
    if holds {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, format!("cannot load a vector index: {fault}")))
}
