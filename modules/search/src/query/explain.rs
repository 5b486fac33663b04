//! The text of FT.EXPLAIN.

use std::ops::Bound;

use ferrokit_fulltext::{Language, Options};

use super::Plan;
use crate::refusals::shown;
use crate::schema::Schema;
use crate::syntax::{Node, Pattern, Tag, Term, Tree};

pub(crate) fn kind_of(node: &Node) -> &'static str {
    match node {
        Node::All => "WILDCARD",
        Node::Term(_) => "TEXT",
        Node::InFields(_, node) | Node::Tuned(_, node) => kind_of(node),
        Node::And(_) => "INTERSECT",
        Node::Or(_) => "UNION",
        Node::Not(_) => "NOT",
        Node::Optional(_) => "OPTIONAL",
        Node::Tags(..) => "TAG",
        Node::Range(..) => "NUMERIC",
        Node::Within(..) => "GEO",
        Node::Missing(_) => "ISMISSING",
        Node::Near(..) => "VECTOR",
    }
}

pub(crate) fn explain(tree: &Tree, plan: &Plan, schema: &Schema) -> String {
    let mut printer = Printer { text: String::new(), depth: 0, schema, options: plan.options };
    match &tree.nearest {
        None => printer.node(&tree.filter, ""),
        Some(nearest) => printer.block("VECTOR", |printer| {
            printer.node(&tree.filter, "");
            let field = &nearest.clause.field;
            let name = nearest.distance_name();
            printer.line(&format!("K={} nearest vectors of @{field} as `{name}`", nearest.count));
        }),
    }
    printer.text
}

struct Printer<'p> {
    text: String,
    depth: usize,
    schema: &'p Schema,
    options: Options,
}

impl Printer<'_> {
    fn line(&mut self, line: &str) {
        self.text.extend([&"  ".repeat(self.depth), line, "\n"]);
    }

    fn block(&mut self, title: &str, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{title} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    /// `fields` is like `@title:`, or empty.
    fn node(&mut self, node: &Node, fields: &str) {
        let kind = kind_of(node);
        match node {
            Node::All => self.line("<WILDCARD>"),
            Node::Term(term) => self.term(term, fields),
            Node::InFields(names, node) => {
                self.node(node, &format!("@{}:", shown(names.join("|"))))
            }
            Node::And(nodes) | Node::Or(nodes) => {
                self.block(kind, |it| nodes.iter().for_each(|node| it.node(node, fields)));
            }
            Node::Not(node) | Node::Optional(node) => self.block(kind, |it| it.node(node, fields)),
            Node::Tuned(_, node) => self.node(node, fields),
            Node::Tags(field, tags) => self.block(&format!("TAG:@{field}"), |printer| {
                for tag in tags {
                    printer.line(&match tag {
                        Tag::Exact(tag) => shown(tag),
                        Tag::Pattern(pattern) => of_pattern(pattern),
                    });
                }
            }),
            Node::Range(field, (low, high)) => {
                let (low, above) = of_bound(*low, f64::NEG_INFINITY);
                let (high, below) = of_bound(*high, f64::INFINITY);
                self.line(&format!("NUMERIC {{{low:.6} {above} @{field} {below} {high:.6}}}"));
            }
            Node::Within(field, circle) => {
                let center =
                    format!("{:.6},{:.6}", circle.center.longitude(), circle.center.latitude());
                self.line(&format!("GEO {field}:{{{center} --> {:.6} m}}", circle.radius_meters));
            }
            Node::Missing(field) => self.line(&format!("ISMISSING{{{field}}}")),
            Node::Near(clause, radius) => {
                self.line(&format!("VECTOR {{vectors of @{} within {radius}}}", clause.field));
            }
        }
    }

    fn word(&mut self, word: &str, fields: &str) {
        if self.schema.text.stop_words().contains(word) && !self.options.keep_stop_words {
            return;
        }
        if self.options.verbatim {
            return self.line(&format!("{fields}{word}"));
        }
        let stem = self.options.language.stem(word);
        self.block(&format!("{fields}UNION"), |printer| {
            printer.line(&format!("{fields}{word}"));
            printer.line(&format!("{fields}+{stem}(expanded)"));
        });
    }

    fn term(&mut self, term: &Term, fields: &str) {
        match term {
            Term::Word(text) => match &*self.options.language.split(text) {
                [word] => self.word(word, fields),
                words if self.options.language == Language::CHINESE => {
                    self.block("INTERSECT", |it| {
                        words.iter().for_each(|word| it.word(word, fields))
                    });
                }
                _ => self.line(&format!("{fields}EXACT{{{text}}}")),
            },
            Term::Phrase(text) => self.line(&format!("{fields}EXACT{{{text}}}")),
            Term::Pattern(pattern) => self.line(&format!("{fields}{}", of_pattern(pattern))),
            Term::Fuzzy(word, _) => self.line(&format!("{fields}FUZZY{{{word}}}")),
        }
    }
}

fn of_pattern(pattern: &Pattern) -> String {
    match pattern {
        Pattern::Prefix(part) => format!("PREFIX{{{part}*}}"),
        Pattern::Suffix(part) => format!("SUFFIX{{*{part}}}"),
        Pattern::Infix(part) => format!("INFIX{{*{part}*}}"),
        Pattern::Wildcard(pattern) => format!("WILDCARD{{{pattern}}}"),
    }
}

fn of_bound(bound: Bound<f64>, unbounded: f64) -> (f64, &'static str) {
    match bound {
        Bound::Included(number) => (number, "<="),
        Bound::Excluded(number) => (number, "<"),
        Bound::Unbounded => (unbounded, "<="),
    }
}
