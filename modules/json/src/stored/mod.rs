//! A document in the state and the tree of a module's value. `docs/design.md` has the reasons.
//!
//! A *stored value* is a packed value of at most [`INLINE_BYTES_MAX`]. A string, an array or an
//! object that would be longer is *long*: a few bytes stand for it, and its contents are entries of
//! the tree. The state has the stored value of the root.
//!
//! The functions here take stored values, and those that change one return the new one. They never
//! free a child that they remove, because the caller may have reused its entries.

pub(crate) mod arrays;
mod describing;
mod editor;
mod elements;
mod entries;
mod in_place;
pub(crate) mod objects;
mod state;
mod steps;
pub(crate) mod strings;
mod whole;

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::types::{
    ElementTree, PayloadReader, PayloadWriter, StepWriter, TypeName, ValueReader, ValueType,
    ValueWriter, VisitEntry,
};

pub(crate) use self::describing::Edit;
pub(crate) use self::editor::{Editor, Spot};
pub(crate) use self::in_place::replace_in_place;
pub(crate) use self::state::State;
use self::steps::{Content, Old, ROOT, Splitter};
pub(crate) use self::whole::{Recursive, is_self_contained, load, load_into};
use crate::path::{Step, resolve_index};
use crate::refusals::{DAMAGED, OLD_PAYLOAD};
use crate::value::packed::{self, Values, tag};
use crate::value::{Kind, Layout, Value, print_paced};

/// A change of a value copies up to this much for each level above it.
const INLINE_BYTES_MAX: usize = 4096;

/// The type of JSON documents.
#[derive(Debug, Clone, Copy)]
pub struct Json;

impl ValueType for Json {
    const NAME: TypeName = TypeName::new("ReJSON-RL");
    /// As in RedisJSON 2 and valkey-json, the payload is the document's text.
    const PAYLOAD_VERSION: u16 = 3;
    const ELEMENT_TREE: Option<&'static dyn ElementTree> = Some(&Self);

    async fn dump(&self, value: &mut ValueReader<'_>, payload: &mut PayloadWriter) -> Result<()> {
        let document = load_document(value).await?;
        payload.bytes(&print_paced(&document.0, Layout::default()).await?);
        Ok(())
    }

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        if payload.version() != Self::PAYLOAD_VERSION {
            return Err(OLD_PAYLOAD);
        }
        let document = Value::parse_paced(&payload.bytes()?, None).await?;
        let mut editor = Editor::new(value)?;
        editor.set_root(&document.0).await?;
        editor.finish()
    }

    async fn list_steps(
        &self,
        value: &mut ValueReader<'_>,
        out: &mut StepWriter<'_>,
    ) -> Result<()> {
        let document = load_document(value).await?;
        let content = Content::Value(&document.0, Old::Nothing);
        let mut splitter = Splitter::new(ROOT.to_vec(), content, value.step_bytes_max());
        while !splitter.is_done() {
            splitter.advance(out.steps());
            out.flush().await?;
        }
        Ok(())
    }

    async fn visit_elements(
        &self,
        value: &mut ValueReader<'_>,
        visit: &mut VisitEntry<'_>,
    ) -> Result<bool> {
        let document = load_document(value).await?;
        visit(ROOT, &print_paced(&document.0, Layout::default()).await?);
        Ok(true)
    }
}

async fn load_document(value: &mut ValueReader<'_>) -> Result<Value> {
    let root = State::parse(value.state())?.ok_or(DAMAGED)?.root.to_vec();
    load(value, &root).await
}

/// Returns a child of a stored value, if it has that child.
#[inline]
pub(crate) async fn child(
    reader: &mut ValueReader<'_>,
    parent: &Bytes,
    step: &Step,
) -> Result<Option<Bytes>> {
    match (packed::tag_of(parent), step) {
        (tag::LONG_OBJECT, Step::Name(name)) => objects::long_member(reader, parent, name).await,
        (tag::LONG_ARRAY, Step::Index(index)) => match resolve_index(*index, arrays::len(parent)) {
            Some(index) => Box::pin(arrays::element(reader, parent, index)).await.map(Some),
            None => Ok(None),
        },
        _ => Ok(inline_child(parent, step).map(|child| parent.slice_ref(child))),
    }
}

/// Returns a child of a value that is not long.
#[inline]
pub(crate) fn inline_child<'a>(parent: &'a [u8], step: &Step) -> Option<&'a [u8]> {
    match (packed::tag_of(parent), step) {
        (tag::OBJECT, Step::Name(name)) => {
            packed::find_member(packed::contents(parent), name).map(|(_, value)| value)
        }
        (tag::ARRAY, Step::Index(index)) => {
            let from_end = || resolve_index(*index, arrays::len(parent));
            Values(packed::contents(parent)).nth(usize::try_from(*index).ok().or_else(from_end)?)
        }
        _ => None,
    }
}

/// The bytes of a string, the elements of an array or the members of an object. 0 for the others.
pub(crate) fn len(value: &[u8]) -> usize {
    match Kind::of(value) {
        Kind::String => strings::len(value),
        Kind::Array => arrays::len(value),
        Kind::Object => objects::len(value),
        _ => 0,
    }
}
