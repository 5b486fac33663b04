//! [`Assistant`]: gives the line editor its completions and hints.

use std::borrow::Cow;
use std::io;

use rustyline::Context;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::validate::Validator;

use super::catalog::Catalog;
use super::command::Command;

/// What the prompt answers by itself.
const OWN_COMMANDS: [&str; 3] = ["CLEAR", "EXIT", "HELP"];

#[derive(Default)]
pub(super) struct Assistant {
    pub(super) catalog: Catalog,
    pub(super) prompt_columns: usize,
}

/// A hint that the arrow key does not insert, as it would a `String`.
pub(super) struct Syntax(String);

impl rustyline::Helper for Assistant {}

impl Validator for Assistant {}

impl Completer for Assistant {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let typed = line.get(..cursor).unwrap_or(line);
        let (before, begun) = typed.split_at(typed.rfind(' ').map_or(0, |space| space + 1));
        let Ok(command) = Command::parse(before.as_bytes()) else {
            return Ok((cursor, Vec::new()));
        };
        let mut names = match command.words() {
            [] => [self.catalog.next_words(&[]), OWN_COMMANDS.map(String::from).into()].concat(),
            [_] if command.is("help") && begun.starts_with('@') => self.catalog.groups(),
            _ if command.is("help") => self.catalog.next_words(command.arguments()),
            words => self.catalog.next_words(words),
        };
        names.retain(|name| name.to_ascii_lowercase().starts_with(&begun.to_ascii_lowercase()));
        names.sort();
        names.dedup();
        let is_lower_case = begun.contains(|it: char| it.is_ascii_lowercase());
        let pair = |name: String| {
            let display = if is_lower_case { name.to_ascii_lowercase() } else { name };
            Pair { replacement: format!("{display} "), display }
        };
        Ok((before.len(), names.into_iter().map(pair).collect()))
    }
}

impl Hinter for Assistant {
    type Hint = Syntax;

    fn hint(&self, line: &str, cursor: usize, _: &Context<'_>) -> Option<Syntax> {
        // The hint stays within the first row, so that the screen does not jump while the user types.
        let columns = usize::from(rustix::termios::tcgetwinsize(io::stdout()).ok()?.ws_col);
        let room = columns.checked_sub(self.prompt_columns + line.len() + 2)?;
        let syntax = self.catalog.hint(Command::parse(line.as_bytes()).ok()?.words());
        if cursor < line.len() || syntax.is_empty() {
            return None;
        }
        let mut hint = if line.ends_with(' ') { syntax } else { format!(" {syntax}") };
        if let Some((end, _)) = hint.char_indices().nth(room) {
            hint.replace_range(end.., "…");
        }
        Some(Syntax(hint))
    }
}

impl Highlighter for Assistant {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        format!("\x1b[2m{hint}\x1b[0m").into()
    }
}

impl Hint for Syntax {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}
