//! From text to words and stems. A change of the outcome needs a new version of the manifest.

mod case;
mod chinese;
mod document;
mod language;
mod schema;
mod sound;
mod stop_words;
mod tokens;

pub use document::Document;
pub(crate) use document::Fingerprint;
pub use language::Language;
pub use schema::{Field, Schema};
pub use stop_words::StopWords;
pub use tokens::words;
pub(crate) use tokens::{MAX_WORD_BYTES, Tokens, fold, split_word};
