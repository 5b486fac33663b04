//! [`Cause`]: why a module has refused an operation, and [`refusals!`](crate::refusals), which
//! declares the texts of each cause.
//!
//! A [`Refusal`] is only a text, also when it comes from another shard. So one
//! declaration both makes a text and recognizes it, and a change of the wording keeps the cause.

use crate::{Refusal, RefusalKind, Result};

/// Why a module has refused an operation. The function `cause_of` of the module returns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Cause {
    /// An argument, an option or a definition is not valid.
    InvalidArgument,
    /// A request, a value or a result is larger than a limit allows.
    LimitExceeded,
    /// The module does not implement this, or not with this engine.
    Unsupported,
    /// Stored data are damaged, or a later version has written them. Damage can also be an error
    /// of the engine: see [`is_damage`](crate::Refusal::is_damage).
    Damaged,
    /// The operation has run out of time.
    Timeout,
    /// No embedder has made the vector of a text.
    EmbedderFailed,
    /// The operation needs a key that does not exist.
    NoSuchKey,
    /// The operation would create a key that exists.
    KeyExists,
    /// A position lies outside an array, or a number outside the range of its format.
    OutOfRange,
    /// An integer would leave the range of 64 bits.
    Overflow,
    /// A result would be infinite, or not a number.
    NotFinite,

    /// A text is not JSON.
    InvalidJson,
    /// A JSON path cannot be parsed, or cannot be used for this operation.
    InvalidPath,
    /// A JSON path that must select a value selects none.
    NoSuchPath,

    /// There is no index of this name.
    NoSuchIndex,
    /// An index has this name already.
    IndexExists,
    /// The index is being compared with the data. The operation can be tried again.
    IndexLoading,
    /// There is no alias of this name.
    NoSuchAlias,
    /// An alias has this name already.
    AliasExists,
    /// The cursor of an aggregation has ended or expired.
    NoSuchCursor,
    /// A query names a field or a property that does not exist.
    NoSuchField,
    /// A query, a filter or an expression cannot be parsed, or does not fit its index.
    InvalidQuery,

    /// There is no time series at this key.
    NoSuchSeries,
    /// There is no compaction rule between these series.
    NoSuchRule,
    /// A new compaction rule does not fit the rules that its series have.
    RuleConflict,
    /// The series has a sample at this time, and its duplicate policy refuses the new one.
    DuplicateSample,
    /// A time lies before the retention period, or an increment before the newest sample.
    SampleTooOld,

    /// The vector set has no element of this name.
    NoSuchElement,
    /// A vector has another number of dimensions than its set or its index.
    DimensionMismatch,
}

/// Declares the refusals of a module, grouped by their [`Cause`].
///
/// ```ignore
/// ferrokit_module::refusals! {
///     InvalidArgument {
///         NO_CAPACITY = "ERR the capacity must be positive";
///     }
///     LimitExceeded {
///         too_long(bytes_max) = "ERR an element may have {bytes_max} bytes";
///     }
/// }
/// ```
///
/// A name alone becomes a constant. A name with parameters becomes a function that formats them.
/// Both are visible in the crate.
///
/// The macro also defines `pub fn cause_of(&Refusal) -> Option<Cause>`. It takes the first
/// declaration that can have made the text, so put a general wording after the specific ones.
#[macro_export]
macro_rules! refusals {
    ($($cause:ident { $($name:ident $(($($parameter:ident),+))? = $text:literal;)+ })+) => {
        $($($crate::refusals!(@item $name $(($($parameter),+))? = $text);)+)+

        /// Why this module has refused an operation. It is `None` for the refusals that all
        /// commands share and for errors of the engine, which `Refusal::kind` tells apart.
        pub fn cause_of(refusal: &$crate::Refusal) -> Option<$crate::Cause> {
            $crate::Cause::find(&[$($(($crate::Cause::$cause, $text),)+)+], refusal)
        }
    };
    (@item $name:ident = $text:literal) => {
        pub(crate) const $name: $crate::Refusal = $crate::Refusal::text($text);
    };
    (@item $name:ident ($($parameter:ident),+) = $text:literal) => {
        #[cold]
        pub(crate) fn $name($($parameter: impl ::std::fmt::Display),+) -> $crate::Refusal {
            $crate::Refusal::Text(format!($text, $($parameter = $parameter),+).into())
        }
    };
}

impl Cause {
    /// The cause of the first template that fits a refusal. Only `refusals!` calls this.
    #[doc(hidden)]
    pub fn find(templates: &[(Self, &str)], refusal: &Refusal) -> Option<Self> {
        let Refusal::Text(text) = refusal else { return None };
        templates.iter().find(|(_, template)| fits(template, text)).map(|(cause, _)| *cause)
    }
}

/// Whether `format!` can make a text from a template.
fn fits(template: &str, text: &str) -> bool {
    let Some((start, holes)) = template.split_once('{') else { return text == template };
    let mut after_holes = holes.split('{').map(|hole| hole.rsplit('}').next().unwrap_or_default());
    let end = after_holes.next_back().unwrap_or_default();
    let Some(middle) = text.strip_prefix(start).and_then(|rest| rest.strip_suffix(end)) else {
        return false;
    };
    after_holes.try_fold(middle, |rest, words| Some(rest.split_once(words)?.1)).is_some()
}

/// Fails with the refusal unless a condition holds.
#[inline]
pub fn require(holds: bool, refusal: Refusal) -> Result<()> {
    if holds { Ok(()) } else { Err(refusal) }
}

/// Gives `None` in place of the refusal of a key that has another type.
#[inline]
pub fn unless_wrong_type<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(refusal) if refusal.kind() == RefusalKind::WrongType => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
#[allow(unreachable_pub, reason = "a module exports its `cause_of`")]
mod tests {
    use crate::{Cause, Refusal};

    crate::refusals! {
        Timeout {
            LATE = "ERR too late";
        }
        NoSuchField {
            no_field(index, field) = "ERR {index} has no field `{field}`";
        }
        InvalidJson {
            unclosed(line) = "ERR {{ without }} in line {line}";
        }
    }

    #[test]
    fn a_declared_refusal_has_its_cause_whatever_its_arguments() {
        assert_eq!(cause_of(&LATE), Some(Cause::Timeout));
        assert_eq!(no_field("books", 7).to_string(), "ERR books has no field `7`");
        for argument in ["", "too late", "`", " has no field `", "{}", "é"] {
            assert_eq!(cause_of(&no_field(argument, argument)), Some(Cause::NoSuchField));
            assert_eq!(cause_of(&unclosed(argument)), Some(Cause::InvalidJson));
        }
    }

    #[test]
    fn a_similar_text_has_no_cause() {
        for text in
            ["ERR too late!", "ERR a has no `b`", "ERR a has no field `", "a has no field `b`"]
        {
            assert_eq!(cause_of(&Refusal::text(text)), None, "{text}");
        }
    }
}
