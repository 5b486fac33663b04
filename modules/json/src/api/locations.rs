//! Where a write applies, and in which order.
//!
//! A path is evaluated once, before any change. The changes then go from the end of the document to
//! its start, and from the inside out. So none moves or removes the place of a later one.

use std::borrow::Cow;

use ferrokit_module::Result;
use smallvec::{SmallVec, smallvec};

use crate::limits::DEPTH_MAX;
use crate::path::Step;
use crate::refusals::{COMPUTED, TOO_DEEP};
use crate::select::Selection;
use crate::stored::Editor;
use crate::value::packed;
use crate::{Path, Value};

/// The steps to a value. For a definite path, the document may not have it.
pub(super) struct Location<'p> {
    pub(super) steps: Cow<'p, [Step]>,
    /// Its index among the values that the path selects.
    pub(super) number: usize,
}

pub(super) type Locations<'p> = SmallVec<[Location<'p>; 1]>;

/// Returns the locations of a path, in the order in which to change them.
#[inline]
pub(super) async fn all<'p>(editor: &mut Editor<'_, '_>, path: &'p Path) -> Result<Locations<'p>> {
    if path.is_definite() {
        return Ok(smallvec![Location { steps: path.query.steps[..].into(), number: 0 }]);
    }
    if path.projection.is_some() {
        return Err(COMPUTED);
    }
    let Some(root) = editor.root().cloned() else { return Ok(Locations::new()) };
    let document_bytes = editor.document_bytes();
    let found = Box::pin(async {
        Selection::new(editor.reader(), root, document_bytes).locations(&path.query).await
    });
    let numbered = |(number, steps)| Location { steps: Cow::Owned(steps), number };
    let mut locations: Locations<'p> = found.await?.into_iter().enumerate().map(numbered).collect();
    let steps: usize = locations.iter().map(|location| location.steps.len()).sum();
    editor.memory.add(size_of_val(locations.as_slice()) + steps * size_of::<Step>())?;
    locations.sort_by(|left, right| right.steps.cmp(&left.steps));
    Ok(locations)
}

/// Like [`all`], but without those that repeat another one or lie within it.
#[inline]
pub(super) async fn outermost<'p>(
    editor: &mut Editor<'_, '_>,
    path: &'p Path,
) -> Result<Locations<'p>> {
    let mut locations = all(editor, path).await?;
    locations.reverse();
    locations.dedup_by(|later, kept| later.steps.starts_with(&kept.steps));
    locations.reverse();
    Ok(locations)
}

/// Fails unless a value may lie below so many arrays and objects.
pub(super) fn check_depth(levels_above: usize, value: &Value) -> Result<()> {
    match DEPTH_MAX.checked_sub(levels_above) {
        Some(levels) if levels == DEPTH_MAX || !packed::is_deeper_than(&value.0, levels) => Ok(()),
        _ => Err(TOO_DEEP),
    }
}
