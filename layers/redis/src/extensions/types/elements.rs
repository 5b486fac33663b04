//! [`ElementTree`]: a value of a module as a tree of named elements, which regions can merge.

use std::pin::Pin;

use ferrokit_protocol::refusal::{Refusal, Result};

use super::reader::{ValueReader, VisitEntry};
use crate::collection::Peeked;
use crate::db::Db;
use crate::layout::changes::Change;
use crate::layout::kind::Kind;
use crate::layout::type_name::TypeName;
use crate::store::Store;

/// The value of an element that can have children.
pub const BRANCH: &[u8] = b"{}";

/// The future of a method of [`ElementTree`].
pub type ElementFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// Receives names and values. Its error ends the visit.
pub type VisitElement<'a> = VisitEntry<'a, Result<()>>;

/// What a change does to an element.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ElementEdit<'a> {
    /// It changes in any way, with all below it. It may be absent before or afterwards.
    Replace,
    /// Something is added to a number, or to one within a sequence.
    Increment,
    /// A sequence gets these further items.
    Append(Vec<&'a [u8]>),
}

/// Shows the values of a type as trees. Regions use it only for the type of JSON documents.
///
/// The *name* of an element has the labels from the root down, each after its length in LEB128. So
/// the root's is empty. Its *value* is [`BRANCH`], or any other bytes for a leaf.
pub trait ElementTree: Send + Sync {
    /// Returns the name of the element that a described change concerns, and what it does.
    ///
    /// # Errors
    /// The type has not described this change.
    fn edit_of<'c>(&self, change: &Change<'c>) -> Result<(Vec<u8>, ElementEdit<'c>)>;

    /// Returns the value of an element.
    fn get<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        name: &'a [u8],
    ) -> ElementFuture<'a, Option<Vec<u8>>>;

    /// Returns whether an element is a branch, without reading a long leaf.
    fn is_branch<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        name: &'a [u8],
    ) -> ElementFuture<'a, bool>;

    /// Visits an element and all below it, each before its children.
    fn visit<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        name: &'a [u8],
        visit: &'a mut VisitElement<'_>,
    ) -> ElementFuture<'a, ()>;

    /// Visits some elements, and returns the next cursor if there are more. Only the first cursor
    /// is empty. An element that stays comes at least once, even if the value is written meanwhile.
    fn scan<'a>(
        &self,
        value: &'a mut ValueReader<'_>,
        cursor: &'a [u8],
        visit: &'a mut VisitElement<'_>,
    ) -> ElementFuture<'a, Option<Vec<u8>>>;

    /// Stores and removes elements in one write. The ancestors of a stored one become branches. A
    /// branch keeps its children while it stays a branch. The bytes may be damaged.
    fn put<'a>(
        &self,
        db: &'a mut Db<'_>,
        key: &'a [u8],
        elements: &'a [(&'a [u8], Option<&'a [u8]>)],
    ) -> ElementFuture<'a, ()>;
}

impl Store {
    /// Returns the [`ElementTree`] of a type, if it has one.
    ///
    /// # Errors
    /// The type is not registered.
    pub fn element_tree(&self, name: TypeName) -> Result<Option<&'static dyn ElementTree>> {
        Ok(self.types().named(name)?.element_tree)
    }
}

impl Db<'_> {
    /// Opens a value by the name of its type. `None` if the key is absent. Does not count as an
    /// access, a hit or a miss.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn peek_value_of<'c>(
        &'c mut self,
        key: &'c [u8],
        name: TypeName,
    ) -> Result<Option<ValueReader<'c>>> {
        match self.peek_any(key).await? {
            None => Ok(None),
            Some(Peeked::Collection(collection)) if collection.kind() == Kind::Module(name) => {
                Ok(Some(ValueReader::new(collection)))
            }
            Some(_) => Err(Refusal::WRONG_TYPE),
        }
    }
}
