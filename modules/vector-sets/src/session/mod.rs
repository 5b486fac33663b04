//! [`Session`]: how one command reads and changes the graph of an open set.
//!
//! The algorithms cannot wait for the engine. So they run in steps on a [`View`], and a step that
//! has missed nodes runs again when the session has read them.

mod view;
mod write;

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrokit_module::store::{KeyspaceId, Store};
use ferrokit_module::types::ValueReader;
use ferrokit_module::{Db, Result, pace};
use ferrokit_vectors::graph::{Progress, Walk};

use self::view::OwnNodes;
pub(crate) use self::view::View;
use crate::cache::{Cache, Caches};
use crate::stored::journal::writes_since;
use crate::stored::{Header, Node, Version};

/// A long command hands the nodes that it has read to the cache when they take this much.
const MAX_OWN_BYTES: usize = 1 << 20;
/// A step measures vectors of this many words in about 100 µs.
const WORDS_PER_STEP: usize = 200_000;
/// What a distance costs besides its words.
const WORDS_PER_DISTANCE: usize = 16;
/// Enough work for [`pace`] to look at its clock.
const WORK_PER_STEP: usize = 64;

/// Where a set is.
#[derive(Clone, Copy)]
pub(crate) struct Address<'a> {
    pub(crate) store: &'a Store,
    database: KeyspaceId,
    key: &'a [u8],
}

impl<'a> Address<'a> {
    pub(crate) fn new<'s: 'a>(db: &Db<'s>, key: &'a [u8]) -> Self {
        Self { store: db.store(), database: db.keyspace(), key }
    }
}

/// What a session does with a cache that is ahead of it, as while a transaction is open.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfAhead {
    /// It uses the nodes that are old enough.
    Leave,
    /// It takes the cache back to its own version.
    Rewind,
}

pub(crate) struct Session<'a> {
    store: &'a Store,
    caches: &'a Caches,
    cache: Arc<Cache>,
    /// It has the changes so far, and the version at which the value was opened.
    pub(crate) header: Header,
    own: OwnNodes,
    /// The memory of the nodes that were read since the cache last got them.
    own_bytes: usize,
    changed: BTreeSet<u32>,
}

impl<'a> Session<'a> {
    pub(crate) async fn open(
        address: Address<'a>,
        value: &mut ValueReader<'_>,
        header: Header,
        if_ahead: IfAhead,
    ) -> Result<Self> {
        let Address { store, database, key } = address;
        let caches = Caches::of(store)?;
        let cache = caches.open(&header, || (database, key.into()));
        let is_home = {
            let home = &cache.read().home;
            home.0 == database && *home.1 == *key
        };
        if !is_home {
            cache.write().home = (database, key.into());
        }
        follow(&cache, value, &header, if_ahead).await?;
        let own = OwnNodes::default();
        Ok(Self { store, caches, cache, header, own, own_bytes: 0, changed: BTreeSet::new() })
    }

    /// Runs a step that only reads, as often as it misses nodes.
    pub(crate) async fn look<T>(
        &mut self,
        value: &mut ValueReader<'_>,
        mut step: impl FnMut(&View<'_>) -> T,
    ) -> Result<T> {
        loop {
            let (outcome, missing) = self.attempt(&mut step);
            if missing.is_empty() {
                return Ok(outcome);
            }
            self.load(value, missing).await?;
        }
    }

    /// Advances a walk until it is done.
    pub(crate) async fn walk(
        &mut self,
        value: &mut ValueReader<'_>,
        walk: &mut Walk,
    ) -> Result<()> {
        let work = self.distances_per_step();
        loop {
            let before = walk.measured();
            let (progress, missing) = self.attempt(|view| walk.advance(view, work));
            if progress == Progress::Done {
                return Ok(());
            }
            // A walk that has not moved still needs the nodes that were read for it.
            if walk.measured() > before {
                self.release_if_large();
            }
            if progress == Progress::Paused {
                self.pause().await;
            }
            self.load(value, missing).await?;
        }
    }

    /// How many distances a step should compute.
    pub(crate) fn distances_per_step(&self) -> usize {
        WORDS_PER_STEP / (self.header.codec.words() + WORDS_PER_DISTANCE)
    }

    /// Comes between the steps of a long command.
    pub(crate) async fn rest(&mut self) {
        self.release_if_large();
        self.pause().await;
    }

    /// Ends a session that has changed nothing.
    pub(crate) fn close(mut self) {
        self.release();
    }

    async fn pause(&self) {
        pace::note_work(WORK_PER_STEP);
        self.store.pause().await;
    }

    fn attempt<T>(&self, step: impl FnOnce(&View<'_>) -> T) -> (T, Vec<u32>) {
        let contents = self.cache.read();
        let version = self.header.version;
        let view = View {
            codec: self.header.codec,
            own: &self.own,
            cached: contents.descends_from(version).then_some(&contents.rows),
            behind_at: (contents.version() != version).then_some(version.number),
            missing: Default::default(),
        };
        (step(&view), view.missing.take())
    }

    async fn load(&mut self, value: &mut ValueReader<'_>, mut nodes: Vec<u32>) -> Result<()> {
        nodes.sort_unstable();
        nodes.dedup();
        self.caches.count_misses(nodes.len());
        for number in nodes {
            let node = Node::read(value, &self.header, number).await?;
            self.own_bytes += node.as_ref().map_or(size_of::<Node>(), Node::bytes);
            self.own.insert(number, node);
        }
        Ok(())
    }

    fn release_if_large(&mut self) {
        if self.own_bytes > MAX_OWN_BYTES {
            self.release();
        }
    }

    /// Hands the unchanged nodes to the cache.
    fn release(&mut self) {
        if self.own.len() > self.changed.len() {
            let unchanged = self.own.extract_if(|node, _| !self.changed.contains(node));
            let mut nodes = unchanged.filter_map(|(number, node)| Some((number, node?)));
            self.cache.write().admit(self.header.version, &mut nodes);
            // A cache of another version has taken none.
            nodes.for_each(drop);
        }
        self.caches.make_room(std::mem::take(&mut self.own_bytes));
    }
}

/// Brings a cache to the version of an open value.
pub(crate) async fn follow(
    cache: &Cache,
    value: &mut ValueReader<'_>,
    header: &Header,
    if_ahead: IfAhead,
) -> Result<()> {
    let version = header.version;
    let must_move = |cached: Version| {
        cached != version && (if_ahead == IfAhead::Rewind || cached.number <= version.number)
    };
    if !must_move(cache.read().version()) {
        return Ok(());
    }
    let mut writes = Vec::new();
    if !cache.read().descends_from(version) {
        writes = writes_since(value, version, &|it| cache.read().descends_from(it)).await?;
    }
    let mut contents = cache.write();
    if must_move(contents.version()) {
        contents.move_to(header, &writes);
    }
    Ok(())
}
