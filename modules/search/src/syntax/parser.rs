//! The grammar of queries.
//!
//! From dialect 2 on, a space binds more tightly than `|`, and `-` and `@field:` apply to one
//! operand. In dialect 1, `|` binds more tightly, and a run of plain words is one operand.

use ferrokit_module::Result;

use super::scanner::{Scanner, is_word_byte, lossy};
use super::{Node, Parameters, Pattern, Term, Tree, brackets, tags};
use crate::refusals;

const TEXT_BYTES_MAX: usize = 8 << 20;
const DEPTH_MAX: usize = 64;
const OPERANDS_MAX: usize = 16_384;
const FUZZY_DISTANCE_MAX: u8 = 3;

pub(crate) fn parse(text: &[u8], parameters: &Parameters, dialect: u8) -> Result<Tree> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(refusals::long_query(TEXT_BYTES_MAX));
    }
    let input = Scanner::new(text, parameters, dialect);
    let mut parser = Parser { input, depth: 0, operands: 0, is_in_fields: false };
    if parser.input.next_token().is_none() {
        return Ok(Tree { filter: Node::Or(Vec::new()), nearest: None });
    }
    let filter = parser.expression()?;
    let mut input = parser.input;
    let has_nearest = dialect > 1 && input.take("=>");
    let nearest = has_nearest.then(|| brackets::nearest(&mut input)).transpose()?;
    match input.next_token() {
        None => Ok(Tree { filter, nearest }),
        Some(_) => Err(input.error()),
    }
}

struct Parser<'q> {
    input: Scanner<'q>,
    depth: usize,
    operands: usize,
    is_in_fields: bool,
}

/// A word of the query, or the value of a parameter.
struct Operand {
    /// At least one.
    words: Vec<String>,
    /// A value such as `a@b.org` also stands for the word of a document that escapes its punctuation.
    unsplit: Option<String>,
}

fn term_of(word: String, is_open_before: bool, is_open_behind: bool) -> Node {
    Node::Term(match (is_open_before, is_open_behind) {
        (false, false) if word.is_empty() => Term::Phrase(word),
        (false, false) => Term::Word(word),
        (false, true) => Term::Pattern(Pattern::Prefix(word)),
        (true, false) => Term::Pattern(Pattern::Suffix(word)),
        (true, true) => Term::Pattern(Pattern::Infix(word)),
    })
}

fn joined(mut nodes: Vec<Node>, join: fn(Vec<Node>) -> Node) -> Node {
    if nodes.len() == 1 { nodes.remove(0) } else { join(nodes) }
}

impl Parser<'_> {
    fn expression(&mut self) -> Result<Node> {
        match self.input.dialect {
            1 => self.intersection(|parser| parser.union(Self::operand)),
            _ => self.union(|parser| parser.intersection(Self::operand)),
        }
    }

    fn union(&mut self, part: fn(&mut Self) -> Result<Node>) -> Result<Node> {
        let mut nodes = vec![part(self)?];
        while self.input.next_token() == Some(b'|') {
            self.input.expect("|")?;
            nodes.push(part(self)?);
        }
        Ok(joined(nodes, Node::Or))
    }

    fn intersection(&mut self, part: fn(&mut Self) -> Result<Node>) -> Result<Node> {
        let mut nodes = vec![part(self)?];
        while !matches!(self.input.next_token(), None | Some(b')' | b'|' | b'=')) {
            nodes.push(part(self)?);
        }
        Ok(joined(nodes, Node::And))
    }

    /// Every recursion passes through here.
    fn operand(&mut self) -> Result<Node> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(refusals::deep_query(DEPTH_MAX));
        }
        self.count_operand()?;
        let node = self.plain_operand()?;
        self.depth -= 1;
        let mut ahead = self.input;
        if ahead.take("=>") && ahead.take("{") {
            self.input = ahead;
            return brackets::tuned(&mut self.input, node);
        }
        Ok(node)
    }

    fn count_operand(&mut self) -> Result<()> {
        self.operands += 1;
        if self.operands > OPERANDS_MAX {
            return Err(refusals::too_many_operands(OPERANDS_MAX));
        }
        Ok(())
    }

    fn plain_operand(&mut self) -> Result<Node> {
        let next = self.input.next_token();
        if self.input.take("-") {
            Ok(Node::Not(self.operand()?.into()))
        } else if self.input.take("~") {
            Ok(Node::Optional(self.operand()?.into()))
        } else if self.input.take("(") {
            let node = self.expression()?;
            self.input.expect(")")?;
            Ok(node)
        } else if self.input.dialect > 1 && self.input.take("ismissing(") {
            let field = self.input.field()?;
            self.input.expect(")")?;
            Ok(Node::Missing(field))
        } else if next == Some(b'@') {
            self.with_fields()
        } else if self.is_at_lone_star() {
            let is_allowed = !self.is_in_fields && (self.input.dialect > 1 || self.depth == 1);
            if is_allowed {
                self.input.expect("*").map(|()| Node::All)
            } else {
                Err(self.input.error())
            }
        } else {
            self.terms()
        }
    }

    fn is_at_lone_star(&self) -> bool {
        let begins_word = |byte: &u8| is_word_byte(*byte) || *byte == b'$';
        self.input
            .rest()
            .strip_prefix(b"*")
            .is_some_and(|rest| !rest.first().is_some_and(begins_word))
    }

    fn terms(&mut self) -> Result<Node> {
        let first = self.term()?;
        let takes_more = self.input.dialect == 1 && matches!(first, Node::Term(Term::Word(_)));
        let mut nodes = vec![first];
        while takes_more && self.input.next_token().is_some_and(is_word_byte) {
            self.count_operand()?;
            nodes.push(self.term()?);
        }
        Ok(joined(nodes, Node::And))
    }

    fn term(&mut self) -> Result<Node> {
        if let Some(pattern) = self.input.wildcard()? {
            return Ok(Node::Term(Term::Pattern(Pattern::Wildcard(pattern))));
        }
        match self.input.peek() {
            Some(b'"' | b'\'') => Ok(Node::Term(Term::Phrase(lossy(self.input.quoted()?)))),
            Some(b'%') => self.fuzzy(),
            _ => self.plain_term(),
        }
    }

    /// Words, of which the first may follow a `*`, and the last may have one behind it.
    fn plain_term(&mut self) -> Result<Node> {
        let is_open_before = self.input.take_adjacent("*");
        let Operand { words, unsplit } = self.words()?;
        let is_open_behind = self.input.take_adjacent("*");
        let last = words.len() - 1;
        let term =
            |(at, word)| term_of(word, is_open_before && at == 0, is_open_behind && at == last);
        let all = joined(words.into_iter().enumerate().map(term).collect(), Node::And);
        Ok(match unsplit {
            Some(word) => Node::Or(vec![all, term_of(word, is_open_before, is_open_behind)]),
            None => all,
        })
    }

    /// Reads a word, or a parameter. In its value, an operator only separates words.
    fn words(&mut self) -> Result<Operand> {
        let Some(value) = self.input.parameter()? else {
            return Ok(Operand { words: vec![self.input.word()?], unsplit: None });
        };
        let mut inner = Scanner::new(value, &[], self.input.dialect);
        let mut words = Vec::new();
        inner.skip(|byte| !is_word_byte(byte));
        while inner.peek().is_some() {
            if !words.is_empty() {
                self.count_operand()?;
            }
            words.push(inner.word()?);
            inner.skip(|byte| !is_word_byte(byte));
        }
        if words.is_empty() {
            return Ok(Operand { words: vec![lossy(value)], unsplit: None });
        }
        let is_plain = !value.iter().any(|byte| *byte == b'\\' || byte.is_ascii_whitespace());
        let has_punctuation = !value.iter().all(|byte| is_word_byte(*byte));
        Ok(Operand { words, unsplit: (is_plain && has_punctuation).then(|| lossy(value)) })
    }

    fn fuzzy(&mut self) -> Result<Node> {
        let mut distance = 0;
        while distance < FUZZY_DISTANCE_MAX && self.input.take("%") {
            distance += 1;
        }
        let Operand { words, unsplit } = self.words()?;
        (0..distance).try_for_each(|_| self.input.expect("%"))?;
        let term = |word| Node::Term(Term::Fuzzy(word, distance));
        let all = joined(words.into_iter().map(term).collect(), Node::And);
        Ok(joined([all].into_iter().chain(unsplit.map(term)).collect(), Node::Or))
    }

    fn with_fields(&mut self) -> Result<Node> {
        if self.is_in_fields && self.input.dialect > 1 {
            return Err(self.input.error());
        }
        let field = self.input.field()?;
        if let Some(node) = brackets::comparison(&mut self.input, &field)? {
            return Ok(node);
        }
        let mut fields = vec![field];
        while self.input.take("|") {
            self.count_operand()?;
            self.input.take("@");
            fields.push(self.input.word()?);
        }
        self.input.expect(":")?;
        if fields.len() == 1 && self.input.take("{") {
            return Ok(Node::Tags(fields.remove(0), tags::list(&mut self.input)?));
        }
        if fields.len() == 1 && self.input.take("[") {
            return brackets::condition(&mut self.input, fields.remove(0));
        }
        let was_in_fields = std::mem::replace(&mut self.is_in_fields, true);
        let mut nodes = vec![self.operand()?];
        while self.input.dialect == 1 && self.takes_alternative_word() {
            nodes.push(self.operand()?);
        }
        self.is_in_fields = was_in_fields;
        Ok(Node::InFields(fields, joined(nodes, Node::Or).into()))
    }

    /// Takes a `|` before a word.
    fn takes_alternative_word(&mut self) -> bool {
        let mut ahead = self.input;
        let is_there = ahead.take("|") && ahead.next_token().is_some_and(is_word_byte);
        if is_there {
            self.input = ahead;
        }
        is_there
    }
}
