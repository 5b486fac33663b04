//! [`SkipList`]: the keys of a memtable in order (Pugh, CACM 1990).

use super::links::{LEVEL_0, LEVELS, height_of};
use super::raw::Node;
use crate::records::key::compare_keys;

/// The key nodes of a memtable, by their anchor.
#[derive(Clone, Copy)]
pub(super) struct SkipList<'m>(pub(super) Node<'m>);

/// The last node before some key on each level. Later inserts may come between them and the key.
pub(super) struct Gap<'m>([Node<'m>; LEVELS]);

impl<'m> SkipList<'m> {
    /// The last node for which `is_before` holds.
    pub(super) fn last_before(self, is_before: impl Fn(Node<'m>) -> bool) -> Option<Node<'m>> {
        Some(self.descend(is_before, |_, _| {})).filter(|last| *last != self.0)
    }

    /// The first node for which `is_before` does not hold.
    pub(super) fn seek(self, is_before: impl Fn(Node<'m>) -> bool) -> Option<Node<'m>> {
        let mut next = self.descend(&is_before, |_, _| {}).next(LEVEL_0);
        // Other threads may have inserted nodes since the search.
        while let Some(passed) = next.filter(|next| is_before(*next)) {
            next = passed.next(LEVEL_0);
        }
        next
    }

    pub(super) fn gap_of(self, key: &[u8]) -> Gap<'m> {
        let mut gap = Gap([self.0; LEVELS]);
        self.descend(|next| is_before(next, key), |level, last| gap.set(level, last));
        gap
    }

    /// On each level it goes on while `is_before` holds, and `note` gets the last node. Returns the
    /// last node on level 0.
    fn descend(
        self,
        is_before: impl Fn(Node<'m>) -> bool,
        mut note: impl FnMut(usize, Node<'m>),
    ) -> Node<'m> {
        let mut last = self.0;
        // The node that ended the search on the level above often ends it on this level, too.
        let mut behind = None;
        for level in (0..LEVELS).rev() {
            while let Some(next) = last.next(LEVEL_0 + level) {
                if level > 0 {
                    // Prefetch the next node on the level below, in case the search continues
                    // there.
                    last.prefetch_next(LEVEL_0 + level - 1);
                }
                if Some(next) == behind || !is_before(next) {
                    behind = Some(next);
                    break;
                }
                last = next;
            }
            note(level, last);
        }
        last
    }
}

impl<'m> Gap<'m> {
    #[inline]
    fn set(&mut self, level: usize, last: Node<'m>) {
        if let Some(slot) = self.0.get_mut(level) {
            *slot = last;
        }
    }

    /// Links a key node, unless the list has its key. Returns the node that has it then.
    pub(super) fn insert(&self, node: Node<'m>) -> Option<Node<'m>> {
        let key = node.key();
        // Linked from the lowest level up: a reader that finds the node on a level finds it on all
        // levels below.
        for (link, last) in (LEVEL_0..).zip(&self.0).take(height_of(node.sequence())) {
            let mut last = *last;
            loop {
                let next = last.next(link);
                match next.map(|next| (next, compare_keys(next.key(), key))) {
                    Some((passed, order)) if order.is_lt() => last = passed,
                    Some((same, order)) if order.is_eq() => return Some(same),
                    _ => {
                        node.set_next(link, next);
                        if last.insert_next(link, next, node) {
                            break;
                        }
                    }
                }
            }
        }
        None
    }
}

/// A search for the [`Gap`] of a key, in steps. Each step ends with a prefetch, so the cache misses
/// of searches that take turns overlap.
pub(super) struct Search<'m> {
    pub(super) gap: Gap<'m>,
    /// The levels whose last node is not known yet.
    levels_left: usize,
    last: Node<'m>,
    /// The node that ended the search on the level above.
    behind: Option<Node<'m>>,
    /// The node after `last`, which the previous step has prefetched.
    fetched: Option<Node<'m>>,
}

impl<'m> Search<'m> {
    pub(super) fn new(SkipList(head): SkipList<'m>) -> Self {
        let gap = Gap([head; LEVELS]);
        Self { gap, levels_left: LEVELS, last: head, behind: None, fetched: None }
    }

    /// Returns whether a further step is needed.
    #[inline]
    pub(super) fn step(&mut self, key: &[u8]) -> bool {
        match self.fetched.take() {
            Some(next) if is_before(next, key) => self.last = next,
            Some(next) => self.behind = Some(next),
            None => {}
        }
        while let Some(level) = self.levels_left.checked_sub(1) {
            self.fetched = self.last.next(LEVEL_0 + level).filter(|it| Some(*it) != self.behind);
            if let Some(next) = self.fetched {
                next.prefetch();
                return true;
            }
            self.gap.set(level, self.last);
            self.levels_left = level;
        }
        false
    }
}

#[inline]
pub(super) fn is_before(node: Node<'_>, key: &[u8]) -> bool {
    compare_keys(node.key(), key).is_lt()
}
