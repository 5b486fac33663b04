//! [`Keys`]: where a group of keys is among the arguments, and how the command uses them.
//!
//! EXEC and scripts lock these keys, client tracking records them, and COMMAND shows them.

use std::ops::RangeInclusive;

use ferrokit_protocol::Command;

use crate::flags::Access;

/// A group of a command's keys. Argument 0 is the command's name.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Keys {
    /// Where they are.
    pub place: KeyPlace,
    /// How they are used.
    pub access: Access,
    /// A remark in COMMAND INFO.
    pub notes: Option<&'static str>,
    /// The distance of two keys that are [counted](KeyPlace::Counted).
    pub counted_step: usize,
}

/// Where keys are.
#[derive(Debug, Clone, Copy)]
pub enum KeyPlace {
    /// A range of arguments.
    Range {
        /// The index of the first key.
        first: usize,
        /// The last key: counted from the first, or from the end if it is negative.
        last: isize,
        /// The distance of two keys.
        step: usize,
    },
    /// The argument at this index says how many keys follow it.
    Counted(usize),
    /// One key follows a keyword.
    Behind {
        /// The keyword, in any case.
        keyword: &'static str,
        /// The index at which the search for it begins.
        from: usize,
    },
    /// The first half of the arguments behind a keyword are keys.
    HalfBehind {
        /// The keyword, in any case.
        keyword: &'static str,
        /// The index at which the search for it begins.
        from: usize,
    },
    /// No rule finds them.
    Unknown,
}

impl Keys {
    const fn new(place: KeyPlace, access: Access) -> Self {
        Self { place, access, notes: None, counted_step: 1 }
    }

    /// The key at an index.
    pub const fn at(index: usize, access: Access) -> Self {
        Self::range(index..=index, access)
    }

    /// The keys at these indexes.
    pub const fn range(indexes: RangeInclusive<usize>, access: Access) -> Self {
        let first = *indexes.start();
        let last = indexes.end().saturating_sub(first).cast_signed();
        Self::new(KeyPlace::Range { first, last, step: 1 }, access)
    }

    /// All arguments from an index on.
    pub const fn rest(first: usize, access: Access) -> Self {
        Self::new(KeyPlace::Range { first, last: -1, step: 1 }, access)
    }

    /// All arguments from an index on, except the last one.
    pub const fn all_but_last(first: usize, access: Access) -> Self {
        Self::new(KeyPlace::Range { first, last: -2, step: 1 }, access)
    }

    /// The first argument of each pair, from an index on.
    pub const fn of_pairs(first: usize, access: Access) -> Self {
        Self::new(KeyPlace::Range { first, last: -1, step: 2 }, access)
    }

    /// As many keys as the argument at `index` says, behind it.
    pub const fn counted(index: usize, access: Access) -> Self {
        Self::new(KeyPlace::Counted(index), access)
    }

    /// The first argument of as many pairs as the argument at `index` says, behind it.
    pub const fn of_counted_pairs(index: usize, access: Access) -> Self {
        Self { counted_step: 2, ..Self::counted(index, access) }
    }

    /// The key behind a keyword that may stand anywhere from an index on.
    pub const fn behind(keyword: &'static str, from: usize, access: Access) -> Self {
        Self::new(KeyPlace::Behind { keyword, from }, access)
    }

    /// The first half of the arguments behind such a keyword.
    pub const fn half_behind(keyword: &'static str, from: usize, access: Access) -> Self {
        Self::new(KeyPlace::HalfBehind { keyword, from }, access)
    }

    /// Keys that no rule can find.
    pub const fn unknown(access: Access) -> Self {
        Self::new(KeyPlace::Unknown, access)
    }

    /// Adds a remark for COMMAND INFO.
    #[must_use]
    pub const fn notes(self, notes: &'static str) -> Self {
        Self { notes: Some(notes), ..self }
    }

    /// Whether these are real keys. Channels of shards are only routed like keys.
    pub const fn are_keys(&self) -> bool {
        !self.access.contains(Access::NOT_KEY)
    }

    /// The indexes of the keys in a request.
    pub fn positions(&self, args: Command<'_>) -> impl Iterator<Item = usize> + use<> {
        let len = args.len();
        let behind = |keyword, from| {
            (from..len).find(|index| args.is(*index, keyword)).map_or(len, |index| index + 1)
        };
        match self.place {
            KeyPlace::Range { first, last, step } => {
                let end = match usize::try_from(last) {
                    Ok(last) => first + last + 1,
                    Err(_) => (len + 1).saturating_sub(last.unsigned_abs()),
                };
                (first..end.min(len)).step_by(step.max(1))
            }
            KeyPlace::Counted(index) => {
                let count = args.integer(index).ok().and_then(|it| usize::try_from(it).ok());
                let step = self.counted_step.max(1);
                let count_max = len.saturating_sub(index + 1) / step;
                let count = count.filter(|count| *count <= count_max).unwrap_or(0);
                (index + 1..index + 1 + count * step).step_by(step)
            }
            KeyPlace::Behind { keyword, from } => {
                let first = behind(keyword, from);
                (first..len.min(first + 1)).step_by(1)
            }
            KeyPlace::HalfBehind { keyword, from } => {
                let first = behind(keyword, from);
                (first..first + (len - first) / 2).step_by(1)
            }
            KeyPlace::Unknown => (0..0).step_by(1),
        }
    }
}
