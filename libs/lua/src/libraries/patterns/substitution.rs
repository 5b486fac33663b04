//! [`Substitution`]: `string.gsub`.

use std::ops::Range;

use super::matcher::{Capture, Matcher};
use super::pieces::Pieces;
use super::{PATTERN, SUBJECT, behind, prepare_strings, push_captures, split_anchor, up_to_zero};
use crate::ffi::{Next, Raise, Stack, Stepwise, Value};
use crate::libraries::output::{CHUNK_BYTES, append};

const REPLACEMENT: i32 = 3;
/// The limit is at this index at first, and then the table of the pieces.
const LIMIT: i32 = 4;

/// One call of `gsub`. A function or a table gives its replacement between two steps.
#[derive(Clone, Copy, Default)]
pub(crate) struct Substitution {
    progress: Progress,
    /// Absent before the first step.
    out: Option<Pieces>,
}

/// How far the subject has been searched.
#[derive(Clone, Copy, Default)]
struct Progress {
    matches: i32,
    matches_max: i32,
    /// Where the next search starts.
    from: usize,
    /// The output has all that comes of the subject up to here.
    written: usize,
    /// The end of the last match.
    end: usize,
}

impl Stepwise for Substitution {
    fn step(&mut self, stack: &mut Stack<'_>) -> Result<Next, Raise> {
        let progress = &mut self.progress;
        if let Some(out) = &mut self.out {
            take_replacement(stack, progress, out)?;
            return ask_for_replacement(stack, progress, out);
        }
        prepare_strings(stack);
        stack.coerce_to_string(REPLACEMENT);
        let len = stack.string_argument(SUBJECT)?.len();
        stack.string_argument(PATTERN)?;
        progress.matches_max = stack.integer_argument_or(LIMIT, len as i64 + 1)? as i32;
        match stack.value(REPLACEMENT) {
            Value::String(template) => replace_all(stack, progress, template),
            Value::Function | Value::Table => {
                stack.truncate(REPLACEMENT);
                stack.push_table(0);
                ask_for_replacement(stack, progress, self.out.insert(Pieces::new(LIMIT)))
            }
            _ => Err(Raise::Argument(REPLACEMENT, "string/function/table expected".into())),
        }
    }
}

impl Progress {
    fn next_match(
        &mut self,
        matcher: &mut Matcher<'_>,
        is_anchored: bool,
    ) -> Result<Option<Range<usize>>, Raise> {
        if self.matches >= self.matches_max || is_anchored && self.matches > 0 {
            return Ok(None);
        }
        let Some(whole) = matcher.find(self.from, is_anchored)? else { return Ok(None) };
        self.matches += 1;
        self.from = behind(&whole);
        self.end = whole.end;
        Ok(Some(whole))
    }

    /// Adds the second result to the string on top.
    fn finish(&self, stack: &Stack<'_>) -> Next {
        stack.push_number(self.matches.into());
        Next::Return(2)
    }
}

fn replace_all(stack: &Stack<'_>, progress: &mut Progress, template: &[u8]) -> Result<Next, Raise> {
    let subject = stack.string_argument(SUBJECT)?;
    let (is_anchored, pattern) = split_anchor(up_to_zero(stack, stack.string_argument(PATTERN)?)?);
    let mut matcher = Matcher::new(stack, subject, pattern);
    let mut out = Vec::with_capacity(CHUNK_BYTES.min(subject.len() + template.len()));
    while let Some(whole) = progress.next_match(&mut matcher, is_anchored)? {
        append(stack, &mut out, &subject[progress.written..whole.start])?;
        expand(stack, &mut out, template, |number| match number {
            0 => Ok(Capture::Text(&subject[whole.clone()])),
            _ => matcher.capture(number - 1, &whole),
        })?;
        progress.written = whole.end;
    }
    append(stack, &mut out, &subject[progress.written..])?;
    stack.return_bytes(&out)?;
    Ok(progress.finish(stack))
}

/// Appends a template, with captures in place of `%0` to `%9`.
fn expand<'s>(
    stack: &Stack<'_>,
    out: &mut Vec<u8>,
    mut template: &[u8],
    capture: impl Fn(usize) -> Result<Capture<'s>, Raise>,
) -> Result<(), Raise> {
    while let Some(percent) = memchr::memchr(b'%', template) {
        stack.pace()?;
        append(stack, out, &template[..percent])?;
        // Behind a last `%`, Lua reads the zero byte that ends its strings.
        match template.get(percent + 1).copied().unwrap_or(0) {
            digit @ b'0'..=b'9' => match capture(usize::from(digit - b'0'))? {
                Capture::Text(text) => append(stack, out, text)?,
                Capture::Position(position) => out.extend(position.to_string().as_bytes()),
            },
            byte => out.push(byte),
        }
        template = template.get(percent + 2..).unwrap_or_default();
    }
    append(stack, out, template)
}

/// Goes on to the next match, or to the end.
fn ask_for_replacement(
    stack: &mut Stack<'_>,
    progress: &mut Progress,
    out: &mut Pieces,
) -> Result<Next, Raise> {
    stack.pace()?;
    let subject = stack.string_argument(SUBJECT)?;
    let (is_anchored, pattern) = split_anchor(up_to_zero(stack, stack.string_argument(PATTERN)?)?);
    let mut matcher = Matcher::new(stack, subject, pattern);
    let Some(whole) = progress.next_match(&mut matcher, is_anchored)? else {
        out.append(stack, &subject[progress.written..])?;
        drop(matcher);
        out.push(stack)?;
        return Ok(progress.finish(stack));
    };
    out.append(stack, &subject[progress.written..whole.start])?;
    progress.written = whole.start;
    if stack.value(REPLACEMENT) == Value::Table {
        push_captures(stack, &matcher, &whole, 1)?;
        return Ok(Next::Index(REPLACEMENT));
    }
    stack.push_copy(REPLACEMENT);
    push_captures(stack, &matcher, &whole, matcher.captures().max(1)).map(Next::Call)
}

/// Pops the replacement of the last match. Nil and false keep the match.
fn take_replacement(
    stack: &mut Stack<'_>,
    progress: &mut Progress,
    out: &mut Pieces,
) -> Result<(), Raise> {
    stack.coerce_to_string(-1);
    match stack.value(-1) {
        Value::Nil | Value::Boolean(false) => {}
        Value::String(text) => {
            out.append(stack, text)?;
            progress.written = progress.end;
        }
        other => return Err(format!("invalid replacement value (a {})", other.type_name()).into()),
    }
    stack.truncate(LIMIT);
    Ok(())
}
