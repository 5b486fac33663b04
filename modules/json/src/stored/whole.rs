//! Stores, loads and frees a value with all its descendants.

use std::borrow::Cow;
use std::pin::Pin;

use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;
use ferrokit_module::work::Holding;

use super::{Editor, INLINE_BYTES_MAX, arrays, objects, strings};
use crate::limits::ANSWER_BYTES_MAX;
use crate::pacer::Pacer;
use crate::refusals::ANSWER_TOO_LARGE;
use crate::value::packed::{self, Open, Pairs, Values, tag};
use crate::value::{Kind, Value};

/// The future of a function that calls itself.
pub(crate) type Recursive<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// Whether a stored value has no long part, so that it is a packed value too.
pub(crate) fn is_self_contained(value: &[u8]) -> bool {
    match packed::tag_of(value) {
        tag::ARRAY => Values(packed::contents(value)).all(is_self_contained),
        tag::OBJECT => Pairs(packed::contents(value)).all(|(_, child)| is_self_contained(child)),
        tag => tag < tag::LONG_STRING,
    }
}

/// Reads all of a stored value into memory.
pub(crate) async fn load(reader: &mut ValueReader<'_>, value: &[u8]) -> Result<Value> {
    let mut out = Vec::with_capacity(value.len());
    load_into(reader, value, &mut out, &mut Holding::default()).await?;
    Ok(Value(out))
}

/// Appends the packed form of a stored value. `memory` is that of `out`.
pub(crate) async fn load_into(
    reader: &mut ValueReader<'_>,
    value: &[u8],
    out: &mut Vec<u8>,
    memory: &mut Holding,
) -> Result<()> {
    if out.len() > ANSWER_BYTES_MAX {
        return Err(ANSWER_TOO_LARGE);
    }
    memory.raise_to(2 * (out.len() + value.len()))?;
    if is_self_contained(value) {
        out.extend_from_slice(value);
        return Ok(());
    }
    load_parts(reader, value, out, memory).await
}

fn load_parts<'a>(
    reader: &'a mut ValueReader<'_>,
    value: &'a [u8],
    out: &'a mut Vec<u8>,
    memory: &'a mut Holding,
) -> Recursive<'a, ()> {
    Box::pin(async move {
        let mut pacer = Pacer::default();
        let open;
        match Kind::of(value) {
            Kind::Array => {
                open = Open::begin(out, tag::ARRAY);
                let mut leaves = arrays::Leaves::new(value, 0..arrays::len(value));
                while let Some(leaf) = leaves.next(reader).await? {
                    for element in Values(&leaf) {
                        load_into(reader, element, out, memory).await?;
                    }
                    pacer.spend(leaf.len()).await;
                }
            }
            Kind::Object => {
                open = Open::begin(out, tag::OBJECT);
                let members = objects::members(reader, value).await?;
                let _of_members = Holding::of(members.len())?;
                for (name, child) in Pairs(&members) {
                    packed::push_sized(out, name);
                    load_into(reader, child, out, memory).await?;
                    pacer.spend(child.len()).await;
                }
            }
            _ => {
                open = Open::begin(out, tag::STRING);
                memory.raise_to(2 * (out.len() + strings::len(value)))?;
                strings::read_long(reader, value, out).await?;
            }
        }
        open.end(out);
        Ok(())
    })
}

impl Editor<'_, '_> {
    /// Returns the stored form of a packed value, whose parts may already be long.
    #[inline]
    pub(crate) async fn store<'v>(&mut self, value: Cow<'v, [u8]>) -> Result<Cow<'v, [u8]>> {
        if value.len() <= INLINE_BYTES_MAX {
            return Ok(value);
        }
        self.store_parts(&value).await.map(Cow::Owned)
    }

    /// The children come first: if they become long, their parent may stay short.
    fn store_parts<'a>(&'a mut self, value: &'a [u8]) -> Recursive<'a, Vec<u8>> {
        Box::pin(async move {
            let contents = packed::contents(value);
            let mut pacer = Pacer::default();
            let mut children = Vec::new();
            match packed::tag_of(value) {
                tag::ARRAY => {
                    for element in Values(contents) {
                        children.extend_from_slice(&self.store(element.into()).await?);
                        pacer.spend(0).await;
                    }
                    self.make_array(0, children).await
                }
                tag::OBJECT => {
                    for (name, child) in Pairs(contents) {
                        packed::push_member(&mut children, name, &self.store(child.into()).await?);
                        pacer.spend(0).await;
                    }
                    self.make_object(&children).await
                }
                _ => self.make_long_string(contents).await,
            }
        })
    }

    /// Removes the entries of a stored value and of its descendants.
    #[inline]
    pub(crate) async fn free(&mut self, value: &[u8]) -> Result<()> {
        if is_self_contained(value) { Ok(()) } else { self.free_parts(value).await }
    }

    fn free_parts<'a>(&'a mut self, value: &'a [u8]) -> Recursive<'a, ()> {
        Box::pin(async move {
            match Kind::of(value) {
                Kind::Array => self.remove_elements(value, 0..arrays::len(value)).await.map(drop),
                Kind::Object => self.free_members(value).await,
                _ => self.free_long_string(value).await,
            }
        })
    }
}
