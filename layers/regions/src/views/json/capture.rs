//! Turns the changes of a document into operations.
//!
//! The changes only say which elements to look at. The documents before and after the commit have
//! the rest, so a value that came in many steps is assigned once.

use ferrokit_redis::Result;
use ferrokit_redis::types::{BRANCH, ElementEdit};
use foldhash::{HashMap, HashSet};

use super::{Document, ancestors, assignment};
use crate::crdt::{Amount, Arithmetic, Bytes, Time};
use crate::views::{Operation, Written, no_merge};

const ROOT: &[u8] = &[];

pub(super) async fn capture(mut written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
    let key = written.key;
    let store = written.before.store();
    let after = written.after.as_mut().ok_or_else(|| no_merge(key, "this write"))?;
    let mut after = Document::open(after, key).await?;
    if written.is_new {
        return assign_all(&mut after, out).await;
    }
    let edits = written.changes.iter().map(|change| after.tree.edit_of(change));
    let edits = edits.collect::<Result<Vec<_>>>()?;
    let replaced = edits.iter().filter(|(_, edit)| *edit == ElementEdit::Replace);
    let replaced: HashSet<&[u8]> = replaced.map(|(name, _)| name.as_slice()).collect();
    if replaced.contains(ROOT) {
        out.push(Operation::Clear);
        return assign_all(&mut after, out).await;
    }
    let mut by_name = HashMap::<&[u8], Vec<&ElementEdit<'_>>>::default();
    for (name, edit) in &edits {
        by_name.entry(name).or_default().push(edit);
    }
    let before = Document::open(&mut written.before, key).await?;
    let mut capture =
        Capture { before, after, time: written.stamp.time, asserted: HashSet::default(), out };
    for (name, _) in &edits {
        let Some(edits) = by_name.remove(name.as_slice()) else { continue };
        if !ancestors(name).any(|ancestor| replaced.contains(ancestor)) {
            capture.edit(name, &edits).await?;
        }
        store.pause().await;
    }
    Ok(())
}

async fn assign_all(document: &mut Document<'_>, out: &mut Vec<Operation>) -> Result<()> {
    let elements = document.list(ROOT).await?;
    out.extend(elements.into_iter().map(|(name, value)| assignment(name, value)));
    Ok(())
}

struct Capture<'c, 'b, 'a> {
    before: Document<'b>,
    after: Document<'a>,
    time: Time,
    /// The branches that this commit has assigned for their members.
    asserted: HashSet<Bytes>,
    out: &'c mut Vec<Operation>,
}

impl Capture<'_, '_, '_> {
    /// Adds the operations for all edits of one element.
    async fn edit(&mut self, name: &[u8], edits: &[&ElementEdit<'_>]) -> Result<()> {
        if edits.contains(&&ElementEdit::Replace) {
            return self.replace(name).await;
        }
        // The old value is missing if the key has expired since the command has read it.
        let Some(old) = self.before.get(name).await? else { return self.replace(name).await };
        let new = self.after.get(name).await?.unwrap_or_default();
        let Some(additions) = self.additions(name, edits, old, new) else {
            return self.replace(name).await;
        };
        self.assert_ancestors(name);
        self.out.extend(additions);
        Ok(())
    }

    /// The operations for appends and increments, or `None` if they do not explain the new value.
    fn additions(
        &self,
        name: &[u8],
        edits: &[&ElementEdit<'_>],
        mut old: Bytes,
        new: Bytes,
    ) -> Option<Vec<Operation>> {
        let add =
            |amount, old, new| Operation::Add { name: name.into(), amount, old: Some(old), new };
        if !old.starts_with(b"[") {
            let sum = Amount::between(Arithmetic::Json, Some(&old), &new)?;
            return Some(vec![add(sum, old, new)]);
        }
        let mut additions = Vec::new();
        let items: Vec<&[u8]> = edits.iter().copied().flat_map(items_of).copied().collect();
        if !items.is_empty() {
            let items = Amount::items(self.time, &items);
            if !edits.contains(&&ElementEdit::Increment) {
                return Some(vec![add(items, old, new)]);
            }
            let longer = items.apply(Bytes::from_slice(&old))?;
            additions.push(add(items, old, Bytes::from_slice(&longer)));
            old = longer;
        }
        if old != new {
            additions.push(add(Amount::within_array(&old, &new)?, old, new));
        }
        Some(additions)
    }

    async fn replace(&mut self, name: &[u8]) -> Result<()> {
        let new = self.after.list(name).await?;
        if self.before.is_branch(name).await? {
            let kept: HashSet<&Bytes> = new.iter().map(|(name, _)| name).collect();
            let old = self.before.list(name).await?;
            let gone = old.into_iter().filter(|(name, _)| !kept.contains(name));
            self.out.extend(gone.map(|(name, _)| Operation::Remove { name }));
        } else if new.is_empty() {
            self.out.push(Operation::Remove { name: name.into() });
        }
        // A removal must not bring back an object that another region has removed.
        if !new.is_empty() {
            self.assert_ancestors(name);
        }
        self.out.extend(new.into_iter().map(|(name, value)| assignment(name, value)));
        Ok(())
    }

    fn assert_ancestors(&mut self, name: &[u8]) {
        for ancestor in ancestors(name) {
            if self.asserted.insert(ancestor.into()) {
                self.out.push(assignment(ancestor.into(), BRANCH.into()));
            }
        }
    }
}

fn items_of<'e>(edit: &'e ElementEdit<'e>) -> &'e [&'e [u8]] {
    if let ElementEdit::Append(items) = edit { items } else { &[] }
}
