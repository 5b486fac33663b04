//! [`Document`]: the handle of a JSON document. It needs the feature `json`.
//!
//! ```
//! # ferrokit::block_on(async {
//! let kv = ferrokit::open("memory:").await?;
//! let cart = kv.json("cart");
//! cart.set("$", r#"{"items": [{"name": "tea", "count": 1}]}"#).await?;
//! cart.push("$.items", r#"{"name": "milk", "count": 2}"#).await?;
//! cart.incr_by("$.items[?(@.name == 'tea')].count", 4).await?;
//!
//! let counts = cart.select("$..count").await?;
//! assert_eq!(counts.iter().map(|it| it.to_json()).collect::<Vec<_>>(), ["5", "2"]);
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! Paths and new values are texts, as in the server's `JSON.*` commands. An operation applies to all
//! values that its path selects. The methods that end in `_from` take serde types instead of texts,
//! and those that end in `_as` return them.
//!
//! # Errors
//! Beside those of all [handles](super): `Refused` for a faulty path or text, at a limit of depth or
//! size, and for a change within an absent document. The [reason](Error::reason) tells these apart.
//! `Codec` if a value does not fit its serde type.

use ferrokit_json::{self as json, Path};
pub use ferrokit_json::{
    Arithmetic, Condition, Elements, Kind, Members, Number, Outcomes, Value, ValueRef, View,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::handles;
use super::target::{Target, on};
use crate::{Error, ErrorKind, Result};

/// A JSON document. The [module](self) has an example, and describes errors.
#[derive(Debug, Clone)]
pub struct Document<'a>(Target<'a>);

handles! { json -> Document, "JSON document"; }

impl Document<'_> {
    /// The first value that a path selects.
    pub async fn get(&self, path: &str) -> Result<Option<Value>> {
        Ok(self.select(path).await?.into_iter().next())
    }

    /// All values that a path selects.
    pub async fn select(&self, path: &str) -> Result<Vec<Value>> {
        let paths = [Path::parse(path)?];
        let selected = on!(self.0, |db, key| json::select(&mut db, key, &paths))?;
        Ok(selected.and_then(|mut it| it.pop()).unwrap_or_default())
    }

    /// The types of the values.
    pub async fn kinds(&self, path: &str) -> Result<Vec<Kind>> {
        let path = Path::parse(path)?;
        Ok(on!(self.0, |db, key| json::kinds(&mut db, key, &path))?.unwrap_or_default())
    }

    /// The bytes of strings, the elements of arrays or the members of objects, as `kind` says.
    pub async fn lengths(&self, path: &str, kind: Kind) -> Result<Outcomes<usize>> {
        let path = Path::parse(path)?;
        Ok(on!(self.0, |db, key| json::lengths(&mut db, key, &path, kind))?.unwrap_or_default())
    }

    /// The names in objects.
    pub async fn names(&self, path: &str) -> Result<Outcomes<Vec<String>>> {
        let path = Path::parse(path)?;
        Ok(on!(self.0, |db, key| json::names(&mut db, key, &path))?.unwrap_or_default())
    }

    /// Where arrays first have a value.
    pub async fn position(&self, path: &str, value: &str) -> Result<Outcomes<Option<usize>>> {
        let path = Path::parse(path)?;
        let value = parse(value).await?;
        let found = on!(self.0, |db, key| json::index_of(&mut db, key, &path, &value, 0, None))?;
        Ok(found.unwrap_or_default())
    }

    /// Replaces values, adds a member, or with `$` stores the document. Returns `false` if a new
    /// member has no object to go into.
    pub async fn set(&self, path: &str, value: &str) -> Result<bool> {
        self.set_if(path, value, Condition::Always).await
    }

    /// Like [`set`](Self::set), but returns `false` unless the path meets a condition.
    pub async fn set_if(&self, path: &str, value: &str, condition: Condition) -> Result<bool> {
        let path = Path::parse(path)?;
        let value = parse(value).await?;
        on!(self.0, |db, key| json::set(&mut db, key, &path, &value, condition))
    }

    /// Like [`set`](Self::set), but applies a merge patch (RFC 7396).
    pub async fn merge(&self, path: &str, patch: &str) -> Result<bool> {
        let path = Path::parse(path)?;
        let patch = parse(patch).await?;
        on!(self.0, |db, key| json::merge(&mut db, key, &path, &patch))
    }

    /// Removes values, or with `$` the key. Returns their number.
    pub async fn remove(&self, path: &str) -> Result<usize> {
        let path = Path::parse(path)?;
        on!(self.0, |db, key| json::delete(&mut db, key, &path))
    }

    /// Empties arrays and objects, and sets numbers to 0. Returns how many that has changed.
    pub async fn clear(&self, path: &str) -> Result<usize> {
        let path = Path::parse(path)?;
        on!(self.0, |db, key| json::clear(&mut db, key, &path))
    }

    /// Adds to numbers, and returns the sums.
    pub async fn incr_by(
        &self,
        path: &str,
        delta: impl Into<Number> + Send,
    ) -> Result<Outcomes<Number>> {
        self.calculate(path, Arithmetic::Add, delta).await
    }

    /// Replaces numbers by the results of an operation, and returns those.
    pub async fn calculate(
        &self,
        path: &str,
        arithmetic: Arithmetic,
        operand: impl Into<Number> + Send,
    ) -> Result<Outcomes<Number>> {
        let path = Path::parse(path)?;
        let operand = operand.into();
        on!(self.0, |db, key| json::calculate(&mut db, key, &path, arithmetic, operand))
    }

    /// Negates booleans, and returns the new ones.
    pub async fn toggle(&self, path: &str) -> Result<Outcomes<bool>> {
        let path = Path::parse(path)?;
        on!(self.0, |db, key| json::toggle(&mut db, key, &path))
    }

    /// Appends plain text to strings, and returns their lengths in bytes.
    pub async fn append(&self, path: &str, suffix: &str) -> Result<Outcomes<usize>> {
        let path = Path::parse(path)?;
        on!(self.0, |db, key| json::append_text(&mut db, key, &path, suffix))
    }

    /// Appends a value to arrays, and returns their lengths.
    pub async fn push(&self, path: &str, value: &str) -> Result<Outcomes<usize>> {
        let path = Path::parse(path)?;
        let values = [parse(value).await?];
        on!(self.0, |db, key| json::append_elements(&mut db, key, &path, &values))
    }

    /// Inserts a value into arrays before an index, and returns their lengths. A negative index
    /// counts from the end.
    pub async fn insert(&self, path: &str, index: i64, value: &str) -> Result<Outcomes<usize>> {
        let path = Path::parse(path)?;
        let values = [parse(value).await?];
        on!(self.0, |db, key| json::insert(&mut db, key, &path, index, &values))
    }

    /// Removes and returns the element of each array that is nearest to an index. Unlike the pops of
    /// lists it is not cancel-safe: a dropped future may have removed the elements.
    pub async fn pop(&self, path: &str, index: i64) -> Result<Outcomes<Option<Value>>> {
        let path = Path::parse(path)?;
        on!(self.0, |db, key| json::pop(&mut db, key, &path, index))
    }

    /// Keeps the elements of arrays from `first` to `last`, and returns their lengths.
    pub async fn trim(&self, path: &str, first: i64, last: i64) -> Result<Outcomes<usize>> {
        let path = Path::parse(path)?;
        on!(self.0, |db, key| json::trim(&mut db, key, &path, first, last))
    }
}

/// Serde types. JSON has no NaN and no infinities, so they are stored as null. An integer beyond 64
/// bits is rounded to a float, and cannot be read as an integer again.
impl Document<'_> {
    /// The first value that a path selects, as a `T`. The path of the whole document is `$`.
    pub async fn get_as<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        self.get(path).await?.map(|value| self.deserialize(path, &value)).transpose()
    }

    /// All values that a path selects, each as a `T`.
    pub async fn select_as<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>> {
        self.select(path).await?.iter().map(|value| self.deserialize(path, value)).collect()
    }

    /// Like [`set`](Self::set).
    pub async fn set_from(&self, path: &str, value: &(impl Serialize + ?Sized)) -> Result<bool> {
        self.set(path, &self.serialize(path, value)?).await
    }

    /// Like [`set_if`](Self::set_if).
    pub async fn set_if_from(
        &self,
        path: &str,
        value: &(impl Serialize + ?Sized),
        condition: Condition,
    ) -> Result<bool> {
        self.set_if(path, &self.serialize(path, value)?, condition).await
    }

    /// Like [`merge`](Self::merge). A field that is `None` removes its member.
    pub async fn merge_from(&self, path: &str, patch: &(impl Serialize + ?Sized)) -> Result<bool> {
        self.merge(path, &self.serialize(path, patch)?).await
    }

    /// Like [`push`](Self::push).
    pub async fn push_from(
        &self,
        path: &str,
        value: &(impl Serialize + ?Sized),
    ) -> Result<Outcomes<usize>> {
        self.push(path, &self.serialize(path, value)?).await
    }

    /// Like [`insert`](Self::insert).
    pub async fn insert_from(
        &self,
        path: &str,
        index: i64,
        value: &(impl Serialize + ?Sized),
    ) -> Result<Outcomes<usize>> {
        self.insert(path, index, &self.serialize(path, value)?).await
    }

    fn serialize(&self, path: &str, value: &(impl Serialize + ?Sized)) -> Result<String> {
        serde_json::to_string(value).map_err(|cause| unfit(self.key(), path, &cause))
    }

    fn deserialize<T: DeserializeOwned>(&self, path: &str, value: &Value) -> Result<T> {
        serde_json::from_str(&value.to_json()).map_err(|cause| unfit(self.key(), path, &cause))
    }
}

/// Converts a value, such as one that was [popped](Document::pop), to a serde type.
///
/// # Errors
/// `Codec` if it does not fit the type.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T> {
    let converted = serde_json::from_str(&value.to_json());
    converted.map_err(|cause| Error::new(ErrorKind::Codec, cause.to_string()))
}

pub(super) fn unfit(key: &[u8], path: &str, cause: &serde_json::Error) -> Error {
    let key = key.escape_ascii();
    Error::new(ErrorKind::Codec, format!("cannot convert {path} of \"{key}\": {cause}"))
}

async fn parse(text: &str) -> Result<Value> {
    Ok(Value::parse_paced(text.as_bytes(), None).await?)
}
