//! The union of the lists of a term in one part.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io;

use super::lists::WeightedList;
use crate::part::{Doc, END, Postings};
use crate::task::Pacer;

/// The work of opening a list.
const OPENING: usize = 40;

pub(super) struct Cursor<'a> {
    doc: Doc,
    /// Each with the weight of its field.
    lists: Vec<(Postings<'a>, f64)>,
    /// The lists that are at `doc`.
    current: Vec<usize>,
    /// The lists that are further on.
    ahead: BinaryHeap<Reverse<(Doc, usize)>>,
}

impl<'a> Cursor<'a> {
    pub(super) async fn open(
        lists: &'a [WeightedList<'a>],
        with_positions: bool,
        pacer: &mut Pacer,
    ) -> io::Result<Self> {
        let mut cursor =
            Self { doc: END, lists: Vec::new(), current: Vec::new(), ahead: BinaryHeap::new() };
        for (index, WeightedList { list, weight }) in lists.iter().enumerate() {
            let postings = list.open(with_positions)?;
            cursor.ahead.push(Reverse((postings.doc(), index)));
            cursor.lists.push((postings, *weight));
            pacer.spend(OPENING).await;
        }
        cursor.seek_all(0);
        Ok(cursor)
    }

    /// Moves to the first document from `target` on, unless it is there or further.
    #[inline(always)]
    pub(super) fn seek(&mut self, target: Doc) -> Doc {
        if self.doc < target {
            match &mut self.lists[..] {
                [(only, _)] => self.doc = only.seek(target),
                _ => self.seek_all(target),
            }
        }
        self.doc
    }

    fn seek_all(&mut self, target: Doc) {
        for index in self.current.drain(..) {
            self.ahead.push(Reverse((self.lists[index].0.seek(target), index)));
        }
        while let Some(mut head) = self.ahead.peek_mut().filter(|head| head.0.0 < target) {
            let Reverse((doc, index)) = &mut *head;
            *doc = self.lists[*index].0.seek(target);
        }
        self.doc = self.ahead.peek().map_or(END, |head| head.0.0);
        while let Some(head) = self.ahead.peek_mut().filter(|head| head.0.0 == self.doc) {
            let Reverse((_, index)) = PeekMut::pop(head);
            self.current.push(index);
        }
    }

    /// The number of lists that have the current document.
    #[inline]
    pub(super) fn width(&self) -> usize {
        self.current.len()
    }

    /// The weighted frequency in the current document.
    #[inline]
    pub(super) fn frequency(&self) -> f64 {
        let of_list =
            |(postings, weight): &(Postings<'_>, f64)| weight * f64::from(postings.frequency());
        match &self.lists[..] {
            [only] => of_list(only),
            lists => self.current.iter().map(|&index| of_list(&lists[index])).sum(),
        }
    }

    /// Puts the positions in the current document into `output`, in order.
    #[inline]
    pub(super) fn positions(&mut self, output: &mut Vec<u32>) {
        output.clear();
        for &index in &self.current {
            self.lists[index].0.append_positions(output);
        }
        if self.current.len() > 1 {
            output.sort_unstable();
            output.dedup();
        }
    }
}
