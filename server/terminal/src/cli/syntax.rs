//! [`Argument`]: the grammar of a command, and what it expects after some words.

use std::fmt;

use super::command::is_word;
use crate::client::Value;
use crate::escape;

/// An entry of `arguments` in the reply of `COMMAND DOCS`. Its texts are escaped.
#[derive(Clone)]
pub(super) struct Argument {
    /// The keyword that introduces it.
    token: Option<String>,
    body: Body,
    is_optional: bool,
    repeats: bool,
    /// Whether each repetition has the keyword again.
    repeats_token: bool,
}

#[derive(Clone)]
enum Body {
    /// The keyword is all.
    Nothing,
    Word {
        name: String,
        is_number: bool,
    },
    OneOf(Vec<Argument>),
    Block(Vec<Argument>),
}

impl Argument {
    pub(super) fn list(docs: &Value) -> Vec<Self> {
        docs.field("arguments").items().iter().map(Self::parse).collect()
    }

    fn parse(docs: &Value) -> Self {
        let text = |name| Some(escape::text(docs.field(name).bytes())).filter(|it| !it.is_empty());
        let has_flag =
            |flag| docs.field("flags").items().iter().any(|it| is_word(it.bytes(), flag));
        let body = match docs.field("type").bytes() {
            b"pure-token" => Body::Nothing,
            b"oneof" => Body::OneOf(Self::list(docs)),
            b"block" => Body::Block(Self::list(docs)),
            kind => Body::Word {
                name: text("display_text").or_else(|| text("name")).unwrap_or_default(),
                is_number: matches!(kind, b"integer" | b"double" | b"unix-time"),
            },
        };
        Self {
            token: text("token"),
            body,
            is_optional: has_flag("optional"),
            repeats: has_flag("multiple"),
            repeats_token: has_flag("multiple_token"),
        }
    }

    /// The keywords with which it can begin.
    fn first_tokens(&self) -> Vec<&str> {
        match (&self.token, &self.body) {
            (Some(token), _) => vec![token],
            (None, Body::OneOf(choices)) => choices.iter().flat_map(Self::first_tokens).collect(),
            (None, Body::Block(parts)) => next_tokens(parts),
            (None, Body::Nothing | Body::Word { .. }) => Vec::new(),
        }
    }

    /// Whether it can begin with this word as a value.
    fn takes_value(&self, word: &[u8]) -> bool {
        match (&self.token, &self.body) {
            (Some(_), _) | (None, Body::Nothing) => false,
            (None, Body::Word { is_number, .. }) => !is_number || looks_like_number(word),
            (None, Body::OneOf(inner)) => inner.iter().any(|it| it.takes_value(word)),
            (None, Body::Block(parts)) => within_reach(parts).iter().any(|it| it.takes_value(word)),
        }
    }

    /// Takes one occurrence from the words. Returns what it still expects if they run out.
    fn consume(&self, words: &mut &[Vec<u8>]) -> Vec<Self> {
        if self.token.is_some() {
            words.split_off_first();
        }
        match (&self.body, words.first()) {
            (Body::Nothing, _) => Vec::new(),
            (Body::Block(parts), _) => expected_after(parts, words),
            (_, None) => {
                vec![Self { token: None, is_optional: false, repeats: false, ..self.clone() }]
            }
            (Body::OneOf(choices), Some(word)) => match choose(choices, word) {
                Some((_, choice)) => choice.consume(words),
                None => Vec::new(),
            },
            (Body::Word { .. }, Some(_)) => {
                words.split_off_first();
                Vec::new()
            }
        }
    }

    /// Its further occurrences.
    fn repetition(&self) -> Self {
        let has_token = self.repeats_token || matches!(self.body, Body::Nothing);
        Self { token: self.token.clone().filter(|_| has_token), is_optional: true, ..self.clone() }
    }

    /// One occurrence, without brackets.
    fn once(&self) -> String {
        let body = match &self.body {
            Body::Nothing => None,
            Body::Word { name, .. } => Some(name.clone()),
            Body::OneOf(choices) => Some(join(choices, "|")),
            Body::Block(parts) => Some(join(parts, " ")),
        };
        [self.token.clone(), body].into_iter().flatten().collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for Argument {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let once = self.once();
        let keeps_token = self.token.is_none() || self.repeats_token;
        // Only a word is written again. With a group, each level of nesting would double the text.
        let text = match (&self.body, self.repeats) {
            (_, false) => once,
            (_, true) if self.is_optional && keeps_token => format!("{once} ..."),
            (Body::Word { .. }, true) => format!("{once} [{} ...]", self.repetition().once()),
            (_, true) => format!("{once} [...]"),
        };
        if self.is_optional { write!(out, "[{text}]") } else { out.write_str(&text) }
    }
}

pub(super) fn join(arguments: &[Argument], separator: &str) -> String {
    arguments.iter().map(Argument::to_string).collect::<Vec<_>>().join(separator)
}

/// The keywords that can come first.
pub(super) fn next_tokens(arguments: &[Argument]) -> Vec<&str> {
    within_reach(arguments).iter().flat_map(Argument::first_tokens).collect()
}

/// Takes the words that fit the arguments, and returns the arguments that may follow them. That is
/// nothing if a word is left. Optional neighbours may come in any order, as servers allow.
pub(super) fn expected_after(arguments: &[Argument], words: &mut &[Vec<u8>]) -> Vec<Argument> {
    let mut expected = arguments.to_vec();
    while let Some(word) = words.first() {
        let Some((index, _)) = choose(within_reach(&expected), word) else { return Vec::new() };
        let argument = expected.remove(index);
        if !argument.is_optional {
            expected.drain(..index);
        }
        let count = words.len();
        let mut next = argument.consume(words);
        if words.len() == count {
            return Vec::new();
        }
        next.extend(argument.repeats.then(|| argument.repetition()));
        expected.splice(..0, next);
    }
    expected
}

/// The optional arguments at the front, and the first that is required.
fn within_reach(arguments: &[Argument]) -> &[Argument] {
    arguments.split_inclusive(|it| !it.is_optional).next().unwrap_or_default()
}

/// A keyword goes before a value, and a required value before an optional one.
fn choose<'a>(candidates: &'a [Argument], word: &[u8]) -> Option<(usize, &'a Argument)> {
    let all = || candidates.iter().enumerate();
    let has_token = |it: &Argument| it.first_tokens().iter().any(|token| is_word(word, token));
    let by_value = || all().filter(|(_, it)| it.takes_value(word));
    all().find(|(_, it)| has_token(it)).or_else(|| by_value().min_by_key(|(_, it)| it.is_optional))
}

/// Also the bounds of ranges, such as `(5`, `-inf` and `+`.
fn looks_like_number(word: &[u8]) -> bool {
    matches!(word, [b'0'..=b'9' | b'-' | b'+' | b'.' | b'(', ..]) || is_word(word, "inf")
}
