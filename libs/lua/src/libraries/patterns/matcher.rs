//! [`Matcher`]: finds a pattern in a subject by backtracking, and counts its work.

use std::ops::Range;

use smallvec::SmallVec;

use super::items::{Class, Item, Repetition, split_first};
use crate::ffi::{BYTES_PER_WORK, Raise, Stack};

const CAPTURES_MAX: usize = 32;
const ITEM_WORK: usize = 4;
/// A scan of the subject reports its work in portions of this size.
const SCAN_WORK: usize = 4096;
/// The end of a capture that is a position.
const NO_END: u32 = u32::MAX;

/// What a pair of parentheses has matched.
#[derive(Clone, Copy)]
pub(super) enum Capture<'s> {
    Text(&'s [u8]),
    /// Counted from 1.
    Position(usize),
}

/// What a path through the pattern has passed. Backtracking returns to a copy of this. It need not
/// restore the bounds of captures, because every path sets them anew before it reads them.
#[derive(Clone, Copy, Default)]
struct Path {
    /// A bit for each capture that is not closed yet.
    unclosed: u32,
    captures: u8,
}

/// A repetition that can match in another way, if the rest of the pattern fails.
#[derive(Clone, Copy)]
struct Choice<'s> {
    rest: &'s [u8],
    /// Where the repetition ends now.
    at: usize,
    path: Path,
    change: Change<'s>,
}

#[derive(Clone, Copy)]
enum Change<'s> {
    /// It gives back bytes, down to this offset.
    Shorten(usize),
    /// It takes further bytes of this class.
    Lengthen(Class<'s>),
}

/// The end of a match in the subject, if there is a match.
type Outcome = Result<Option<usize>, Raise>;

pub(super) struct Matcher<'s> {
    stack: &'s Stack<'s>,
    subject: &'s [u8],
    pattern: &'s [u8],
    /// The start and end of each capture. The memory limit keeps them far below 4 GiB.
    bounds: [[u32; 2]; CAPTURES_MAX],
    /// The path of the last match.
    matched: Path,
    /// At most one for each repetition of the pattern. The machine stack could not hold them all.
    choices: SmallVec<[Choice<'s>; 4]>,
}

impl<'s> Matcher<'s> {
    /// The pattern has neither a zero byte nor an anchor at its start.
    #[inline]
    pub(super) fn new(stack: &'s Stack<'s>, subject: &'s [u8], pattern: &'s [u8]) -> Self {
        Self {
            stack,
            subject,
            pattern,
            bounds: [[0; 2]; CAPTURES_MAX],
            matched: Path::default(),
            choices: SmallVec::new(),
        }
    }

    /// The first match that starts at `from` or, without an anchor, behind it.
    pub(super) fn find(
        &mut self,
        from: usize,
        is_anchored: bool,
    ) -> Result<Option<Range<usize>>, Raise> {
        if from > self.subject.len() {
            return Ok(None);
        }
        if is_anchored {
            return Ok(self.match_at(from)?.map(|end| from..end));
        }
        let first_class = required_class(self.pattern);
        let mut start = from;
        while start <= self.subject.len() {
            if let Some(class) = first_class {
                start = self.scan(start, class.work(), |byte| class.contains(byte))?;
            }
            if let Some(end) = self.match_at(start)? {
                return Ok(Some(start..end));
            }
            start += 1;
        }
        Ok(None)
    }

    /// How many captures the last match has.
    pub(super) fn captures(&self) -> usize {
        self.matched.captures.into()
    }

    /// A capture of the last match, counted from 0. Without any, the whole match is the first.
    pub(super) fn capture(&self, index: usize, whole: &Range<usize>) -> Result<Capture<'s>, Raise> {
        if index == 0 && self.captures() == 0 {
            return Ok(Capture::Text(&self.subject[whole.clone()]));
        }
        if index >= self.captures() {
            return Err("invalid capture index".into());
        }
        if self.matched.unclosed & 1 << index != 0 {
            return Err("unfinished capture".into());
        }
        Ok(self.closed_capture(index))
    }

    fn closed_capture(&self, index: usize) -> Capture<'s> {
        match self.bounds[index] {
            [start, NO_END] => Capture::Position(start as usize + 1),
            [start, end] => Capture::Text(&self.subject[start as usize..end as usize]),
        }
    }

    fn match_at(&mut self, mut at: usize) -> Outcome {
        let mut pattern = self.pattern;
        let mut path = Path::default();
        self.choices.clear();
        loop {
            let (item, rest) = split_first(pattern)?;
            self.stack.spend(ITEM_WORK + pattern.len() - rest.len())?;
            pattern = rest;
            let next = match item {
                Item::End => {
                    self.matched = path;
                    return Ok(Some(at));
                }
                Item::Bytes(class, Repetition::Once) => {
                    has(self.subject, class, at).then_some(at + 1)
                }
                Item::Bytes(class, Repetition::LongestNotEmpty)
                    if !has(self.subject, class, at) =>
                {
                    None
                }
                Item::Bytes(class, _) if !has(self.subject, class, at) => Some(at),
                Item::Bytes(class, repetition) => {
                    Some(self.repeat(class, repetition, rest, at, path)?)
                }
                Item::Open | Item::Position => {
                    let index = usize::from(path.captures);
                    *self.bounds.get_mut(index).ok_or("too many captures")? = [at as u32, NO_END];
                    path.unclosed |= u32::from(matches!(item, Item::Open)) << index;
                    path.captures += 1;
                    Some(at)
                }
                Item::Close => {
                    let index = path.unclosed.checked_ilog2().ok_or("invalid pattern capture")?;
                    self.bounds[index as usize][1] = at as u32;
                    path.unclosed ^= 1 << index;
                    Some(at)
                }
                Item::EndOfSubject => (at == self.subject.len()).then_some(at),
                Item::Frontier(set) => self.is_frontier(set, at).then_some(at),
                Item::Balanced(open, close) => self.balanced(open, close, at)?,
                Item::BackReference(number) => self.back_reference(number, at, path)?,
            };
            if let Some(next) = next {
                at = next;
                continue;
            }
            let Some(choice) = self.backtrack()? else { return Ok(None) };
            Choice { rest: pattern, at, path, .. } = choice;
        }
    }

    /// Returns where a repetition ends at its first try. The byte at `at` is of its class.
    #[inline]
    fn repeat(
        &mut self,
        class: Class<'s>,
        repetition: Repetition,
        rest: &'s [u8],
        at: usize,
        path: Path,
    ) -> Result<usize, Raise> {
        let end = match (repetition, class) {
            (Repetition::Shortest, _) => at,
            (Repetition::Optional, _) => at + 1,
            (_, Class::Any) => self.subject.len(),
            _ => self.scan(at + 1, class.work(), |byte| !class.contains(byte))?,
        };
        let change = match repetition {
            Repetition::Shortest => Change::Lengthen(class),
            Repetition::LongestNotEmpty => Change::Shorten(at + 1),
            _ => Change::Shorten(at),
        };
        self.stack.require_memory(self.choices.capacity() * size_of::<Choice<'_>>())?;
        self.choices.push(Choice { rest, at: end, path, change });
        Ok(end)
    }

    /// Changes the last repetition that has another way to match, and returns it.
    #[inline]
    fn backtrack(&mut self) -> Result<Option<Choice<'s>>, Raise> {
        while let Some(choice) = self.choices.last_mut() {
            let next = match choice.change {
                Change::Shorten(shortest) => (choice.at > shortest).then(|| choice.at - 1),
                Change::Lengthen(class) => {
                    self.stack.spend(class.work())?;
                    has(self.subject, class, choice.at).then_some(choice.at + 1)
                }
            };
            if let Some(next) = next {
                choice.at = next;
                return Ok(Some(*choice));
            }
            self.choices.pop();
        }
        Ok(None)
    }

    /// Zero bytes are imagined before and behind the subject.
    fn is_frontier(&self, set: Class<'_>, at: usize) -> bool {
        let before = at.checked_sub(1).map_or(0, |before| self.subject[before]);
        let behind = self.subject.get(at).copied().unwrap_or(0);
        !set.contains(before) && set.contains(behind)
    }

    fn balanced(&self, open: u8, close: u8, at: usize) -> Outcome {
        if self.subject.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1_usize;
        let last = self.scan(at + 1, 1, |byte| {
            if byte == close {
                depth -= 1;
            } else if byte == open {
                depth += 1;
            }
            depth == 0
        })?;
        Ok((depth == 0).then_some(last + 1))
    }

    fn back_reference(&self, number: u8, at: usize, path: Path) -> Outcome {
        if !(1..=path.captures).contains(&number) || path.unclosed & 1 << (number - 1) != 0 {
            return Err("invalid capture index".into());
        }
        let Capture::Text(text) = self.closed_capture(usize::from(number - 1)) else {
            return Ok(None);
        };
        let Some(candidate) = self.subject.get(at..at + text.len()) else { return Ok(None) };
        self.stack.spend(text.len() / BYTES_PER_WORK)?;
        Ok((candidate == text).then_some(at + text.len()))
    }

    /// The offset of the first byte from `at` on that ends the scan, or the end of the subject.
    #[inline(always)]
    fn scan(
        &self,
        mut at: usize,
        work_per_byte: usize,
        mut is_last: impl FnMut(u8) -> bool,
    ) -> Result<usize, Raise> {
        let chunk_bytes = (SCAN_WORK >> work_per_byte.max(1).ilog2()).max(1);
        for chunk in self.subject[at..].chunks(chunk_bytes) {
            let found = chunk.iter().position(|byte| is_last(*byte));
            let passed = found.unwrap_or(chunk.len());
            self.stack.spend(passed * work_per_byte)?;
            at += passed;
            if found.is_some() {
                break;
            }
        }
        Ok(at)
    }
}

#[inline(always)]
fn has(subject: &[u8], class: Class<'_>, at: usize) -> bool {
    subject.get(at).is_some_and(|byte| class.contains(*byte))
}

/// The class of the first byte of every match, if the start of the pattern shows it.
#[inline]
fn required_class(pattern: &[u8]) -> Option<Class<'_>> {
    let inside = pattern.strip_prefix(b"(").unwrap_or(pattern);
    match split_first(inside).ok()?.0 {
        Item::Bytes(class, Repetition::Once | Repetition::LongestNotEmpty) => Some(class),
        _ => None,
    }
}
