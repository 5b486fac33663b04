//! The functions that read. Each returns `None` for an absent key.

use std::borrow::Borrow;

use bytes::Bytes;
use ferrokit_module::types::ValueReader;
use ferrokit_module::work::Holding;
use ferrokit_module::{Db, Result};

use super::Outcomes;
use crate::limits::ANSWER_BYTES_MAX;
use crate::pacer::Pacer;
use crate::path::from_start;
use crate::refusals::ANSWER_TOO_LARGE;
use crate::select::Selection;
use crate::stored::{self, State, arrays, is_self_contained, objects};
use crate::value::as_text;
use crate::value::packed::{Pairs, Values};
use crate::{Json, Kind, Path, Value, ValueRef};

/// Returns `None` for an absent key.
pub(super) fn selection<'s, 'c>(
    reader: &'s mut ValueReader<'c>,
) -> Result<Option<Selection<'s, 'c>>> {
    let Some(state) = State::parse(reader.state())? else { return Ok(None) };
    let root = Bytes::copy_from_slice(state.root);
    let document_bytes = state.document_bytes();
    Ok(Some(Selection::new(reader, root, document_bytes)))
}

/// Opens a document, and returns the stored values that a path selects.
async fn open<'c>(
    db: &'c mut Db<'_>,
    key: &'c [u8],
    path: &Path,
) -> Result<Option<(ValueReader<'c>, Vec<Bytes>)>> {
    let mut reader = db.read_value::<Json>(key).await?;
    let Some(mut selection) = selection(&mut reader)? else { return Ok(None) };
    let values = selection.values(path).await?;
    Ok(Some((reader, values)))
}

/// Keeps an answer within its limit, and pauses while it is collected.
#[derive(Default)]
struct Answer {
    bytes: usize,
    pacer: Pacer,
    memory: Holding,
}

impl Answer {
    async fn add(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        self.memory.add(Holding::bytes_of_copy(bytes))?;
        self.pacer.spend(bytes).await;
        if self.bytes > ANSWER_BYTES_MAX { Err(ANSWER_TOO_LARGE) } else { Ok(()) }
    }
}

/// Returns the values that each path selects, all as of one moment.
pub async fn select(
    db: &mut Db<'_>,
    key: &[u8],
    paths: &[impl Borrow<Path> + Sync],
) -> Result<Option<Vec<Vec<Value>>>> {
    let mut reader = db.read_value::<Json>(key).await?;
    let Some(mut selection) = selection(&mut reader)? else { return Ok(None) };
    let mut answer = Answer::default();
    let mut selected = Vec::with_capacity(paths.len());
    for path in paths {
        let mut values = Vec::new();
        for stored in selection.values(path.borrow()).await? {
            let value = stored::load(selection.reader, &stored).await?;
            answer.add(value.0.len()).await?;
            values.push(value);
        }
        selected.push(values);
    }
    Ok(Some(selected))
}

/// JSON.TYPE.
pub async fn kinds(db: &mut Db<'_>, key: &[u8], path: &Path) -> Result<Option<Vec<Kind>>> {
    let Some((_, values)) = open(db, key, path).await? else { return Ok(None) };
    Ok(Some(values.iter().map(|value| Kind::of(value)).collect()))
}

/// JSON.STRLEN, JSON.ARRLEN and JSON.OBJLEN: the bytes, elements or members of the values of a kind.
pub async fn lengths(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    kind: Kind,
) -> Result<Option<Outcomes<usize>>> {
    let Some((_, values)) = open(db, key, path).await? else { return Ok(None) };
    let mut pacer = Pacer::default();
    let mut outcomes = Vec::with_capacity(values.len());
    for value in values {
        outcomes.push(require(kind, &value).map(|()| stored::len(&value)));
        pacer.spend(value.len()).await;
    }
    Ok(Some(outcomes))
}

/// JSON.DEBUG MEMORY: the bytes that each value takes in its packed form.
pub async fn sizes(db: &mut Db<'_>, key: &[u8], path: &Path) -> Result<Option<Vec<usize>>> {
    let selected = select(db, key, &[path]).await?;
    Ok(selected.map(|it| it.iter().flatten().map(|value| value.0.len()).collect()))
}

/// JSON.OBJKEYS: the names of each object, in their order.
pub async fn names(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
) -> Result<Option<Outcomes<Vec<String>>>> {
    let Some((mut reader, values)) = open(db, key, path).await? else { return Ok(None) };
    let mut answer = Answer::default();
    let mut outcomes = Vec::new();
    for value in values {
        if let Err(kind) = require(Kind::Object, &value) {
            outcomes.push(Err(kind));
            continue;
        }
        let mut names = Vec::new();
        for (name, _) in Pairs(&objects::members(&mut reader, &value).await?) {
            answer.add(size_of::<String>() + name.len()).await?;
            names.push(as_text(name).to_owned());
        }
        outcomes.push(Ok(names));
    }
    Ok(Some(outcomes))
}

/// JSON.ARRINDEX: where each array first has a value, from `start` to before `end`. Negative indexes
/// count from the end. `3` is not `3.0`, and the order of members does not count.
pub async fn index_of(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    sought: &Value,
    start: i64,
    end: Option<i64>,
) -> Result<Option<Outcomes<Option<usize>>>> {
    let Some((mut reader, values)) = open(db, key, path).await? else { return Ok(None) };
    let mut pacer = Pacer::default();
    let mut outcomes = Vec::new();
    for array in values {
        if let Err(kind) = require(Kind::Array, &array) {
            outcomes.push(Err(kind));
            continue;
        }
        let len = arrays::len(&array);
        let bound = |index| from_start(index, len).clamp(0, len as i64) as usize;
        let first = bound(start);
        let leaves = arrays::Leaves::new(&array, first..end.map_or(len, bound).max(first));
        let found = position(&mut reader, leaves, sought.borrowed(), &mut pacer).await?;
        outcomes.push(Ok(found.map(|position| first + position)));
    }
    Ok(Some(outcomes))
}

async fn position(
    reader: &mut ValueReader<'_>,
    mut leaves: arrays::Leaves,
    sought: ValueRef<'_>,
    pacer: &mut Pacer,
) -> Result<Option<usize>> {
    let is_sought = |element: ValueRef<'_>| element.means(sought, |left, right| left == right);
    let sought_len = stored::len(sought.0);
    let mut position = 0;
    while let Some(leaf) = leaves.next(reader).await? {
        for element in Values(&leaf) {
            let is_alike = Kind::of(element) == sought.kind() && stored::len(element) == sought_len;
            let is_found = is_alike
                && match is_self_contained(element) {
                    true => is_sought(ValueRef(element)),
                    false => is_sought(stored::load(reader, element).await?.borrowed()),
                };
            if is_found {
                return Ok(Some(position));
            }
            position += 1;
        }
        pacer.spend(leaf.len()).await;
    }
    Ok(None)
}

fn require(expected: Kind, value: &[u8]) -> Result<(), Kind> {
    let kind = Kind::of(value);
    if kind == expected { Ok(()) } else { Err(kind) }
}
