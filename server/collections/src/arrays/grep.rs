//! ARGREP, which finds the elements of an array by their text.

use std::fmt::Write;
use std::ops::ControlFlow;

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::arrays::{Indexes, LAST};
use ferrokit_redis::{Refusal, Result, glob};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::system::rounds::next_round;
use regex::bytes::{Regex, RegexBuilder};

use super::{index, limit_at, write_element};

const PREDICATES_MAX: usize = 250;
const EXPRESSION_BYTES_MAX: usize = 2048;
/// The memory of one compiled expression, and that of its cache.
const AUTOMATON_BYTES_MAX: usize = 256 << 10;
const FORMS: [(&str, Form); 4] =
    [("exact", Form::Exact), ("match", Form::Part), ("glob", Form::Glob), ("re", Form::Expression)];

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("array", Categories::ARRAY);
    group
        .command("argrep", AtLeast(6), grep)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary(
            "Returns the indexes of the elements in a range that match some texts or patterns.",
        )
        .arguments(
            "key:key start:string end:string predicate(exact:string=EXACT|match:string=MATCH|\
             glob:string=GLOB|re:string=RE)... [options(and=AND|or=OR|limit:integer=LIMIT|\
             withvalues=WITHVALUES|nocase=NOCASE)...]",
        )
        .complexity("O(log N + M * P) for M elements in the range and P predicates")
        .since("8.8.0");
}

#[derive(Clone, Copy)]
enum Form {
    Exact,
    Part,
    Glob,
    Expression,
}

/// With NOCASE, the texts are in lower case.
enum Predicate {
    Exact(Vec<u8>),
    Part(Vec<u8>),
    Glob(Vec<u8>),
    Expression(Regex),
}

impl Predicate {
    fn new(form: Form, text: &[u8], ignores_case: bool) -> Result<Self> {
        let folded = || if ignores_case { text.to_ascii_lowercase() } else { text.to_vec() };
        Ok(match form {
            Form::Exact => Self::Exact(folded()),
            Form::Part => Self::Part(folded()),
            Form::Glob => Self::Glob(folded()),
            Form::Expression => Self::Expression(compile(text, ignores_case)?),
        })
    }

    fn holds(&self, value: &[u8]) -> bool {
        match self {
            Self::Exact(text) => value == text,
            Self::Part(text) => memchr::memmem::find(value, text).is_some(),
            Self::Glob(pattern) => glob::matches(pattern, value),
            Self::Expression(expression) => expression.is_match(value),
        }
    }
}

/// As in Redis, an expression is about bytes, and its dot matches a line break too.
fn compile(text: &[u8], ignores_case: bool) -> Result<Regex> {
    let error = |why: &str| Refusal::Text(format!("ERR {why}").into());
    if text.is_empty() {
        return Err(error("regular expression is empty"));
    }
    let mut pattern = String::new();
    for &byte in text {
        match byte.is_ascii() {
            true => pattern.push(byte.into()),
            // Writing to a string cannot fail.
            false => _ = write!(pattern, "\\x{byte:02x}"),
        }
    }
    let built = RegexBuilder::new(&pattern)
        .unicode(false)
        .dot_matches_new_line(true)
        .case_insensitive(ignores_case)
        .size_limit(AUTOMATON_BYTES_MAX)
        .dfa_size_limit(AUTOMATON_BYTES_MAX)
        .build();
    built.map_err(|failure| {
        // The lines before the last one repeat the pattern.
        let text = failure.to_string();
        match text.lines().next_back().unwrap_or_default().trim_start_matches("error: ") {
            why if why.starts_with("backreferences") => error(&format!("regular expression {why}")),
            why => error(&format!("invalid regular expression: {why}")),
        }
    })
}

/// The arguments behind the range.
#[derive(Default)]
struct Search<'c> {
    predicates: Vec<(Form, &'c [u8])>,
    needs_all: bool,
    ignores_case: bool,
    has_values: bool,
    limit: Option<usize>,
}

impl<'c> Search<'c> {
    fn parse(cx: &Context<'c>) -> Result<Self> {
        let mut search = Self::default();
        let mut next = 4;
        while next < cx.args.len() {
            let is = |word: &str| cx.args.is(next, word);
            if let Some((_, form)) = FORMS.into_iter().find(|(word, _)| is(word)) {
                next += 1;
                search.add(form, cx.args.get(next).ok_or(Refusal::SYNTAX)?)?;
            } else if is("limit") && next + 1 < cx.args.len() {
                next += 1;
                search.limit = Some(limit_at(cx, next)?);
            } else if is("and") || is("or") {
                search.needs_all = is("and");
            } else if is("nocase") {
                search.ignores_case = true;
            } else if is("withvalues") {
                search.has_values = true;
            } else {
                return Err(Refusal::SYNTAX);
            }
            next += 1;
        }
        if search.predicates.is_empty() { Err(Refusal::SYNTAX) } else { Ok(search) }
    }

    fn add(&mut self, form: Form, text: &'c [u8]) -> Outcome {
        let why = if self.predicates.len() == PREDICATES_MAX {
            format!("ERR too many predicates, maximum is {PREDICATES_MAX}")
        } else if matches!(form, Form::Expression) && text.len() > EXPRESSION_BYTES_MAX {
            format!("ERR regular expression is too long, maximum is {EXPRESSION_BYTES_MAX} bytes")
        } else {
            self.predicates.push((form, text));
            return Ok(());
        };
        Err(Refusal::Text(why.into()))
    }
}

fn bound(text: &[u8]) -> Result<u64> {
    match text {
        b"-" => Ok(0),
        b"+" => Ok(LAST),
        _ => index(text),
    }
}

async fn grep(cx: &mut Context<'_>) -> Outcome {
    let indexes = Indexes { start: bound(cx.args.at(2))?, end: bound(cx.args.at(3))? };
    let search = Search::parse(cx)?;
    let mut predicates = Vec::with_capacity(search.predicates.len());
    for &(form, text) in &search.predicates {
        if matches!(predicates.last(), Some(Predicate::Expression(_))) {
            next_round().await;
        }
        predicates.push(Predicate::new(form, text, search.ignores_case)?);
    }
    let mark = cx.reply.mark();
    let mut found = 0;
    let mut folded = Vec::new();
    let mut test = |index: u64, value: &[u8]| {
        if search.ignores_case {
            value.clone_into(&mut folded);
            folded.make_ascii_lowercase();
        }
        let text = if search.ignores_case { &folded } else { value };
        let mut outcomes = predicates.iter().map(|predicate| predicate.holds(text));
        let matches = if search.needs_all { outcomes.all(|it| it) } else { outcomes.any(|it| it) };
        match (matches, search.has_values) {
            (false, _) => return ControlFlow::Continue(()),
            (true, false) => cx.reply.unsigned(index),
            (true, true) => write_element(cx.reply, index, value),
        }
        found += 1;
        if search.limit == Some(found) { ControlFlow::Break(()) } else { cx.reply.while_it_fits() }
    };
    cx.db.array_scan(cx.args.at(1), indexes, &mut test).await?;
    cx.reply.insert(mark, |reply| reply.array(found));
    Ok(())
}
