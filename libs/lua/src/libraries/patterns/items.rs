//! The syntax of patterns.
//!
//! A pattern is read item by item while it is matched. So, as in Lua, a fault in it is an error
//! only if the match gets that far.

/// The smallest part of a pattern.
#[derive(Clone, Copy)]
pub(super) enum Item<'p> {
    /// The pattern has no more items.
    End,
    /// `$` as the last item.
    EndOfSubject,
    /// `(`.
    Open,
    /// `)`.
    Close,
    /// `()`.
    Position,
    /// `%0` to `%9`.
    BackReference(u8),
    /// `%b`, with the bytes that open and close.
    Balanced(u8, u8),
    /// `%f`.
    Frontier(Class<'p>),
    Bytes(Class<'p>, Repetition),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Repetition {
    Once,
    /// `?`.
    Optional,
    /// `*`.
    Longest,
    /// `+`.
    LongestNotEmpty,
    /// `-`.
    Shortest,
}

/// The bytes that one place of the subject may have.
#[derive(Clone, Copy)]
pub(super) enum Class<'p> {
    Any,
    Byte(u8),
    /// What follows a `%`.
    Escaped(u8),
    /// What lies between `[` and `]`.
    Set(&'p [u8]),
}

/// The first item of a pattern, and the rest.
#[inline(always)]
pub(super) fn split_first(pattern: &[u8]) -> Result<(Item<'_>, &[u8]), &'static str> {
    let (class, rest) = match pattern {
        [] => return Ok((Item::End, pattern)),
        [b'$'] => return Ok((Item::EndOfSubject, &[])),
        [b'(', b')', rest @ ..] => return Ok((Item::Position, rest)),
        [b'(', rest @ ..] => return Ok((Item::Open, rest)),
        [b')', rest @ ..] => return Ok((Item::Close, rest)),
        [b'%', b'b', open, close, rest @ ..] => return Ok((Item::Balanced(*open, *close), rest)),
        [b'%', b'b', ..] => return Err("unbalanced pattern"),
        [b'%', b'f', b'[', rest @ ..] => {
            return split_set(rest).map(|(set, rest)| (Item::Frontier(set), rest));
        }
        [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
        [b'%', digit @ b'0'..=b'9', rest @ ..] => {
            return Ok((Item::BackReference(digit - b'0'), rest));
        }
        [b'%', byte, rest @ ..] => (Class::Escaped(*byte), rest),
        [b'%'] => return Err("malformed pattern (ends with '%')"),
        [b'[', rest @ ..] => split_set(rest)?,
        [b'.', rest @ ..] => (Class::Any, rest),
        [byte, rest @ ..] => (Class::Byte(*byte), rest),
    };
    let (repetition, rest) = match rest {
        [b'?', rest @ ..] => (Repetition::Optional, rest),
        [b'*', rest @ ..] => (Repetition::Longest, rest),
        [b'+', rest @ ..] => (Repetition::LongestNotEmpty, rest),
        [b'-', rest @ ..] => (Repetition::Shortest, rest),
        _ => (Repetition::Once, rest),
    };
    Ok((Item::Bytes(class, repetition), rest))
}

/// Takes what follows a `[`. A set is never empty, so its first member may be `]`.
fn split_set(pattern: &[u8]) -> Result<(Class<'_>, &[u8]), &'static str> {
    let first_member = usize::from(pattern.starts_with(b"^"));
    let mut end = first_member;
    while let Some(&byte) = pattern.get(end) {
        if byte == b']' && end > first_member {
            return Ok((Class::Set(&pattern[..end]), &pattern[end + 1..]));
        }
        end += if byte == b'%' { 2 } else { 1 };
    }
    Err("malformed pattern (missing ']')")
}

impl Class<'_> {
    #[inline(always)]
    pub(super) fn contains(self, byte: u8) -> bool {
        match self {
            Self::Any => true,
            Self::Byte(own) => own == byte,
            Self::Escaped(name) => escape_contains(name, byte),
            Self::Set([b'^', members @ ..]) => !set_contains(members, byte),
            Self::Set(members) => set_contains(members, byte),
        }
    }

    /// The work of [`Self::contains`].
    pub(super) fn work(self) -> usize {
        if let Self::Set(members) = self { members.len() } else { 1 }
    }
}

/// The classes are those of the locale "C".
#[inline]
fn escape_contains(name: u8, byte: u8) -> bool {
    let is_member = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_member == name.is_ascii_lowercase()
}

fn set_contains(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_member, rest) = match members {
            [] => return false,
            [b'%', name, rest @ ..] => (escape_contains(*name, byte), rest),
            // In `[a-%%]` the range takes one `%`. Lua lets the other escape the closing bracket.
            [b'%'] => return byte == b']',
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_member {
            return true;
        }
        members = rest;
    }
}
