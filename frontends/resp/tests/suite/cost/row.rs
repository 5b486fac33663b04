//! [`Row`]: a use of a command, and what its cost may grow with. `rows.txt` describes the syntax.

use super::ballast::{ABSENT_KEYS, Ballast, KEYS};

/// The commands that a script cannot call, or that run scripts.
const NOT_IN_SCRIPTS: &[&str] = &["EVAL", "FCALL", "WATCH", "DEBUG"];

/// What may grow in proportion to a ballast.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Growth {
    Nothing,
    /// One copy of a string that lies under its key.
    InlineCopy,
    Reads,
    ReadsAndWrites,
}

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) requests: &'static str,
    notes: &'static str,
    pub(super) is_in_script: bool,
}

impl Row {
    /// Returns the rows in their order. A single command on keys is also called by a script.
    pub(super) fn all() -> Vec<Self> {
        let mut rows = Vec::new();
        for line in super::lines_of(include_str!("rows.txt")) {
            let (requests, notes) = line.split_once(" | ").unwrap_or((line, ""));
            let row = Self { requests: requests.trim(), notes, is_in_script: false };
            rows.push(row);
            let is_callable = !NOT_IN_SCRIPTS.iter().any(|name| requests.starts_with(name))
                && !requests.contains(" ; ")
                && !requests.contains(" BLOCK ");
            if is_callable && !row.keys().is_empty() {
                rows.push(Self { is_in_script: true, ..row });
            }
        }
        rows
    }

    pub(super) fn label(self) -> String {
        format!("{}{}", if self.is_in_script { "script: " } else { "" }, self.requests)
    }

    pub(super) fn keys(self) -> Vec<&'static str> {
        let is_named = |key: &&str| self.requests.split(' ').any(|word| word == *key);
        KEYS.iter().chain(ABSENT_KEYS).copied().filter(is_named).collect()
    }

    /// Returns the names of the commands, as COMMAND LIST would show them if they had subcommands
    /// and if not.
    pub(super) fn names(self) -> Vec<String> {
        let names = |request: &str| {
            let words: Vec<&str> = request.split(' ').take(2).collect();
            [words[0].to_lowercase(), words.join("|").to_lowercase()]
        };
        self.requests.split(" ; ").flat_map(names).collect()
    }

    /// Whether the row needs a run with this ballast.
    pub(super) fn meets(self, ballast: Ballast) -> bool {
        let is_long = |word| ["string", "blank", "{far}", "{far_bit}"].contains(&word);
        // FCALL needs the library that a row has loaded.
        let is_needed = self.requests.starts_with("FUNCTION");
        !ballast.is_in_strings() || is_needed || self.requests.split(' ').any(is_long)
    }

    pub(super) fn is_refused(self) -> bool {
        self.has_note("refused")
    }

    pub(super) fn growth(self, ballast: Ballast) -> Growth {
        let name = if ballast == Ballast::Huge { Ballast::Long } else { ballast }.name();
        if self.has_note(&format!("{name}:rw")) {
            Growth::ReadsAndWrites
        } else if self.has_note(&format!("{name}:r")) {
            Growth::Reads
        } else if ballast == Ballast::Long && self.has_note("moves") {
            Growth::InlineCopy
        } else {
            Growth::Nothing
        }
    }

    fn has_note(self, note: &str) -> bool {
        self.notes.split(' ').any(|word| word == note)
    }
}
