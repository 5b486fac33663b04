//! [`Pattern`]: the right reply to a request, written as the words of RESP.
//!
//! | word | matches |
//! |---|---|
//! | `+OK`, `*2` | that status; the header of an array, whose elements are the next words |
//! | `:{index}`, `:0..1`, `:1..` | that integer; one in the range |
//! | `${value}`, `${value}\|nil` | that string; that string, or a miss |
//! | `$<value>`, `$<number>`, `$<id>` | the value of any item; any number; any id of a stream |

use std::ops::RangeInclusive;

use ferrokit_engine::{Error, Result};
use ferrokit_redis_client::Token;

use super::draws::Draw;
use super::load::Step;
use super::template::{Fields, Template};
use crate::server::check::wrong_answer;
use crate::server::protocol::number;
use crate::server::reader::{Fault, Reader};

/// The longest number or id, in bytes.
const ID_BYTES_MAX: usize = 41;

#[derive(Debug, Clone)]
enum Word {
    /// A line that begins with this byte.
    Line(u8, Template),
    Range(RangeInclusive<u64>),
    String(Template),
    StringOrMiss(Template),
    AnyValue,
    AnyNumber,
    AnyId,
}

impl Word {
    fn parse(word: &'static str) -> Result<Self> {
        let invalid = || Error::invalid("bench.server", format!("{word} is no reply"));
        let bound = |digits: &str| number(digits.as_bytes()).ok_or_else(invalid);
        let (kind, rest) = word.split_at_checked(1).ok_or_else(invalid)?;
        Ok(match (kind, rest, rest.split_once("..")) {
            (":", _, Some((least, ""))) => Self::Range(bound(least)?..=u64::MAX),
            (":", _, Some((least, most))) => Self::Range(bound(least)?..=bound(most)?),
            (":" | "+" | "*", ..) => Self::Line(word.as_bytes()[0], Template::parse(rest)?),
            ("$", "<value>", _) => Self::AnyValue,
            ("$", "<number>", _) => Self::AnyNumber,
            ("$", "<id>", _) => Self::AnyId,
            ("$", ..) => match rest.strip_suffix("|nil") {
                Some(string) => Self::StringOrMiss(Template::parse(string)?),
                None => Self::String(Template::parse(rest)?),
            },
            _ => return Err(invalid()),
        })
    }
}

/// A reply that is right.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Accepted {
    pub(super) bytes: usize,
    pub(super) is_miss: bool,
}

pub(super) struct Pattern {
    words: Vec<Word>,
    elements: Option<(u32, u32)>,
    /// The text that the current word must have.
    expected: Vec<u8>,
    is_miss: bool,
}

impl Pattern {
    /// # Errors
    /// `InvalidArgument` if the step's reply is not in the notation.
    pub(super) fn of(step: &Step) -> Result<Self> {
        let words = step.reply.split(' ').map(Word::parse).collect::<Result<_>>()?;
        Ok(Self { words, elements: step.elements, expected: Vec::new(), is_miss: false })
    }

    /// Checks the first reply in `bytes`.
    pub(super) fn check(
        &mut self,
        fields: &Fields,
        draw: Draw,
        bytes: &[u8],
    ) -> Result<Accepted, Fault> {
        let mut reader = Reader::new(bytes);
        self.is_miss = false;
        match self.elements {
            None => self.check_words(fields, draw, &mut reader)?,
            Some((start, end)) => {
                let Token { kind, text, .. } = reader.token(0)?;
                if kind != b'*' || number(text) != Some((end - start).into()) {
                    return Err(unexpected(kind, text));
                }
                for item in start..end {
                    self.check_words(fields, Draw::of(item), &mut reader)?;
                }
            }
        }
        Ok(Accepted { bytes: reader.used, is_miss: self.is_miss })
    }

    fn check_words(
        &mut self,
        fields: &Fields,
        draw: Draw,
        reader: &mut Reader<'_>,
    ) -> Result<(), Fault> {
        for word in &self.words {
            let is_miss = matches!(word, Word::StringOrMiss(_)) && reader.is_at_miss();
            self.is_miss |= is_miss;
            let bytes_max = match word {
                Word::Line(_, text) | Word::String(text) | Word::StringOrMiss(text) if !is_miss => {
                    text.render(fields, draw, &mut self.expected);
                    self.expected.len()
                }
                Word::AnyValue => fields.value_bytes(),
                _ => ID_BYTES_MAX,
            };
            let Token { kind, text, .. } = reader.token(bytes_max)?;
            let is_right = match (word, kind) {
                (_, b'_') => is_miss,
                (Word::Line(expected, _), _) => kind == *expected && text == self.expected,
                (Word::Range(range), b':') => number(text).is_some_and(|it| range.contains(&it)),
                (Word::String(_) | Word::StringOrMiss(_), b'$') => text == self.expected,
                (Word::AnyValue, b'$') => fields.is_value(text),
                (Word::AnyNumber, b'$') => number(text).is_some(),
                (Word::AnyId, b'$') => is_id(text),
                _ => false,
            };
            if !is_right {
                return Err(unexpected(kind, text));
            }
        }
        Ok(())
    }
}

fn is_id(text: &[u8]) -> bool {
    let mut parts = text.split(|byte| *byte == b'-');
    parts.clone().count() == 2 && parts.all(|part| number(part).is_some())
}

#[cold]
fn unexpected(kind: u8, rest: &[u8]) -> Fault {
    let what = match kind {
        b'_' => "$-1".to_owned(),
        b'$' => "another string".to_owned(),
        _ => format!("{}{}", char::from(kind), rest.escape_ascii()),
    };
    Fault::Failed(wrong_answer(what))
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::ErrorKind;

    use super::*;

    fn check(step: Step, reply: &str) -> Result<Accepted, Fault> {
        Pattern::of(&step).unwrap().check(&Fields::new(1, 100, 16), Draw::of(7), reply.as_bytes())
    }

    #[test]
    fn only_the_right_reply_is_accepted_and_only_when_it_is_whole() {
        let step = |reply| Step::new("", reply);
        let cases: [(Step, &str, &[&str]); 9] = [
            (step("+OK"), "+OK\r\n", &["+QUEUED\r\n", ":OK\r\n", "$2\r\nOK\r\n"]),
            (step(":{index}"), ":7\r\n", &[":8\r\n", ":70\r\n", "+7\r\n"]),
            (step(":1..2"), ":2\r\n", &[":0\r\n", ":3\r\n", ":-1\r\n", "*2\r\n"]),
            (
                step("$m{index}"),
                "$2\r\nm7\r\n",
                &["$2\r\nm8\r\n", "$3\r\n", "$1\r\nm\r\n", "$-1\r\n"],
            ),
            (step("$a|nil"), "$-1\r\n", &["$1\r\nb\r\n", ":0\r\n"]),
            (step("$<id>"), "$4\r\n12-0\r\n", &["$2\r\n12\r\n", "$3\r\n12-\r\n", "$99\r\n"]),
            (step("$<number>"), "$2\r\n12\r\n", &["$1\r\nx\r\n", "$-1\r\n"]),
            (step("*2 $a :1"), "*2\r\n$1\r\na\r\n:1\r\n", &["*1\r\n", "*2\r\n$1\r\na\r\n:0\r\n"]),
            (step(":{index}").for_each_of(3..5), "*2\r\n:3\r\n:4\r\n", &["*2\r\n:4\r\n", "*3\r\n"]),
        ];
        for (step, right, wrong) in cases {
            let accepted = Accepted { bytes: right.len(), is_miss: right == "$-1\r\n" };
            assert_eq!(check(step, &format!("{right}+next")).unwrap(), accepted);
            for cut in 0..right.len() {
                assert!(matches!(check(step, &right[..cut]), Err(Fault::Incomplete)), "{right}");
            }
            for wrong in wrong {
                let Err(Fault::Failed(error)) = check(step, wrong) else { panic!("{wrong}") };
                assert_eq!(error.kind(), ErrorKind::Corruption, "{wrong}");
            }
        }
        let forged = check(step("$<value>"), "$16\r\n000000000007abcd\r\n");
        assert!(matches!(forged, Err(Fault::Failed(_))));
        let Err(Fault::Failed(error)) = check(step("+OK"), "-OOM full\r\n") else { panic!() };
        assert!(error.to_string().contains("OOM full"), "{error}");
    }
}
