//! Finds and lists the elements of a document.

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::types::{BRANCH, ValueReader, VisitElement};
use ferrokit_primitives::leb128;

use super::{is_object, steps_of};
use crate::pacer::Pacer;
use crate::refusals::DAMAGED;
use crate::stored::whole::Recursive;
use crate::stored::{State, child, is_self_contained, load, objects};
use crate::value::packed::Pairs;
use crate::value::{Layout, print_paced};

/// A step of a scan ends after so many bytes. A smaller document takes one step, and so keeps the
/// order of its members.
const SCAN_BYTES: usize = 64 << 10;

/// Returns the stored value of an element.
pub(super) async fn find(reader: &mut ValueReader<'_>, name: &[u8]) -> Result<Option<Bytes>> {
    let Some(state) = State::parse(reader.state())? else { return Ok(None) };
    let mut stored = Bytes::copy_from_slice(state.root);
    for step in steps_of(name)? {
        let Some(next) = child(reader, &stored, &step).await? else { return Ok(None) };
        stored = next;
    }
    Ok(Some(stored))
}

/// Returns the value of the element that has this stored value.
pub(super) async fn value_of(reader: &mut ValueReader<'_>, stored: &[u8]) -> Result<Vec<u8>> {
    if is_object(stored) {
        return Ok(BRANCH.to_vec());
    }
    let leaf = load(reader, stored).await?;
    print_paced(&leaf.0, Layout::default()).await
}

/// A way through the elements of a document.
pub(super) struct Walk<'w, 'c> {
    reader: &'w mut ValueReader<'c>,
    visit: &'w mut VisitElement<'w>,
    /// The present element.
    name: Vec<u8>,
    visited_bytes: usize,
    pacer: Pacer,
}

impl<'w, 'c> Walk<'w, 'c> {
    pub(super) fn new(
        reader: &'w mut ValueReader<'c>,
        name: &[u8],
        visit: &'w mut VisitElement<'w>,
    ) -> Self {
        Self { reader, visit, name: name.to_vec(), visited_bytes: 0, pacer: Pacer::default() }
    }

    /// Visits the present element and all below it, in the order of the document.
    pub(super) fn visit_all<'a>(&'a mut self, stored: &'a [u8]) -> Recursive<'a, ()> {
        Box::pin(async move {
            self.visit_one(stored).await?;
            if !is_object(stored) {
                return Ok(());
            }
            let parent_len = self.name.len();
            let members = objects::members(self.reader, stored).await?;
            for (label, member) in Pairs(&members) {
                leb128::push_bytes(&mut self.name, label);
                self.visit_all(member).await?;
                self.name.truncate(parent_len);
            }
            Ok(())
        })
    }

    /// One step of a scan from the root. A cursor is the name of the next element. Members come in
    /// the order of their names, because no write changes that.
    pub(super) async fn scan(mut self, cursor: &[u8]) -> Result<Option<Vec<u8>>> {
        let state = State::parse(self.reader.state())?.ok_or(DAMAGED)?;
        let root = state.root.to_vec();
        if state.document_bytes() <= SCAN_BYTES {
            return self.visit_all(&root).await.map(|()| None);
        }
        let is_complete = self.scan_from(&root, cursor).await?;
        Ok((!is_complete).then_some(self.name))
    }

    /// The cursor is relative to the present element. Returns `false` if the step has ended.
    fn scan_from<'a>(&'a mut self, stored: &'a [u8], mut cursor: &'a [u8]) -> Recursive<'a, bool> {
        Box::pin(async move {
            if !is_object(stored) || is_self_contained(stored) {
                return self.visit_all(stored).await.map(|()| true);
            }
            if cursor.is_empty() {
                self.visit_one(stored).await?;
            }
            let parent_len = self.name.len();
            let first = leb128::take_bytes(&mut cursor).unwrap_or_default();
            let mut least = first.to_vec();
            while let Some((label, member)) =
                objects::member_from(self.reader, stored, &least).await?
            {
                leb128::push_bytes(&mut self.name, &label);
                let below = if label == first { cursor } else { &[] };
                if self.visited_bytes >= SCAN_BYTES || !self.scan_from(&member, below).await? {
                    return Ok(false);
                }
                self.name.truncate(parent_len);
                least = label;
                least.push(0);
            }
            Ok(true)
        })
    }

    async fn visit_one(&mut self, stored: &[u8]) -> Result<()> {
        let value = value_of(self.reader, stored).await?;
        let bytes = self.name.len() + value.len();
        self.visited_bytes += bytes;
        self.pacer.spend(bytes).await;
        (self.visit)(&self.name, &value)
    }
}
