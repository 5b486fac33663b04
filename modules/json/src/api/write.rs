//! The functions that replace, add and remove values of any type.

use std::collections::BTreeMap;
use std::pin::Pin;

use bytes::Bytes;
use ferrokit_module::builtin::Condition;
use ferrokit_module::types::{StateEdit, ValueWriter};
use ferrokit_module::{Db, Result};

use super::locations::{self, check_depth};
use super::{NO_DOCUMENT, no_such_path};
use crate::pacer::Pacer;
use crate::path::Step;
use crate::refusals::{NO_SUCH_ELEMENT, NOT_AT_ROOT, NOT_DEFINITE};
use crate::stored::{self, Edit, Editor, Spot, replace_in_place};
use crate::value::packed::{self, EMPTY_OBJECT, Pairs, tag};
use crate::{Json, Kind, Number, Path, Value};

/// JSON.SET: replaces the values that a path selects. If there are none, adds the member that the
/// path names. Returns `false` if the condition fails, or that member has no object to go into.
///
/// The key keeps its expiry. A new key needs the root as its path.
pub async fn set(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    value: &Value,
    condition: Condition,
) -> Result<bool> {
    if path.is_definite() && !path.is_root() && condition != Condition::IfAbsent {
        let replace =
            |state: &mut StateEdit<'_>| replace_in_place(state, &path.query.steps, &value.0);
        if db.edit_state::<Json, _>(key, replace).await?.is_some() {
            return Ok(true);
        }
    }
    Box::pin(open_and_set(db, key, path, value, condition)).await
}

async fn open_and_set(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    value: &Value,
    condition: Condition,
) -> Result<bool> {
    let mut writer = db.write_value::<Json>(key).await?;
    let is_set = set_in(&mut writer, path, value, condition).await?;
    if is_set {
        writer.commit("json.set").await?;
    }
    Ok(is_set)
}

/// JSON.MSET: like a [`set`] for each key, path and value in turn, but all or none. It fails if one
/// has no place to go.
pub async fn set_many(db: &mut Db<'_>, writes: &[(&[u8], Path, Value)]) -> Result<()> {
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for (key, path, value) in writes {
        by_key.entry(*key).or_default().push((path, value));
    }
    let mut scope = db.begin(db.key_set(by_key.keys().copied())).await;
    let mut inside = db.within(&mut scope);
    // The caller's transaction would keep the keys before one that fails. So those are tried first.
    for (key, writes) in by_key.iter().skip(1) {
        let mut writer = inside.write_value::<Json>(key).await?;
        if !writes.iter().all(|(path, _)| path.is_root()) {
            set_all_in(&mut writer, writes).await?;
        }
    }
    for (key, writes) in &by_key {
        let mut writer = inside.write_value::<Json>(key).await?;
        set_all_in(&mut writer, writes).await?;
        writer.commit("json.mset").await?;
        inside.store().pause().await;
    }
    db.commit(scope).await
}

async fn set_all_in(writer: &mut ValueWriter<'_>, writes: &[(&Path, &Value)]) -> Result<()> {
    let mut pacer = Pacer::default();
    for (path, value) in writes {
        if !set_in(writer, path, value, Condition::Always).await? {
            return Err(no_such_path(path, ""));
        }
        pacer.spend(writer.state().len()).await;
    }
    Ok(())
}

async fn set_in(
    writer: &mut ValueWriter<'_>,
    path: &Path,
    value: &Value,
    condition: Condition,
) -> Result<bool> {
    let mut editor = Editor::new(writer)?;
    if path.is_root() {
        let forbidden =
            if editor.root().is_some() { Condition::IfAbsent } else { Condition::IfPresent };
        if condition == forbidden {
            return Ok(false);
        }
        editor.describe_root(Edit::Set(&value.0)).await?;
        editor.set_root(&value.0).await?;
        return editor.finish().map(|()| true);
    }
    if editor.root().is_none() {
        return if condition == Condition::IfPresent { Ok(false) } else { Err(NOT_AT_ROOT) };
    }
    let mut is_set = false;
    for location in &locations::outermost(&mut editor, path).await? {
        let Some(spot) = editor.find(&location.steps).await? else { continue };
        if condition == Condition::IfAbsent {
            return Ok(false);
        }
        check_depth(spot.steps.len(), value)?;
        editor.replace(&spot, &value.0).await?;
        is_set = true;
    }
    if !is_set && condition != Condition::IfPresent {
        is_set = Box::pin(add_member(&mut editor, path, value)).await?;
    }
    editor.finish().map(|()| is_set)
}

async fn add_member(editor: &mut Editor<'_, '_>, path: &Path, value: &Value) -> Result<bool> {
    let Some((object, name)) = place_of_new_member(editor, path).await? else { return Ok(false) };
    check_depth(path.query.steps.len(), value)?;
    editor.add_member(&object, name, &value.0).await.map(|()| true)
}

/// Returns the object and the name for a path that selects nothing, if there is such an object.
async fn place_of_new_member<'p>(
    editor: &mut Editor<'_, '_>,
    path: &'p Path,
) -> Result<Option<(Spot<'p>, &'p Bytes)>> {
    match path.query.steps.split_last() {
        _ if !path.is_definite() => Err(NOT_DEFINITE),
        Some((Step::Name(name), parent)) => {
            let object =
                editor.find(parent).await?.filter(|it| Kind::of(&it.value) == Kind::Object);
            Ok(object.map(|object| (object, name)))
        }
        _ => Err(NO_SUCH_ELEMENT),
    }
}

/// JSON.MERGE: applies a patch (RFC 7396) to the values that a path selects, or to the new member or
/// document that it names. `null` removes a member. Returns `false` as [`set`] does.
pub async fn merge(db: &mut Db<'_>, key: &[u8], path: &Path, patch: &Value) -> Result<bool> {
    let mut writer = db.write_value::<Json>(key).await?;
    let mut editor = Editor::new(&mut writer)?;
    if editor.root().is_none() {
        if !path.is_root() {
            return Err(NOT_AT_ROOT);
        }
        editor.describe_root(Edit::Set(EMPTY_OBJECT)).await?;
        editor.set_root(EMPTY_OBJECT).await?;
    }
    // Any patch but an object replaces its target, with all matches inside.
    let locations = match Kind::of(&patch.0) {
        Kind::Object => locations::all(&mut editor, path).await?,
        _ => locations::outermost(&mut editor, path).await?,
    };
    let mut is_merged = false;
    for location in &locations {
        let Some(spot) = editor.find(&location.steps).await? else { continue };
        check_depth(spot.steps.len(), patch)?;
        if patch.0 == [tag::NULL] && matches!(spot.steps.last(), Some(Step::Name(_))) {
            editor.describe(&spot, Edit::Remove).await?;
            editor.remove(&spot).await?;
        } else {
            editor.describe(&spot, Edit::Merge(&patch.0)).await?;
            let merged = patched(&mut editor, spot.value.clone(), &patch.0).await?;
            editor.put(&spot, merged).await?;
        }
        is_merged = true;
    }
    if !is_merged {
        let Some((object, name)) = place_of_new_member(&mut editor, path).await? else {
            return Ok(false);
        };
        check_depth(path.query.steps.len(), patch)?;
        let edit = if patch.0 == [tag::NULL] { Edit::Remove } else { Edit::Merge(&patch.0) };
        editor.describe_child(&object, (&Step::Name(name.clone()), None), edit).await?;
        let merged = patch_member(&mut editor, object.value.clone(), name, &patch.0).await?;
        editor.put(&object, merged.into()).await?;
    }
    editor.finish()?;
    writer.commit("json.merge").await.map(|()| true)
}

/// Returns the stored value that a patch makes of another.
fn patched<'a>(
    editor: &'a mut Editor<'_, '_>,
    mut target: Bytes,
    patch: &'a [u8],
) -> Pin<Box<dyn Future<Output = Result<Vec<u8>>> + Send + 'a>> {
    Box::pin(async move {
        if Kind::of(patch) != Kind::Object {
            editor.free(&target).await?;
            return Ok(editor.store(patch.into()).await?.into_owned());
        }
        if Kind::of(&target) != Kind::Object {
            editor.free(&target).await?;
            target = Bytes::from_static(EMPTY_OBJECT);
        }
        let mut pacer = Pacer::default();
        for (name, patch) in Pairs(packed::contents(patch)) {
            target = patch_member(editor, target, name, patch).await?;
            pacer.spend(target.len()).await;
        }
        Ok(target.into())
    })
}

async fn patch_member(
    editor: &mut Editor<'_, '_>,
    object: Bytes,
    name: &[u8],
    patch: &[u8],
) -> Result<Bytes> {
    let step = Step::Name(Bytes::copy_from_slice(name));
    let member = stored::child(editor.reader(), &object, &step).await?;
    let changed = match (member, Kind::of(patch)) {
        (None, Kind::Null) => return Ok(object),
        (Some(member), Kind::Null) => {
            editor.free(&member).await?;
            editor.remove_member(&object, name).await?
        }
        (member, _) => {
            let member = member.unwrap_or(Bytes::from_static(&[tag::NULL]));
            let merged = patched(editor, member, patch).await?;
            editor.put_member(&object, name, &merged).await?
        }
    };
    Ok(changed.into())
}

/// JSON.DEL: removes the values that a path selects, or the key for the root. Returns their number,
/// without those that lie within others.
pub async fn delete(db: &mut Db<'_>, key: &[u8], path: &Path) -> Result<usize> {
    let mut writer = db.write_value::<Json>(key).await?;
    if !writer.exists() {
        return Ok(0);
    }
    if path.is_root() {
        return writer.delete("json.del").await.map(|()| 1);
    }
    let mut editor = Editor::new(&mut writer)?;
    let mut deleted = 0;
    for location in &locations::outermost(&mut editor, path).await? {
        if let Some(spot) = editor.find(&location.steps).await? {
            editor.describe(&spot, Edit::Remove).await?;
            editor.remove(&spot).await?;
            deleted += 1;
        }
    }
    editor.finish()?;
    writer.commit("json.del").await.map(|()| deleted)
}

/// JSON.CLEAR: empties the arrays and objects that a path selects, and sets the numbers to 0. Returns
/// how many values that has changed. Fails for an absent key.
pub async fn clear(db: &mut Db<'_>, key: &[u8], path: &Path) -> Result<usize> {
    let mut writer = db.write_value::<Json>(key).await?;
    let mut editor = Editor::new(&mut writer)?;
    editor.root().ok_or(NO_DOCUMENT)?;
    let mut cleared = 0;
    for location in &locations::outermost(&mut editor, path).await? {
        let Some(spot) = editor.find(&location.steps).await? else { continue };
        let empty = match Kind::of(&spot.value) {
            Kind::Array => vec![tag::ARRAY, 0],
            Kind::Object => EMPTY_OBJECT.to_vec(),
            Kind::Integer | Kind::Float => Number::Integer(0).packed(),
            _ => continue,
        };
        if spot.value == empty {
            continue;
        }
        editor.describe(&spot, Edit::Set(&empty)).await?;
        if path.is_root() {
            editor.set_root(&empty).await?;
        } else {
            editor.free(&spot.value).await?;
            editor.put(&spot, empty).await?;
        }
        cleared += 1;
    }
    editor.finish()?;
    writer.commit("json.clear").await.map(|()| cleared)
}
