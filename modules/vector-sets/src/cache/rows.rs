//! [`Rows`]: some nodes of one set, laid out for walks.

use std::io;

use ferrokit_spill::{Array, Budget};
use ferrokit_vectors::Vector;
use ferrokit_vectors::graph::prefetch;

use crate::stored::{Attributes, Header, Links, NONE, Node};

const NODES_PER_PAGE: usize = 128;

/// Each node has a row, and the rows have no gaps.
pub(crate) struct Rows {
    /// The row of each node. A page is made when it first has one.
    pages: Vec<Option<Box<[u32; NODES_PER_PAGE]>>>,
    vector_words: usize,
    vectors: Array<u64>,
    /// For each row a count, and room for the links of level 0.
    ground: Array<u32>,
    ground_size: usize,
    details: Vec<Details>,
    /// The memory of pages, and what details point to.
    boxed_bytes: usize,
}

/// What a walk seldom needs of a node.
pub(crate) struct Details {
    pub(crate) node: u32,
    /// The node is known to be as it is from the version with this number on.
    pub(crate) since: u64,
    pub(crate) name: Box<[u8]>,
    pub(crate) attributes: Attributes,
    /// For each level from 1 up a count, and so many links.
    upper: Box<[u32]>,
}

impl Details {
    fn boxed_bytes(&self) -> usize {
        let allocation = |bytes: usize| bytes.next_multiple_of(16);
        let attributes = self.attributes.short().map_or(0, <[u8]>::len);
        allocation(self.name.len()) + allocation(attributes) + allocation(4 * self.upper.len())
    }
}

impl Rows {
    pub(super) fn new(header: &Header) -> Self {
        // The arrays are for their huge pages. The cache counts only what they use.
        let budget = Budget::unlimited();
        Self {
            pages: Vec::new(),
            vector_words: header.codec.words(),
            vectors: Array::new(&budget),
            ground: Array::new(&budget),
            ground_size: 1 + header.shape().capacity(0),
            details: Vec::new(),
            boxed_bytes: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.details.len()
    }

    pub(super) fn bytes(&self) -> usize {
        let arrays = size_of_val(&*self.vectors) + size_of_val(&*self.ground);
        arrays + size_of_val(&*self.details) + size_of_val(&*self.pages) + self.boxed_bytes
    }

    #[inline]
    pub(crate) fn row_of(&self, node: u32) -> Option<usize> {
        let page = self.pages.get(node as usize / NODES_PER_PAGE)?.as_ref()?;
        let row = page[node as usize % NODES_PER_PAGE];
        (row != NONE).then_some(row as usize)
    }

    #[inline]
    pub(crate) fn vector(&self, row: usize) -> &[u64] {
        &self.vectors[row * self.vector_words..][..self.vector_words]
    }

    #[inline]
    pub(crate) fn links(&self, row: usize, level: usize) -> Option<&[u32]> {
        let mut lists = &self.ground[row * self.ground_size..];
        if level > 0 {
            lists = &self.details[row].upper;
            for _ in 1..level {
                lists = &lists[1 + *lists.first()? as usize..];
            }
        }
        let (&count, links) = lists.split_first()?;
        Some(&links[..count as usize])
    }

    #[inline]
    pub(crate) fn prefetch_links(&self, row: usize, level: usize) {
        if level == 0 {
            prefetch(&self.ground[row * self.ground_size..][..self.ground_size]);
        } else {
            self.prefetch_details(row);
        }
    }

    #[inline]
    pub(crate) fn prefetch_details(&self, row: usize) {
        prefetch(&self.details[row..=row]);
    }

    #[inline]
    pub(crate) fn details(&self, row: usize) -> &Details {
        &self.details[row]
    }

    pub(crate) fn to_node(&self, row: usize) -> Node {
        let details = &self.details[row];
        let lists = (0..).map_while(|level| self.links(row, level)).map(<[u32]>::to_vec).collect();
        Node {
            vector: Vector::from(self.vector(row)),
            name: details.name.clone(),
            links: Links { lists, attributes: details.attributes.clone() },
        }
    }

    /// Adds or replaces a node. After an error it is absent.
    pub(super) fn put(&mut self, number: u32, node: Node, since: u64) -> io::Result<()> {
        let Node { vector, name, links: Links { lists, attributes } } = node;
        let mut lists = lists.into_iter();
        let ground = lists.next().unwrap_or_default();
        let upper = lists.flat_map(|links| [links.len() as u32].into_iter().chain(links)).collect();
        let details = Details { node: number, since, name, attributes, upper };
        let boxed_bytes = details.boxed_bytes();
        let row = match self.row_of(number) {
            Some(row) => {
                self.boxed_bytes -=
                    std::mem::replace(&mut self.details[row], details).boxed_bytes();
                row
            }
            None => self.append(details)?,
        };
        self.boxed_bytes += boxed_bytes;
        self.vectors[row * self.vector_words..][..self.vector_words].copy_from_slice(&vector);
        let block = &mut self.ground[row * self.ground_size..][..self.ground_size];
        block[0] = ground.len() as u32;
        block[1..][..ground.len()].copy_from_slice(&ground);
        Ok(())
    }

    pub(super) fn remove(&mut self, node: u32) {
        if let Some(row) = self.row_of(node) {
            self.remove_row(row);
        }
    }

    /// The last row takes its place.
    pub(super) fn remove_row(&mut self, row: usize) {
        let last = self.len() - 1;
        self.set_row(self.details[last].node, row as u32);
        let removed = self.details.swap_remove(row);
        self.set_row(removed.node, NONE);
        self.boxed_bytes -= removed.boxed_bytes();
        self.vectors.copy_within(last * self.vector_words.., row * self.vector_words);
        self.vectors.truncate(last * self.vector_words);
        self.ground.copy_within(last * self.ground_size.., row * self.ground_size);
        self.ground.truncate(last * self.ground_size);
    }

    /// Gives back the memory of removed rows, once that is much.
    pub(super) fn shrink(&mut self) {
        if self.vectors.capacity() / 4 * 3 > self.vectors.len() {
            // An array that cannot shrink stays as it is.
            let _ = self.vectors.shrink_to_fit();
            let _ = self.ground.shrink_to_fit();
            self.details.shrink_to_fit();
        }
    }

    fn append(&mut self, details: Details) -> io::Result<usize> {
        let row = self.len();
        self.ground.reserve(self.ground_size)?;
        self.vectors.resize((row + 1) * self.vector_words, 0)?;
        self.ground.resize((row + 1) * self.ground_size, 0)?;
        self.set_row(details.node, row as u32);
        self.details.push(details);
        Ok(row)
    }

    fn set_row(&mut self, node: u32, row: u32) {
        const PAGE_BYTES: usize = 4 * NODES_PER_PAGE;

        let index = node as usize / NODES_PER_PAGE;
        if index >= self.pages.len() {
            self.pages.resize(index + 1, None);
        }
        let page = self.pages[index].get_or_insert_with(|| {
            self.boxed_bytes += PAGE_BYTES;
            Box::new([NONE; NODES_PER_PAGE])
        });
        page[node as usize % NODES_PER_PAGE] = row;
        if row == NONE && page.iter().all(|&row| row == NONE) {
            self.pages[index] = None;
            self.boxed_bytes -= PAGE_BYTES;
        }
    }
}
