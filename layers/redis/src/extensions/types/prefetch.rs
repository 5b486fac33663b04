//! Tells the engine the pages that the next commands on the values of modules will probably read.
//!
//! A lookup in a large table waits for memory three times: for the engine's index, for the record and
//! for the rest of the page. Those waits overlap if the engine knows several pages at once.

use ferrokit_engine::{Entry, KeyspaceId, ReadOptions};
use smallvec::SmallVec;

use crate::collection::head::Head;
use crate::collection::page_of;
use crate::collection::sections::{STATE, TABLE};
use crate::drafts::{CombinedWrite, OpenWrite, Place};
use crate::layout::header::Header;
use crate::layout::keyspaces::PAGES;
use crate::layout::kind::Kind;
use crate::layout::pages::{PageKey, PageNumber};
use crate::layout::type_name::TypeName;
use crate::store::Store;

/// More pages would push each other out of the processor's nearest caches.
const PAGES_MAX: usize = 64;

impl Store {
    /// Prefetches for commands that each have a key and an item; see
    /// [`likely_entries`](super::ValueType::likely_entries). It does not wait.
    ///
    /// The keys of one pipeline are usually alike. So it stops at the first one that has no pages to
    /// prefetch, and small values cost one read in all.
    pub fn prefetch_entries(&self, keyspace: KeyspaceId, commands: &[[&[u8]; 2]]) {
        let mut pages = SmallVec::<[PageKey; 16]>::new();
        for of_key in commands.chunk_by(|[first, _], [second, _]| first == second) {
            let [key, _] = of_key[0];
            let count_before = pages.len();
            let mut visit = |entry: Entry<'_>| {
                let Some((kind @ Kind::Module(name), _)) = Kind::split(entry.value) else { return };
                let Some(head) = Head::parse(entry.value, entry.value.len(), kind) else { return };
                let state = head.elements_of(STATE).unwrap_or_default();
                let items = of_key.iter().map(|[_, item]| *item);
                let numbers = self.likely_pages(name, &head.header, state, items);
                pages.extend(numbers.iter().map(|number| number.key(head.header.id)));
            };
            drop(self.engine().get_with(keyspace, key, &ReadOptions::APPLIED, &mut visit));
            if pages.len() == count_before || pages.len() >= PAGES_MAX {
                break;
            }
        }
        let keys: SmallVec<[&[u8]; 16]> = pages.iter().map(|key| &**key).collect();
        self.engine().prefetch(PAGES, &keys);
    }

    /// The buckets that commands with these items probably read in the value of a module.
    fn likely_pages<'a>(
        &self,
        name: TypeName,
        header: &Header,
        state: &[u8],
        items: impl Iterator<Item = &'a [u8]>,
    ) -> SmallVec<[PageNumber; 16]> {
        let mut numbers = SmallVec::new();
        let buckets @ 1.. = header.sections[TABLE.0].shape else { return numbers };
        let Ok(registered) = self.types().named(name) else { return numbers };
        let items: SmallVec<[_; 16]> = items.collect();
        let mut note = |key: &[u8]| {
            if numbers.len() < PAGES_MAX {
                numbers.push(page_of(key, header.seed, buckets));
            }
        };
        registered.methods.likely_entries(state, &items, &mut note);
        numbers
    }
}

impl CombinedWrite {
    /// Tells the engine the buckets that the next commands will probably read, so that their cache
    /// misses overlap. Each item has the first and the last argument behind a command's key.
    pub fn prefetch<'a>(&self, store: &Store, commands: impl Iterator<Item = [&'a [u8]; 2]>) {
        let (Some(OpenWrite { kind: Kind::Module(name), .. }), Some(draft)) =
            (&self.open, &self.draft)
        else {
            return self.prefetch_members(store, commands);
        };
        let state = draft.bytes(Place::Section(STATE));
        let items = commands.map(|[first, _]| first);
        self.prefetch_pages(store, store.likely_pages(*name, &draft.header, state, items));
    }
}
