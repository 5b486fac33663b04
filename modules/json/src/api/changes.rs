//! The functions that change values of one type. Each fails for an absent key.

use ferrokit_module::{Db, Refusal, Result};

use super::locations::{self, check_depth};
use super::{NO_DOCUMENT, Outcomes};
use crate::pacer::Pacer;
use crate::path::{Step, from_start};
use crate::refusals::OUT_OF_BOUNDS;
use crate::stored::{self, Edit, Editor, Spot, arrays};
use crate::value::packed::tag;
use crate::{Arithmetic, Json, Kind, Number, Path, Value};

/// What a function does to each value that its path selects.
///
/// With an async closure in its place, the compiler cannot prove that the futures are `Send`.
trait Change: Send {
    type Outcome: Send;
    /// The values that it applies to.
    const KINDS: &[Kind];

    fn apply(
        &mut self,
        editor: &mut Editor<'_, '_>,
        spot: &Spot<'_>,
    ) -> impl Future<Output = Result<Self::Outcome>> + Send;
}

async fn change_each<C: Change>(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    event: &'static str,
    mut change: C,
) -> Result<Outcomes<C::Outcome>> {
    let mut writer = db.write_value::<Json>(key).await?;
    let mut editor = Editor::new(&mut writer)?;
    editor.root().ok_or(NO_DOCUMENT)?;
    let mut outcomes = Vec::new();
    for location in &locations::all(&mut editor, path).await? {
        let Some(spot) = editor.find(&location.steps).await? else { continue };
        let outcome = match Kind::of(&spot.value) {
            kind if C::KINDS.contains(&kind) => Ok(change.apply(&mut editor, &spot).await?),
            kind => Err(kind),
        };
        outcomes.push((location.number, outcome));
    }
    editor.finish()?;
    writer.commit(event).await?;
    outcomes.sort_by_key(|(number, _)| *number);
    Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
}

/// JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY: returns the new numbers. Two integers give an
/// integer. Fails if that is no `i64`, or if a float is not finite.
pub async fn calculate(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    arithmetic: Arithmetic,
    operand: Number,
) -> Result<Outcomes<Number>> {
    let event = match arithmetic {
        Arithmetic::Add => "json.numincrby",
        Arithmetic::Multiply => "json.nummultby",
        Arithmetic::Power => "json.numpowby",
    };
    change_each(db, key, path, event, Calculate { arithmetic, operand }).await
}

struct Calculate {
    arithmetic: Arithmetic,
    operand: Number,
}

impl Change for Calculate {
    type Outcome = Number;
    const KINDS: &[Kind] = &[Kind::Integer, Kind::Float];

    async fn apply(&mut self, editor: &mut Editor<'_, '_>, spot: &Spot<'_>) -> Result<Number> {
        let number = Number::unpack(&spot.value).ok_or(Refusal::NOT_A_FLOAT)?;
        let result = number.calculate(self.arithmetic, self.operand)?;
        let packed = result.packed();
        let edit = if self.arithmetic == Arithmetic::Add { Edit::Increment } else { Edit::Set };
        editor.describe(spot, edit(&packed)).await?;
        editor.put(spot, packed).await.map(|()| result)
    }
}

/// JSON.TOGGLE: negates booleans, and returns the new ones.
pub async fn toggle(db: &mut Db<'_>, key: &[u8], path: &Path) -> Result<Outcomes<bool>> {
    change_each(db, key, path, "json.toggle", Toggle).await
}

struct Toggle;

impl Change for Toggle {
    type Outcome = bool;
    const KINDS: &[Kind] = &[Kind::Boolean];

    async fn apply(&mut self, editor: &mut Editor<'_, '_>, spot: &Spot<'_>) -> Result<bool> {
        let is_true = *spot.value == [tag::FALSE];
        let packed = vec![if is_true { tag::TRUE } else { tag::FALSE }];
        editor.describe(spot, Edit::Set(&packed)).await?;
        editor.put(spot, packed).await.map(|()| is_true)
    }
}

/// JSON.STRAPPEND: returns the new lengths in bytes.
pub async fn append_text(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    suffix: &str,
) -> Result<Outcomes<usize>> {
    change_each(db, key, path, "json.strappend", AppendText(suffix)).await
}

struct AppendText<'a>(&'a str);

impl Change for AppendText<'_> {
    type Outcome = usize;
    const KINDS: &'static [Kind] = &[Kind::String];

    async fn apply(&mut self, editor: &mut Editor<'_, '_>, spot: &Spot<'_>) -> Result<usize> {
        editor.describe(spot, Edit::AppendText(self.0)).await?;
        let string = editor.append_text(&spot.value, self.0.as_bytes()).await?;
        let len = stored::len(&string);
        editor.put(spot, string).await.map(|()| len)
    }
}

/// JSON.ARRAPPEND: returns the new lengths.
pub async fn append_elements(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    values: &[Value],
) -> Result<Outcomes<usize>> {
    change_each(db, key, path, "json.arrappend", Insert { index: None, values }).await
}

/// JSON.ARRINSERT: inserts before an index, and returns the new lengths. A negative index counts from
/// the end. Fails if it lies outside an array; its length does not.
pub async fn insert(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    index: i64,
    values: &[Value],
) -> Result<Outcomes<usize>> {
    change_each(db, key, path, "json.arrinsert", Insert { index: Some(index), values }).await
}

struct Insert<'a> {
    /// `None` for the end.
    index: Option<i64>,
    values: &'a [Value],
}

impl Change for Insert<'_> {
    type Outcome = usize;
    const KINDS: &'static [Kind] = &[Kind::Array];

    async fn apply(&mut self, editor: &mut Editor<'_, '_>, spot: &Spot<'_>) -> Result<usize> {
        let len = arrays::len(&spot.value);
        let index = self.index.map_or(Ok(len), |index| usize::try_from(from_start(index, len)));
        let index = index.ok().filter(|index| *index <= len).ok_or(OUT_OF_BOUNDS)?;
        let mut inserted = Vec::new();
        let mut pacer = Pacer::default();
        for value in self.values {
            check_depth(spot.steps.len() + 1, value)?;
            inserted.extend_from_slice(&editor.store(value.0[..].into()).await?);
            pacer.spend(value.0.len()).await;
        }
        editor.describe(spot, Edit::Insert(index, self.values)).await?;
        let array = editor.splice(&spot.value, index..index, &inserted).await?;
        editor.put(spot, array).await.map(|()| len + self.values.len())
    }
}

/// JSON.ARRPOP: removes and returns the element that is nearest to an index. A negative one counts
/// from the end. An empty array gives `None`.
pub async fn pop(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    index: i64,
) -> Result<Outcomes<Option<Value>>> {
    change_each(db, key, path, "json.arrpop", Pop { index }).await
}

struct Pop {
    index: i64,
}

impl Change for Pop {
    type Outcome = Option<Value>;
    const KINDS: &[Kind] = &[Kind::Array];

    async fn apply(
        &mut self,
        editor: &mut Editor<'_, '_>,
        spot: &Spot<'_>,
    ) -> Result<Option<Value>> {
        let len = arrays::len(&spot.value);
        if len == 0 {
            return Ok(None);
        }
        let index = from_start(self.index, len).clamp(0, len as i64 - 1) as usize;
        let element = arrays::element(editor.reader(), &spot.value, index).await?;
        let popped = stored::load(editor.reader(), &element).await?;
        let step = Step::Index(index as i64);
        editor.describe_child(spot, (&step, Some(&element)), Edit::Remove).await?;
        editor.free(&element).await?;
        let array = editor.splice(&spot.value, index..index + 1, &[]).await?;
        editor.put(spot, array).await.map(|()| Some(popped))
    }
}

/// JSON.ARRTRIM: keeps the elements from `first` to `last`, and returns the new lengths. Negative
/// indexes count from the end.
pub async fn trim(
    db: &mut Db<'_>,
    key: &[u8],
    path: &Path,
    first: i64,
    last: i64,
) -> Result<Outcomes<usize>> {
    change_each(db, key, path, "json.arrtrim", Trim { first, last }).await
}

struct Trim {
    first: i64,
    last: i64,
}

impl Change for Trim {
    type Outcome = usize;
    const KINDS: &[Kind] = &[Kind::Array];

    async fn apply(&mut self, editor: &mut Editor<'_, '_>, spot: &Spot<'_>) -> Result<usize> {
        let len = arrays::len(&spot.value);
        let bound = |index: i64| index.clamp(0, len as i64) as usize;
        let start = bound(from_start(self.first, len));
        let end = bound(from_start(self.last, len).max(0).saturating_add(1)).max(start);
        editor.describe(spot, Edit::Keep(start..end)).await?;
        let array = editor.remove_elements(&spot.value, end..len).await?;
        let array = editor.remove_elements(&array, 0..start).await?;
        editor.put(spot, array).await.map(|()| end - start)
    }
}
