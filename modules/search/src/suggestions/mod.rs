//! Dictionaries of suggestions, which complete what a user has begun to type: the commands `FT.SUG*`.
//!
//! A dictionary is the value of a key, and needs no index. Every function fails with the engine's
//! errors, and if the key has another type.

mod completion;
mod stored;

use ferrokit_module::changes::Item;
use ferrokit_module::{Db, Result};

pub use self::completion::Completion;
pub(crate) use self::stored::Dictionary;
use self::stored::Entry;
use crate::pace::Pace;

/// A text that can be suggested.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Suggestion {
    /// The text.
    pub text: String,
    /// Its weight in the dictionary, or its score as a completion.
    pub score: f64,
    /// Any bytes that are returned with it.
    pub payload: Option<Vec<u8>>,
}

impl Suggestion {
    /// A suggestion without a payload.
    pub fn new(text: &str, weight: f64) -> Self {
        Self { text: text.to_owned(), score: weight, payload: None }
    }
}

/// FT.SUGADD: adds a suggestion, or changes its weight. Returns the number of suggestions.
///
/// Without a payload, the suggestion keeps the one that it has. An empty text is not added.
///
/// # Errors
/// If the text is too long, or the weight is not a number.
pub async fn add(db: &mut Db<'_>, key: &[u8], suggestion: Suggestion) -> Result<usize> {
    change(db, key, suggestion, |_, weight| weight).await
}

/// FT.SUGADD with INCR: like [`add`], but adds to the weight that the suggestion has.
pub async fn increment(db: &mut Db<'_>, key: &[u8], suggestion: Suggestion) -> Result<usize> {
    change(db, key, suggestion, |before, weight| before + weight).await
}

async fn change(
    db: &mut Db<'_>,
    key: &[u8],
    Suggestion { text, score, payload }: Suggestion,
    weigh: fn(f64, f64) -> f64,
) -> Result<usize> {
    if text.is_empty() {
        return len(db, key).await;
    }
    let mut dictionary = db.write_value::<Dictionary>(key).await?;
    let before = stored::get(&mut dictionary, &text).await?;
    let weight = weigh(before.as_ref().map_or(0.0, |it| it.weight), score);
    let mut entry = Entry::new(text, weight, Vec::new())?;
    if let Some(before) = before {
        stored::unlist(&mut dictionary, &before).await?;
        entry.payload = before.payload;
    }
    let sets_payload = payload.is_some();
    entry.payload = payload.unwrap_or(entry.payload);
    dictionary.describe(|steps| entry.describe(steps, sets_payload));
    stored::put(&mut dictionary, &entry).await?;
    let len = dictionary.table_len();
    dictionary.commit("ft.sugadd").await?;
    Ok(len)
}

/// FT.SUGDEL. Returns whether there was such a suggestion. The key goes with the last one.
pub async fn remove(db: &mut Db<'_>, key: &[u8], text: &str) -> Result<bool> {
    let mut dictionary = db.write_value::<Dictionary>(key).await?;
    let Some(entry) = stored::get(&mut dictionary, text).await? else { return Ok(false) };
    stored::unlist(&mut dictionary, &entry).await?;
    dictionary.table_remove(text.as_bytes()).await?;
    dictionary.describe(|steps| steps.add_alone("ft.sugdel", &[Item::Removed(text.as_bytes())]));
    dictionary.commit("ft.sugdel").await?;
    Ok(true)
}

/// FT.SUGLEN: the number of suggestions.
pub async fn len(db: &mut Db<'_>, key: &[u8]) -> Result<usize> {
    Ok(db.read_value::<Dictionary>(key).await?.table_len())
}

/// FT.SUGGET: the best suggestions that begin with a prefix, in any case.
pub async fn complete(
    db: &mut Db<'_>,
    key: &[u8],
    completion: &Completion,
) -> Result<Vec<Suggestion>> {
    let mut pace = Pace::unhurried(db.store().env());
    let mut dictionary = db.read_value::<Dictionary>(key).await?;
    completion.find(&mut dictionary, &mut pace).await
}
