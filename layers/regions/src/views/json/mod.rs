//! A JSON document, through the [`ElementTree`] of its module.
//!
//! An element is a path of member names. An object is a *branch*, which beats a concurrent leaf.
//! A write also assigns all branches above it. So it survives a concurrent removal of one of them.

mod capture;

use async_trait::async_trait;
use ferrokit_primitives::leb128;
use ferrokit_redis::types::{BRANCH, ElementTree, TypeName, ValueReader, VisitElement};
use ferrokit_redis::{Db, Result};
use foldhash::HashSet;

use super::{Operation, Scanned, Update, View, Written, no_merge};
use crate::crdt::{Bytes, Rank};

/// The type of JSON documents.
pub(super) const JSON_TYPE: TypeName = TypeName::new("ReJSON-RL");

/// Each name repeats those above it, so a small document can have elements of any size.
const LISTED_BYTES_MAX: usize = 512 << 20;
/// What an element takes in memory until it is committed, beside its name and its value.
const ELEMENT_BYTES: usize = 256;
/// The module refuses a deeper element. This bounds the work that a damaged name causes until then.
const DEPTH_MAX: usize = 128;

/// The view of a document.
pub(super) struct Json;

#[async_trait]
impl View for Json {
    async fn capture(&mut self, written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
        capture::capture(written, out).await
    }

    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Bytes>> {
        Document::open(db, key).await?.get(name).await
    }

    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], cursor: &[u8]) -> Result<Scanned> {
        Document::open(db, key).await?.scan(cursor).await
    }

    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>> {
        let document = Document::open(db, key).await?;
        let tree = document.tree;
        let is_childless = |update: &&Update| update.value.as_deref() != Some(BRANCH);
        let childless: HashSet<_> =
            updates.iter().filter(is_childless).map(|it| &*it.name).collect();
        let mut writes: Vec<_> =
            updates.iter().map(|it| (&*it.name, it.value.as_deref())).collect();
        writes.retain(|(name, _)| !ancestors(name).any(|ancestor| childless.contains(ancestor)));
        let repairs = document.remove_left_members(&writes, &childless).await?;
        tree.put(db, key, &writes).await?;
        Ok(repairs)
    }
}

/// A document that is open for reading. It has no elements if its key is absent.
struct Document<'d> {
    key: &'d [u8],
    tree: &'static dyn ElementTree,
    value: Option<ValueReader<'d>>,
    listed_bytes: usize,
}

impl<'d> Document<'d> {
    async fn open(db: &'d mut Db<'_>, key: &'d [u8]) -> Result<Self> {
        let tree = db.store().element_tree(JSON_TYPE)?;
        let tree = tree.ok_or_else(|| no_merge(key, "the documents of this module"))?;
        let value = Box::pin(db.peek_value_of(key, JSON_TYPE)).await?;
        Ok(Self { key, tree, value, listed_bytes: 0 })
    }

    async fn get(&mut self, name: &[u8]) -> Result<Option<Bytes>> {
        let Some(value) = &mut self.value else { return Ok(None) };
        Ok(self.tree.get(value, name).await?.map(Bytes::from_vec))
    }

    async fn is_branch(&mut self, name: &[u8]) -> Result<bool> {
        let Some(value) = &mut self.value else { return Ok(false) };
        self.tree.is_branch(value, name).await
    }

    /// Returns an element and all below it.
    async fn list(&mut self, name: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        let mut elements = Vec::new();
        if let Some(value) = &mut self.value {
            let mut collect = collector(self.key, &mut self.listed_bytes, &mut elements);
            self.tree.visit(value, name, &mut *collect).await?;
        }
        Ok(elements)
    }

    /// The repairs for members that outlive their object. Its removal has followed their writes, but
    /// has not named them. `childless` has the elements that are removed or become leaves.
    async fn remove_left_members(
        mut self,
        writes: &[(&[u8], Option<&[u8]>)],
        childless: &HashSet<&[u8]>,
    ) -> Result<Vec<Operation>> {
        let mut repairs = Vec::new();
        for (name, _) in writes {
            if childless.contains(name) && self.is_branch(name).await? {
                let below = self.list(name).await?.into_iter().map(|(name, _)| name);
                let left = below.filter(|name| !childless.contains(&**name));
                repairs.extend(left.map(|name| Operation::Remove { name }));
            }
        }
        Ok(repairs)
    }

    async fn scan(&mut self, cursor: &[u8]) -> Result<Scanned> {
        let mut scanned = Scanned::default();
        if let Some(value) = &mut self.value {
            let mut collect = collector(self.key, &mut self.listed_bytes, &mut scanned.elements);
            scanned.next = self.tree.scan(value, cursor, &mut *collect).await?.map(Bytes::from_vec);
        }
        Ok(scanned)
    }
}

fn collector<'a>(
    key: &'a [u8],
    listed_bytes: &'a mut usize,
    out: &'a mut Vec<(Bytes, Bytes)>,
) -> Box<VisitElement<'a>> {
    Box::new(move |name, value| {
        *listed_bytes += ELEMENT_BYTES + name.len() + value.len();
        if *listed_bytes > LISTED_BYTES_MAX {
            return Err(no_merge(key, "a change of so many members"));
        }
        out.push((Bytes::from_slice(name), Bytes::from_slice(value)));
        Ok(())
    })
}

/// The names above an element, from the root down.
pub(crate) fn ancestors(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = name;
    let all = std::iter::from_fn(move || {
        let ancestor = name.get(..name.len() - rest.len());
        leb128::take_bytes(&mut rest).and(ancestor)
    });
    all.take(DEPTH_MAX)
}

fn assignment(name: Bytes, value: Bytes) -> Operation {
    let rank = if *value == *BRANCH { Rank::High } else { Rank::Normal };
    Operation::Assign { name, value, rank }
}
