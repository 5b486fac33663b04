//! [`Editor`]: a document that is open for changes.

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::work::Holding;
use smallvec::SmallVec;

use super::entries::Id;
use super::{Edit, State, arrays, child};
use crate::limits::DOCUMENT_BYTES_MAX;
use crate::pacer::Pacer;
use crate::path::{Step, resolve_index};
use crate::refusals::{DAMAGED, TOO_LARGE};

/// Its changes count after [`finish`](Self::finish) and the commit of the writer.
pub(crate) struct Editor<'e, 'c> {
    writer: &'e mut ValueWriter<'c>,
    next_id: Id,
    entry_bytes: usize,
    /// A document that regions have merged can be above the limit. Commands may then shrink it.
    pub(super) bytes_max: usize,
    /// `None` for an absent key.
    root: Option<Bytes>,
    is_modified: bool,
    pacer: Pacer,
    /// That of the locations to change.
    pub(crate) memory: Holding,
}

/// A stored value with the way to it. Any other change of the document invalidates it.
pub(crate) struct Spot<'s> {
    /// From the root down.
    pub(crate) steps: &'s [Step],
    /// The stored value from which each step begins.
    pub(super) parents: SmallVec<[Bytes; 3]>,
    pub(crate) value: Bytes,
}

impl<'e, 'c> Editor<'e, 'c> {
    pub(crate) fn new(writer: &'e mut ValueWriter<'c>) -> Result<Self> {
        let state = State::parse(writer.state())?;
        Ok(Self {
            next_id: state.map(|it| it.next_id).unwrap_or_default(),
            entry_bytes: state.map_or(0, |it| it.entry_bytes),
            bytes_max: state.map_or(0, State::document_bytes).max(DOCUMENT_BYTES_MAX),
            root: state.map(|it| Bytes::copy_from_slice(it.root)),
            is_modified: false,
            pacer: Pacer::default(),
            memory: Holding::default(),
            writer,
        })
    }

    pub(crate) fn reader(&mut self) -> &mut ValueReader<'c> {
        self.writer
    }

    pub(super) fn writer(&mut self) -> &mut ValueWriter<'c> {
        self.writer
    }

    pub(crate) fn root(&self) -> Option<&Bytes> {
        self.root.as_ref()
    }

    pub(crate) fn document_bytes(&self) -> usize {
        self.root.as_ref().map_or(0, Bytes::len) + self.entry_bytes
    }

    /// Replaces the whole document by a packed value. The old one is not read.
    pub(crate) async fn set_root(&mut self, value: &[u8]) -> Result<()> {
        if self.entry_bytes > 0 {
            Box::pin(self.writer.tree_remove_range(0..self.writer.tree_len())).await?;
            self.entry_bytes = 0;
        }
        self.root = Some(self.store(value.into()).await?.into_owned().into());
        self.is_modified = true;
        Ok(())
    }

    /// Follows steps from the root. Returns `None` if the document has no such value.
    pub(crate) async fn find<'s>(&mut self, steps: &'s [Step]) -> Result<Option<Spot<'s>>> {
        let Some(mut value) = self.root.clone() else { return Ok(None) };
        let mut parents = SmallVec::new();
        for step in steps {
            // Each change begins here, and copies the values on its way.
            self.pacer.spend(value.len() / 8 + 64).await;
            let Some(next) = child(self.writer, &value, step).await? else { return Ok(None) };
            parents.push(std::mem::replace(&mut value, next));
        }
        Ok(Some(Spot { steps, parents, value }))
    }

    /// Puts a stored value in the place of another, which is not freed.
    pub(crate) async fn put(&mut self, spot: &Spot<'_>, value: Vec<u8>) -> Result<()> {
        self.put_below(&spot.parents, spot.steps, value).await
    }

    /// Replaces a value by a packed one, and describes that.
    pub(crate) async fn replace(&mut self, spot: &Spot<'_>, value: &[u8]) -> Result<()> {
        self.describe(spot, Edit::Set(value)).await?;
        self.free(&spot.value).await?;
        let stored = self.store(value.into()).await?;
        self.put(spot, stored.into_owned()).await
    }

    /// Gives an object a new member with a packed value, and describes that.
    pub(crate) async fn add_member(
        &mut self,
        object: &Spot<'_>,
        name: &Bytes,
        value: &[u8],
    ) -> Result<()> {
        let step = Step::Name(name.clone());
        self.describe_child(object, (&step, None), Edit::Set(value)).await?;
        let stored = self.store(value.into()).await?;
        let changed = self.put_member(&object.value, name, &stored).await?;
        self.put(object, changed).await
    }

    /// Removes a value from its parent, and frees it.
    pub(crate) async fn remove(&mut self, spot: &Spot<'_>) -> Result<()> {
        let (parent, ancestors) = spot.parents.split_last().ok_or(DAMAGED)?;
        self.free(&spot.value).await?;
        let parent = match &spot.steps[ancestors.len()] {
            Step::Name(name) => self.remove_member(parent, name).await?,
            Step::Index(index) => self.replace_element(parent, *index, &[]).await?,
        };
        self.put_below(ancestors, spot.steps, parent).await
    }

    /// Changes the parents from the last one up, until one stays as it is.
    async fn put_below(
        &mut self,
        parents: &[Bytes],
        steps: &[Step],
        mut value: Vec<u8>,
    ) -> Result<()> {
        self.is_modified = true;
        for (parent, step) in parents.iter().zip(steps).rev() {
            value = match step {
                Step::Name(name) => self.put_member(parent, name, &value).await?,
                Step::Index(index) => self.replace_element(parent, *index, &value).await?,
            };
            if value == *parent {
                return Ok(());
            }
        }
        self.root = Some(value.into());
        Ok(())
    }

    async fn replace_element(&mut self, array: &[u8], index: i64, with: &[u8]) -> Result<Vec<u8>> {
        let index = resolve_index(index, arrays::len(array)).ok_or(DAMAGED)?;
        Box::pin(self.splice(array, index..index + 1, with)).await
    }

    /// Writes the state.
    pub(crate) fn finish(self) -> Result<()> {
        if self.document_bytes() > self.bytes_max {
            return Err(TOO_LARGE);
        }
        if let Some(root) = self.root.as_ref().filter(|_| self.is_modified) {
            let state = State { next_id: self.next_id, entry_bytes: self.entry_bytes, root };
            self.writer.set_state(&state.encode());
            self.writer.mark_modified();
        }
        Ok(())
    }

    pub(super) fn new_id(&mut self) -> Id {
        let id = self.next_id;
        self.next_id = id.next();
        id
    }

    /// Stores an entry. `old_len` is the length of the value that it replaces.
    pub(super) async fn put_entry(
        &mut self,
        key: &[u8],
        old_len: Option<usize>,
        value: &[u8],
    ) -> Result<()> {
        self.forget_entry_bytes(old_len.map_or(0, |len| key.len() + len));
        self.entry_bytes += key.len() + value.len();
        // One command can store a value in many places, so this cannot wait for its end.
        if self.entry_bytes > self.bytes_max {
            return Err(TOO_LARGE);
        }
        Box::pin(self.writer.tree_put(key, value)).await.map(drop)
    }

    /// Removes an entry whose value has this length.
    pub(super) async fn remove_entry(&mut self, key: &[u8], len: usize) -> Result<()> {
        self.forget_entry_bytes(key.len() + len);
        Box::pin(self.writer.tree_remove(key)).await.map(drop)
    }

    /// Removes the `count` entries of an id, whose keys and values have so many bytes.
    pub(super) async fn remove_entries(
        &mut self,
        id: Id,
        count: usize,
        bytes: usize,
    ) -> Result<()> {
        self.forget_entry_bytes(bytes);
        let first = self.writer.tree_rank(&id.0).await?;
        Box::pin(self.writer.tree_remove_range(first..first + count)).await
    }

    fn forget_entry_bytes(&mut self, bytes: usize) {
        debug_assert!(bytes <= self.entry_bytes);
        self.entry_bytes = self.entry_bytes.saturating_sub(bytes);
    }
}
