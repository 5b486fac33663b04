//! Describes the changes of an [`Editor`] as [steps](super::steps).
//!
//! A description precedes its change, because it may read the old value.

use std::ops::Range;

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::changes::Item;
use ferrokit_module::pace::give_way;

use super::elements::INCREMENT;
use super::steps::{Content, Old, ROOT, Splitter, path_of_element, path_of_member, text_of};
use super::whole::Recursive;
use super::{Editor, Spot, arrays, child, is_self_contained, load};
use crate::limits::PATH_BYTES_MAX;
use crate::pacer::Pacer;
use crate::path::{Step, resolve_index};
use crate::value::packed::{self, Open, Pairs, Values, tag};
use crate::value::{Kind, Value};

/// A place in a document.
struct Target {
    path: Vec<u8>,
    /// The stored value that is there.
    value: Option<Bytes>,
}

/// What is done at a place in a document. Values are packed.
#[derive(Clone)]
pub(crate) enum Edit<'a> {
    Set(&'a [u8]),
    /// A number becomes this sum.
    Increment(&'a [u8]),
    Remove,
    Merge(&'a [u8]),
    AppendText(&'a str),
    /// Values go before an index of an array.
    Insert(usize, &'a [Value]),
    /// An array keeps only these elements.
    Keep(Range<usize>),
}

impl Editor<'_, '_> {
    /// Describes an edit of a value.
    #[inline]
    pub(crate) async fn describe(&mut self, spot: &Spot<'_>, edit: Edit<'_>) -> Result<()> {
        if !self.writer().is_described() {
            return Ok(());
        }
        let target = Target { path: path_of(spot), value: Some(spot.value.clone()) };
        self.describe_target(target, edit).await
    }

    /// Describes an edit of the whole document, which may be absent.
    #[inline]
    pub(crate) async fn describe_root(&mut self, edit: Edit<'_>) -> Result<()> {
        if !self.writer().is_described() {
            return Ok(());
        }
        let target = Target { path: ROOT.to_vec(), value: self.root().cloned() };
        self.describe_target(target, edit).await
    }

    /// Describes an edit of a child, which is `None` if the parent does not have it.
    #[inline]
    pub(crate) async fn describe_child(
        &mut self,
        parent: &Spot<'_>,
        (step, value): (&Step, Option<&Bytes>),
        edit: Edit<'_>,
    ) -> Result<()> {
        if !self.writer().is_described() {
            return Ok(());
        }
        let path = path_of_child(&path_of(parent), &parent.value, step);
        self.describe_target(Target { path, value: value.cloned() }, edit).await
    }

    fn describe_target<'a>(&'a mut self, target: Target, edit: Edit<'a>) -> Recursive<'a, ()> {
        Box::pin(async move {
            if target.path.len() > PATH_BYTES_MAX {
                // A copy would refuse the path.
                self.writer().describe_whole();
                return Ok(());
            }
            let len = || target.value.as_deref().map_or(0, arrays::len);
            match edit {
                Edit::Set(value) => {
                    let old = self.old_value(&target).await?;
                    self.add_content(target.path, Content::Value(value, old)).await;
                }
                Edit::Increment(sum) => self.describe_increment(&target, sum).await?,
                Edit::Remove if target.value.is_none() => self.writer().describe_nothing(),
                Edit::Remove => self.describe_removal(&target).await?,
                Edit::Merge(patch) => self.describe_merge(target, patch).await?,
                Edit::AppendText(text) => self.add_content(target.path, Content::Text(text)).await,
                Edit::Insert(index, values) => {
                    let values = Vec::from_iter(values.iter().map(|it| it.0.as_slice())).concat();
                    let is_at_end = index == len();
                    let content = Content::Elements { values: Values(&values), index, is_at_end };
                    self.add_content(target.path, content).await;
                }
                Edit::Keep(kept) if kept.len() == len() => self.writer().describe_nothing(),
                Edit::Keep(kept) if kept.is_empty() => {
                    self.describe_target(target, Edit::Set(&[tag::ARRAY, 0])).await?;
                }
                Edit::Keep(kept) => self.describe_trim(&target, kept).await?,
            }
            Ok(())
        })
    }

    async fn describe_increment(&mut self, target: &Target, sum: &[u8]) -> Result<()> {
        let old = self.old_value(target).await?;
        let text = text_of(sum);
        let mut items = vec![Item::Put(&target.path, &text)];
        items.extend(old.item(&target.path));
        items.extend(self.writer().is_shared().then_some(INCREMENT));
        self.writer().describe(|steps| steps.add_alone("json.set", &items));
        Ok(())
    }

    async fn describe_removal(&mut self, target: &Target) -> Result<()> {
        let old = self.old_value(target).await?;
        let mut items = vec![Item::Removed(&target.path)];
        items.extend(old.item(&target.path));
        self.writer().describe(|steps| steps.add_alone("json.del", &items));
        Ok(())
    }

    async fn describe_trim(&mut self, target: &Target, kept: Range<usize>) -> Result<()> {
        let old = self.old_value(target).await?;
        let bounds = [kept.start, kept.end - 1].map(|index| index.to_string());
        let mut items = vec![Item::Field(&target.path)];
        items.extend(bounds.iter().map(|index| Item::Argument(index.as_bytes())));
        items.extend(old.item(&target.path));
        self.writer().describe(|steps| steps.add_alone("json.arrtrim", &items));
        Ok(())
    }

    /// A patch becomes the values that it sets and removes, so a consumer need not know RFC 7396.
    async fn describe_merge(&mut self, target: Target, patch: &[u8]) -> Result<()> {
        let is_object = |value: &[u8]| Kind::of(value) == Kind::Object;
        let object = target.value.clone().filter(|it| is_object(it) && is_object(patch));
        let Some(object) = object else {
            let mut value = Vec::new();
            push_without_nulls(patch, &mut value);
            return self.describe_target(target, Edit::Set(&value)).await;
        };
        self.writer().describe_nothing();
        let mut pacer = Pacer::default();
        for (name, patch) in Pairs(packed::contents(patch)) {
            let step = Step::Name(Bytes::copy_from_slice(name));
            let value = child(self.reader(), &object, &step).await?;
            let member = Target { path: path_of_member(&target.path, name), value };
            let edit = if patch == [tag::NULL] { Edit::Remove } else { Edit::Merge(patch) };
            self.describe_target(member, edit).await?;
            pacer.spend(object.len()).await;
        }
        Ok(())
    }

    async fn add_content(&mut self, path: Vec<u8>, content: Content<'_>) {
        let writer = self.writer();
        let mut splitter = Splitter::new(path, content, writer.step_bytes_max());
        loop {
            writer.describe(|steps| splitter.advance(steps));
            if splitter.is_done() || !writer.is_described() {
                return;
            }
            give_way().await;
        }
    }

    async fn old_value(&mut self, target: &Target) -> Result<Old> {
        let Some(value) = target.value.as_ref().filter(|_| self.writer().wants_old_values()) else {
            return Ok(Old::Nothing);
        };
        let bytes_max = self.reader().step_bytes_max();
        // The size of a value with long parts is not known without reading it.
        if !is_self_contained(value) && self.document_bytes() > bytes_max {
            return Ok(Old::Omitted);
        }
        let text = text_of(&load(self.reader(), value).await?.0);
        Ok(if text.len() <= bytes_max { Old::Text(text) } else { Old::Omitted })
    }
}

fn path_of(spot: &Spot<'_>) -> Vec<u8> {
    let way = spot.parents.iter().zip(spot.steps);
    way.fold(ROOT.to_vec(), |path, (parent, step)| path_of_child(&path, parent, step))
}

fn path_of_child(path: &[u8], parent: &[u8], step: &Step) -> Vec<u8> {
    match step {
        Step::Name(name) => path_of_member(path, name),
        Step::Index(index) => {
            path_of_element(path, resolve_index(*index, arrays::len(parent)).unwrap_or_default())
        }
    }
}

/// Appends what a patch makes of a value that is no object.
fn push_without_nulls(patch: &[u8], out: &mut Vec<u8>) {
    if Kind::of(patch) != Kind::Object {
        return out.extend_from_slice(patch);
    }
    let object = Open::begin(out, tag::OBJECT);
    for (name, value) in Pairs(packed::contents(patch)).filter(|(_, it)| *it != [tag::NULL]) {
        packed::push_sized(out, name);
        push_without_nulls(value, out);
    }
    object.end(out);
}
