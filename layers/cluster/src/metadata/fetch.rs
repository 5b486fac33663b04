//! How a node copies a map from its leader: the recent changes, or else the whole map in pages.
//!
//! The leader keeps no state for a copy, so each page may be of a later version than the first. The
//! changes since the first page then make the copy consistent, as applying one twice does no harm.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Catalog;
use crate::wire::map_request::Request;
use crate::wire::{Fetched, LogPoint, MapChange};

/// The history keeps so many entries, however large they are.
const ENTRIES_MIN: usize = 256;
/// An answer ends with the entry that reaches so many changes.
const PAGE_CHANGES: usize = if cfg!(test) { 4 } else { 2048 };

/// The recent changes of a replica.
#[derive(Default)]
pub(super) struct History {
    /// Each with the version before it.
    entries: VecDeque<(LogPoint, Vec<MapChange>)>,
    changes: usize,
}

impl History {
    /// It keeps as many changes as a quarter of the map has keys. So a node that needs the whole map
    /// has missed changes of a like size.
    pub(super) fn push(&mut self, before: &Catalog, changes: Vec<MapChange>) {
        while self.entries.len() >= ENTRIES_MIN
            && self.changes > before.size() / 4
            && let Some((_, oldest)) = self.entries.pop_front()
        {
            self.changes -= oldest.len();
        }
        self.changes += changes.len();
        self.entries.push_back((before.version, changes));
    }

    /// The next changes on the way from `known` to `newest`, if the history has them.
    pub(super) fn since(&self, known: LogPoint, newest: LogPoint) -> Option<Fetched> {
        let mut fetched = Fetched { version: Some(newest), ..Fetched::default() };
        if known == newest {
            return Some(fetched);
        }
        let first = self.entries.iter().rposition(|(before, _)| *before == known)?;
        for (before, changes) in self.entries.range(first..) {
            if fetched.changes.len() >= PAGE_CHANGES {
                fetched.version = Some(*before);
                break;
            }
            fetched.changes.extend_from_slice(changes);
        }
        Some(fetched)
    }
}

/// The page that begins at `start`. The first begins at the empty key.
pub(super) fn page(catalog: &Catalog, start: Bytes) -> Fetched {
    let is_whole = start.is_empty();
    let mut rest = catalog.puts_from(start);
    let changes = rest.by_ref().take(PAGE_CHANGES).collect();
    let next_page = rest.next().map(|change| change.key);
    Fetched { version: Some(catalog.version), is_whole, changes, next_page }
}

/// For a node that takes no pages.
pub(super) fn whole(catalog: &Catalog) -> Fetched {
    let changes = catalog.puts_from(Bytes::new()).collect();
    Fetched { version: Some(catalog.version), is_whole: true, changes, next_page: None }
}

/// The state that follows `known`. `None` if a call fails, or the leader changes between two pages.
pub(super) async fn next_state<F: Future<Output = Option<Fetched>>>(
    known: &Catalog,
    mut ask: impl FnMut(Request) -> F,
) -> Option<Catalog> {
    let first = ask(Request::Fetch(known.version)).await?;
    let mut catalog = if first.is_whole { Catalog::default() } else { known.clone() };
    catalog.version = first.version.unwrap_or_default();
    catalog.change(first.changes);

    let mut newest = catalog.version;
    let mut next_page = first.next_page;
    while let Some(start) = next_page {
        let page = ask(Request::Page(start)).await?;
        newest = page.version.filter(|it| it.term == newest.term && it.index >= newest.index)?;
        catalog.change(page.changes);
        next_page = page.next_page;
    }
    while catalog.version.index < newest.index {
        let missed = ask(Request::Fetch(catalog.version)).await.filter(|it| !it.is_whole)?;
        catalog.version = missed.version.filter(|it| it.term == newest.term)?;
        catalog.change(missed.changes);
    }
    Some(catalog)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[derive(Default)]
    struct Leader {
        catalog: Catalog,
        history: History,
        states: Vec<Catalog>,
    }

    impl Leader {
        fn with_keys(keys: u64) -> Self {
            let mut leader = Self::default();
            leader.catalog.version.term = 1;
            leader.catalog.change((0..keys).map(|key| MapChange::put(key.to_string(), &0u64)));
            leader.states.push(leader.catalog.clone());
            leader
        }

        fn write(&mut self) {
            let index = self.catalog.version.index + 1;
            let put = MapChange::put((index * 7 % 30).to_string(), &index);
            let changes = vec![put, MapChange::remove((index * 11 % 30).to_string())];
            self.history.push(&self.catalog, changes.clone());
            self.catalog.change(changes);
            self.catalog.version.index = index;
            self.states.push(self.catalog.clone());
        }

        fn answer(&self, request: Request) -> Fetched {
            match request {
                Request::Fetch(known) => {
                    let changes = self.history.since(known, self.catalog.version);
                    changes.unwrap_or_else(|| page(&self.catalog, Bytes::new()))
                }
                Request::Page(start) => page(&self.catalog, start),
                _ => unreachable!(),
            }
        }
    }

    #[tokio::test]
    async fn pages_of_a_changing_map_make_a_state_that_it_has_had() {
        let mut leader = Leader::with_keys(30);
        let ask = |request| {
            leader.write();
            let answer = leader.answer(request);
            assert!(answer.changes.len() <= PAGE_CHANGES);
            ready(Some(answer))
        };
        let copy = next_state(&Catalog::default(), ask).await.unwrap();
        assert_eq!(whole(&copy), whole(&leader.states[copy.version.index as usize]));
    }

    #[tokio::test]
    async fn pages_of_two_terms_are_not_mixed() {
        let mut leader = Leader::with_keys(30);
        let ask = |request| {
            leader.catalog.version.term += 1;
            ready(Some(leader.answer(request)))
        };
        assert!(next_state(&Catalog::default(), ask).await.is_none());
    }

    #[test]
    fn a_larger_map_has_a_longer_history() {
        for (keys, is_whole) in [(30, true), (4000, false)] {
            let mut leader = Leader::with_keys(keys);
            let known = leader.catalog.version;
            (0..400).for_each(|_| leader.write());
            assert_eq!(leader.answer(Request::Fetch(known)).is_whole, is_whole);
        }
    }
}
