//! The options with which a command makes or changes a series.

use ferrokit_module::Result;

use super::words::{Words, is};
use crate::errors::{self, request_refusals};
use crate::labels::Labels;
use crate::options::{DuplicatePolicy, Encoding, Ignore, Options};

request_refusals! {
    UNKNOWN_ENCODING = "unknown ENCODING parameter";
    UNKNOWN_POLICY = "Unknown DUPLICATE_POLICY";
}

/// The words with which the options of any write begin.
const KEYWORDS: [&str; 7] = [
    "RETENTION",
    "ENCODING",
    "CHUNK_SIZE",
    "DUPLICATE_POLICY",
    "IGNORE",
    "ON_DUPLICATE",
    "TIMESTAMP",
];

/// Takes an option if one comes next, and returns whether it has. After an error nothing is set.
type TakeOption<'t> = dyn FnMut(&mut Words<'_>) -> Result<bool> + 't;

/// Reads all remaining words. `take_own` returns whether it has taken an option of its command.
#[inline]
pub(super) fn options(
    words: &mut Words<'_>,
    mut take_own: impl FnMut(&mut Words<'_>) -> Result<bool>,
) -> Result<Options> {
    let mut options = Options::NONE;
    if words.peek().is_none() {
        return Ok(options);
    }
    let mut take_option =
        |words: &mut Words<'_>| Ok(take_own(words)? || take_setting(words, &mut options)?);
    options.labels = match words.is_replayed() {
        true => read_as_redis(words, &mut take_option)?,
        false => read_strictly(words, &mut take_option)?,
    };
    Ok(options)
}

/// Applies the options of a client, and returns its labels. The last of a repeated option counts.
fn read_strictly(
    words: &mut Words<'_>,
    take_option: &mut TakeOption<'_>,
) -> Result<Option<Labels>> {
    let mut given = Vec::new();
    while let Some(word) = words.peek() {
        if words.take("LABELS") {
            return labels(words, is_in_capitals(word), &given, take_option).map(Some);
        }
        if !take_option(words)? {
            return Err(words.unknown());
        }
        if !given.iter().any(|it: &&[u8]| it.eq_ignore_ascii_case(word)) {
            given.push(word);
        }
    }
    Ok(None)
}

/// Takes all remaining words. Options may stand between the labels and behind them, unless they were
/// `given` before. A name with a value that its option cannot have is a label.
fn labels(
    words: &mut Words<'_>,
    has_capital_keywords: bool,
    given: &[&[u8]],
    take_option: &mut TakeOption<'_>,
) -> Result<Labels> {
    let mut pairs = Vec::new();
    while let Some(name) = words.peek() {
        let value = words.rest().nth(1);
        let may_be_option = (is_in_capitals(name) || !has_capital_keywords)
            && !given.iter().any(|it| it.eq_ignore_ascii_case(name))
            && !is_encoding_with_value(name, value);
        let mut behind = words.clone();
        if may_be_option && take_option(&mut behind).unwrap_or(false) {
            // `labels retention 30` may mean either. Redis takes it for both.
            let is_label_too = !is_in_capitals(name) && behind.left() + 2 == words.left();
            if !is_label_too {
                *words = behind;
                continue;
            }
        }
        pairs.push((words.word()?, words.word().or(Err(errors::BAD_LABELS))?));
    }
    Labels::new(pairs)
}

/// Tells the label of `COMPRESSED yes` from the option in `COMPRESSED RETENTION 5`.
fn is_encoding_with_value(name: &[u8], next: Option<&[u8]>) -> bool {
    Encoding::ALL.iter().any(|encoding| is(name, encoding.name()))
        && next.is_some_and(|next| !KEYWORDS.iter().any(|keyword| is(next, keyword)))
}

fn is_in_capitals(word: &[u8]) -> bool {
    !word.iter().any(u8::is_ascii_lowercase)
}

/// Applies the options of a command that Redis has accepted, and returns its labels.
///
/// Redis looks for the first of each keyword, even among the labels, and passes over all other words.
/// It does not check the options of a new series if the key exists.
fn read_as_redis(words: &Words<'_>, take_option: &mut TakeOption<'_>) -> Result<Option<Labels>> {
    for mut suffix in words.suffixes().rev() {
        _ = take_option(&mut suffix);
    }
    let mut rest = words.rest();
    if !rest.any(|word| is(word, "LABELS")) {
        return Ok(None);
    }
    let rest = Vec::from_iter(rest);
    let pairs = rest.as_chunks().0.iter().map(|&[name, value]| (name, value));
    Labels::of_redis(pairs).map(Some)
}

/// Returns whether the next word has begun a setting.
fn take_setting(words: &mut Words<'_>, options: &mut Options) -> Result<bool> {
    if words.take("RETENTION") {
        options.retention = Some(words.unsigned(errors::BAD_RETENTION)?);
    } else if words.take("ENCODING") {
        options.encoding = Some(words.choice(&Encoding::ALL, Encoding::name, UNKNOWN_ENCODING)?);
    } else if words.take("UNCOMPRESSED") {
        // Older clients send the encoding without its keyword.
        options.encoding = Some(Encoding::Uncompressed);
    } else if words.take("COMPRESSED") {
        options.encoding = Some(Encoding::Compressed);
    } else if words.take("CHUNK_SIZE") {
        let size = words.unsigned(errors::BAD_CHUNK_SIZE)?;
        options.chunk_size = Some(size.try_into().or(Err(errors::BAD_CHUNK_SIZE))?);
    } else if words.take("DUPLICATE_POLICY") {
        options.duplicate_policy = Some(policy(words)?);
    } else if words.take("IGNORE") {
        let max_time_diff = words.unsigned(errors::BAD_IGNORE)?;
        let max_value_diff = words.number(errors::BAD_IGNORE)?;
        options.ignore = Some(Ignore { max_time_diff, max_value_diff });
    } else {
        return Ok(false);
    }
    Ok(true)
}

pub(super) fn policy(words: &mut Words<'_>) -> Result<DuplicatePolicy> {
    words.choice(&DuplicatePolicy::ALL, DuplicatePolicy::name, UNKNOWN_POLICY)
}
