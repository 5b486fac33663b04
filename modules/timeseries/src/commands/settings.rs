//! The options with which a command makes or changes a series.

use ferrokit_module::Result;

use super::words::Words;
use crate::errors::{self, request_refusals};
use crate::labels::Labels;
use crate::options::{DuplicatePolicy, Encoding, Ignore, Options};

request_refusals! {
    UNKNOWN_ENCODING = "unknown ENCODING parameter";
    UNKNOWN_POLICY = "Unknown DUPLICATE_POLICY";
}

/// Takes all remaining words. `take_own` returns whether it has taken an option of its command.
#[inline]
pub(super) fn options(
    words: &mut Words<'_>,
    mut take_own: impl FnMut(&mut Words<'_>) -> Result<bool>,
) -> Result<Options> {
    let mut options = Options::NONE;
    while let Some(word) = words.peek() {
        let mut take_option =
            |words: &mut Words<'_>| Ok(take_own(words)? || take_setting(words, &mut options)?);
        if words.take("LABELS") {
            options.labels = Some(labels(words, is_in_capitals(word), &mut take_option)?);
        } else if !take_option(words)? {
            return Err(words.unknown());
        }
    }
    Ok(options)
}

/// Takes all remaining words. Options may stand between the labels and behind them.
///
/// A client that writes its keywords in capitals can still name a label `retention`.
fn labels(
    words: &mut Words<'_>,
    has_capital_keywords: bool,
    take_option: &mut dyn FnMut(&mut Words<'_>) -> Result<bool>,
) -> Result<Labels> {
    let all = words.rest();
    let mut pairs = Vec::new();
    while let Some(name) = words.peek() {
        let may_be_option = is_in_capitals(name) || !has_capital_keywords || words.is_replayed();
        if may_be_option && take_option(words)? {
            continue;
        }
        match (words.word()?, words.word()) {
            (name, Ok(value)) => pairs.push([name, value]),
            _ if words.is_replayed() => {}
            _ => return Err(errors::BAD_LABELS),
        }
    }
    if words.is_replayed() {
        // Redis applies such options, but also keeps their words as labels.
        pairs = Vec::from_iter(all).as_chunks().0.to_vec();
    }
    Labels::new(pairs.iter().map(|[name, value]| (name, value)))
}

fn is_in_capitals(word: &[u8]) -> bool {
    !word.iter().any(u8::is_ascii_lowercase)
}

/// Returns whether the next word has begun a setting.
fn take_setting(words: &mut Words<'_>, options: &mut Options) -> Result<bool> {
    if words.take("RETENTION") {
        words.once(&mut options.retention, |words| words.unsigned(errors::BAD_RETENTION))?;
    } else if words.take("ENCODING") {
        words.once(&mut options.encoding, |words| {
            words.choice(&Encoding::ALL, Encoding::name, UNKNOWN_ENCODING)
        })?;
    } else if words.take("UNCOMPRESSED") {
        // Older clients send the encoding without its keyword.
        words.once(&mut options.encoding, |_| Ok(Encoding::Uncompressed))?;
    } else if words.take("COMPRESSED") {
        words.once(&mut options.encoding, |_| Ok(Encoding::Compressed))?;
    } else if words.take("CHUNK_SIZE") {
        words.once(&mut options.chunk_size, |words| {
            words.unsigned(errors::BAD_CHUNK_SIZE)?.try_into().map_err(|_| errors::BAD_CHUNK_SIZE)
        })?;
    } else if words.take("DUPLICATE_POLICY") {
        words.once(&mut options.duplicate_policy, policy)?;
    } else if words.take("IGNORE") {
        words.once(&mut options.ignore, |words| {
            let max_time_diff = words.unsigned(errors::BAD_IGNORE)?;
            Ok(Ignore { max_time_diff, max_value_diff: words.number(errors::BAD_IGNORE)? })
        })?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

pub(super) fn policy(words: &mut Words<'_>) -> Result<DuplicatePolicy> {
    words.choice(&DuplicatePolicy::ALL, DuplicatePolicy::name, UNKNOWN_POLICY)
}
