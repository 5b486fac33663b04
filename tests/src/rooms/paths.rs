//! Finds the paths by which a source file can leave its module, and resolves them.

use super::tokens::{Token, is_in_word, tokens_of};

/// A path in a `use`, or one elsewhere that begins with `crate` or `super`.
pub(super) struct NamedPath<'a> {
    /// From the crate's root. Another crate appears as if it were an item of `module`.
    segments: Vec<&'a str>,
    /// The module in which the path is written.
    pub(super) module: Vec<&'a str>,
    /// The name that a `use` gives to it.
    pub(super) binding: Option<&'a str>,
    pub(super) line: usize,
}

impl<'a> NamedPath<'a> {
    /// The name at the crate's root through which the path leads.
    pub(super) fn root_name(&self) -> &'a str {
        self.segments.first().copied().unwrap_or("self")
    }
}

/// The paths in the file of `module`. A list in braces gives one path for each of its names.
pub(super) fn paths_in<'a>(text: &'a str, module: &[&'a str]) -> Vec<NamedPath<'a>> {
    let tokens = tokens_of(text);
    let mut parser = Parser { tokens, position: 0, module: module.to_vec(), paths: Vec::new() };
    parser.block();
    parser.paths
}

struct Parser<'a> {
    tokens: Vec<Token<'a>>,
    position: usize,
    module: Vec<&'a str>,
    paths: Vec<NamedPath<'a>>,
}

impl<'a> Parser<'a> {
    /// Reads past the brace that closes the current block.
    fn block(&mut self) {
        loop {
            if matches!(self.peek(0), "crate" | "super") && self.peek(1) == "::" {
                self.path(self.module.clone(), false);
                continue;
            }
            match self.take() {
                "" | "}" => return,
                "{" => self.block(),
                "use" => self.path(self.module.clone(), true),
                "mod" if self.peek(1) == "{" => {
                    self.module.push(self.peek(0));
                    self.position += 2;
                    self.block();
                    self.module.pop();
                }
                _ => {}
            }
        }
    }

    /// Reads the rest of a path that begins with `segments`.
    fn path(&mut self, mut segments: Vec<&'a str>, is_use: bool) {
        loop {
            match self.peek(0) {
                "{" => return self.list(&segments),
                "crate" => segments.clear(),
                "super" => segments.truncate(segments.len().saturating_sub(1)),
                "self" => {}
                name if name == "*" || name.starts_with(is_in_word) => segments.push(name),
                _ => break,
            }
            self.position += 1;
            if !self.skip("::") {
                break;
            }
        }
        let line = self.tokens[self.position - 1].line;
        let binding = is_use.then(|| self.alias().or(segments.last().copied())).flatten();
        self.paths.push(NamedPath { segments, module: self.module.clone(), binding, line });
    }

    fn list(&mut self, prefix: &[&'a str]) {
        // Each name follows the opening brace or a comma.
        while !matches!(self.take(), "" | "}") {
            if self.peek(0) != "}" {
                self.path(prefix.to_vec(), true);
            }
        }
    }

    fn alias(&mut self) -> Option<&'a str> {
        self.skip("as").then(|| self.take())
    }

    /// The text of a coming token. It is empty after the end of the file.
    fn peek(&self, ahead: usize) -> &'a str {
        self.tokens.get(self.position + ahead).map_or("", |token| token.text)
    }

    fn take(&mut self) -> &'a str {
        let text = self.peek(0);
        self.position += 1;
        text
    }

    fn skip(&mut self, text: &str) -> bool {
        let is_next = self.peek(0) == text;
        self.position += usize::from(is_next);
        is_next
    }
}
