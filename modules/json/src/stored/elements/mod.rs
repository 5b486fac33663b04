//! A document as a tree of elements, which regions merge.
//!
//! The labels are the names of members. An object is a branch. Any other value is a leaf, whose
//! value is its JSON text. So an array is one element, with all that it contains.

mod reading;
mod writing;

use bytes::Bytes;
use ferrokit_module::changes::{Change, Item};
use ferrokit_module::types::{ElementEdit, ElementFuture, ElementTree, ValueReader, VisitElement};
use ferrokit_module::{Db, Result};
use ferrokit_primitives::leb128;

use self::reading::{Walk, find, value_of};
use super::Json;
use crate::limits::DEPTH_MAX;
use crate::path::{Path, Step};
use crate::refusals::{DAMAGED, TOO_DEEP};
use crate::value::Kind;

/// Marks the step of a JSON.NUMINCRBY.
pub(super) const INCREMENT: Item<'_> = Item::Hidden(b"increment", b"");

impl ElementTree for Json {
    fn edit_of<'c>(&self, change: &Change<'c>) -> Result<(Vec<u8>, ElementEdit<'c>)> {
        let mut items = change.items();
        let (path, edit) = match items.next() {
            Some(Item::Put(path, _)) if items.any(|it| it == INCREMENT) => {
                (path, ElementEdit::Increment)
            }
            Some(Item::Field(path)) if change.command == "json.arrappend" => {
                (path, ElementEdit::Append(items.filter_map(pushed_of).collect()))
            }
            Some(Item::Put(path, _) | Item::Field(path) | Item::Removed(path)) => {
                (path, ElementEdit::Replace)
            }
            _ => return Err(DAMAGED),
        };
        let mut name = Vec::new();
        for step in &Path::parse(path)?.query.steps {
            match step {
                Step::Name(label) => leb128::push_bytes(&mut name, label),
                Step::Index(_) if edit == ElementEdit::Increment => break,
                Step::Index(_) => return Ok((name, ElementEdit::Replace)),
            }
        }
        Ok((name, edit))
    }

    fn get<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        name: &'a [u8],
    ) -> ElementFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let Some(stored) = find(value, name).await? else { return Ok(None) };
            value_of(value, &stored).await.map(Some)
        })
    }

    fn is_branch<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        name: &'a [u8],
    ) -> ElementFuture<'a, bool> {
        Box::pin(async move { Ok(find(value, name).await?.is_some_and(|it| is_object(&it))) })
    }

    fn visit<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        name: &'a [u8],
        visit: &'a mut VisitElement<'_>,
    ) -> ElementFuture<'a, ()> {
        Box::pin(async move {
            let Some(stored) = find(value, name).await? else { return Ok(()) };
            Walk::new(value, name, visit).visit_all(&stored).await
        })
    }

    fn scan<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        cursor: &'a [u8],
        visit: &'a mut VisitElement<'_>,
    ) -> ElementFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move { Walk::new(value, &[], visit).scan(cursor).await })
    }

    fn put<'a>(
        &self,
        db: &'a mut Db<'_>,
        key: &'a [u8],
        elements: &'a [(&'a [u8], Option<&'a [u8]>)],
    ) -> ElementFuture<'a, ()> {
        Box::pin(writing::put(db, key, elements))
    }
}

fn pushed_of(item: Item<'_>) -> Option<&[u8]> {
    if let Item::Pushed(value) = item { Some(value) } else { None }
}

fn is_object(value: &[u8]) -> bool {
    Kind::of(value) == Kind::Object
}

/// Returns the steps to an element.
fn steps_of(mut name: &[u8]) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    while !name.is_empty() {
        if steps.len() == DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        let label = leb128::take_bytes(&mut name).filter(|it| str::from_utf8(it).is_ok());
        steps.push(Step::Name(Bytes::copy_from_slice(label.ok_or(DAMAGED)?)));
    }
    Ok(steps)
}
