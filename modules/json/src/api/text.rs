//! JSON.GET: what paths select, as one text.

use std::collections::HashSet;

use ferrokit_module::types::ValueReader;
use ferrokit_module::work::Holding;
use ferrokit_module::{Db, Result};

use super::no_such_path;
use super::read::selection;
use crate::pacer::Pacer;
use crate::select::Selection;
use crate::stored::{self, State};
use crate::value::packed::{self, Open, tag};
use crate::value::{print, print_paced};
use crate::{Json, Layout, Path};

/// JSON.GET. Returns `None` for an absent key.
///
/// A path gives an array of the values that it selects. Legacy paths give their first value instead,
/// if all paths are such, and fail without one. Several paths give an object with a member for each.
pub async fn get(
    db: &mut Db<'_>,
    key: &[u8],
    paths: &[Path],
    layout: Layout<'_>,
) -> Result<Option<Vec<u8>>> {
    let reader = db.read_value::<Json>(key).await?;
    let Some(state) = State::parse(reader.state())? else { return Ok(None) };
    if let [path] = paths
        && path.is_definite()
        && state.is_whole()
        && layout.is_compact()
    {
        return print_field(state.root, path).map(Some);
    }
    Box::pin(collect_and_print(reader, paths, layout)).await
}

/// The most common request needs no copy of the document, and no pause.
fn print_field(root: &[u8], path: &Path) -> Result<Vec<u8>> {
    let field = path.query.steps.iter().try_fold(root, stored::inline_child);
    let mut text = Vec::with_capacity(32 + 2 * field.map_or(0, <[u8]>::len));
    if path.is_legacy() {
        print(field.ok_or_else(|| no_such_path(path, ""))?, &mut text);
    } else {
        text.push(b'[');
        field.into_iter().for_each(|field| print(field, &mut text));
        text.push(b']');
    }
    Ok(text)
}

async fn collect_and_print(
    mut reader: ValueReader<'_>,
    paths: &[Path],
    layout: Layout<'_>,
) -> Result<Option<Vec<u8>>> {
    let Some(mut selection) = selection(&mut reader)? else { return Ok(None) };
    let is_legacy = paths.iter().all(Path::is_legacy);
    let mut answer = Vec::new();
    let mut memory = Holding::default();
    if let [path] = paths {
        collect(&mut selection, path, is_legacy, &mut answer, &mut memory).await?;
    } else {
        let object = Open::begin(&mut answer, tag::OBJECT);
        let mut seen = HashSet::new();
        for path in paths {
            if seen.insert(path.text()) {
                packed::push_sized(&mut answer, path.text().as_bytes());
                collect(&mut selection, path, is_legacy, &mut answer, &mut memory).await?;
            }
        }
        object.end(&mut answer);
    }
    // Writers need not wait for the printing.
    drop(selection);
    drop(reader);
    print_paced(&answer, layout).await.map(Some)
}

/// Appends one packed value.
async fn collect(
    selection: &mut Selection<'_, '_>,
    path: &Path,
    is_legacy: bool,
    answer: &mut Vec<u8>,
    memory: &mut Holding,
) -> Result<()> {
    let values = selection.values(path).await?;
    if is_legacy {
        let first = values.first().ok_or_else(|| no_such_path(path, ""))?;
        return stored::load_into(selection.reader, first, answer, memory).await;
    }
    let array = Open::begin(answer, tag::ARRAY);
    let mut pacer = Pacer::default();
    for value in values {
        stored::load_into(selection.reader, &value, answer, memory).await?;
        pacer.spend(value.len()).await;
    }
    array.end(answer);
    Ok(())
}
