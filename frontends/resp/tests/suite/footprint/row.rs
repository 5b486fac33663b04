//! [`Row`]: a large use of a command. `rows.txt` describes the syntax.

use std::collections::BTreeSet;

use ferrokit_testing::effort;

const NOTES: &[&str] = &["keeps", "late", "misused", "pushes", "refused", "unpaced", "unreserved"];
const SERVER: &str = "server: ";
const THOROUGH: &str = ":thorough";

/// A server, and the rows that run on it.
pub(super) struct Section {
    pub(super) options: &'static str,
    pub(super) preparation: &'static str,
    pub(super) rows: Vec<Row>,
}

impl Section {
    pub(super) fn all() -> Vec<Self> {
        let mut sections: Vec<Self> = Vec::new();
        for line in lines().filter(|line| !line.contains(" := ")) {
            if let Some(server) = line.strip_prefix(SERVER) {
                let (options, preparation) = server.split_once(" => ").unwrap_or((server, ""));
                sections.push(Self { options, preparation, rows: Vec::new() });
            } else {
                sections.last_mut().unwrap().rows.push(Row::of(line));
            }
        }
        sections
    }
}

#[derive(Clone, Copy)]
pub(super) struct Row {
    /// The row without its notes.
    pub(super) text: &'static str,
    pub(super) preparation: &'static str,
    pub(super) requests: &'static str,
    notes: &'static str,
}

impl Row {
    pub(super) fn of(line: &'static str) -> Self {
        let (text, notes) = line.split_once(" | ").unwrap_or((line, ""));
        let is_known = |note: &str| NOTES.contains(&note.trim_end_matches(THOROUGH));
        assert!(notes.split_whitespace().all(is_known), "{line}");
        let (preparation, requests) = text.split_once(" => ").unwrap_or(("", text));
        Self { text, preparation, requests, notes }
    }

    pub(super) fn has_note(self, note: &str) -> bool {
        self.notes.split(' ').any(|word| word == note) || self.has_note_of_this_size(note)
    }

    /// Whether it has a note that was made for the sizes of this run.
    pub(super) fn has_note_of_this_size(self, note: &str) -> bool {
        self.notes.split(' ').any(|word| word.strip_suffix(effort("", THOROUGH)) == Some(note))
    }

    /// Whether its requests are too short to need a reservation by themselves.
    pub(super) fn is_short(self) -> bool {
        !self.has_note("misused")
            && !self.requests.contains('!')
            && expand(self.requests).len() < 16 << 10
    }

    /// Returns the keys that it names, each with the requests that make it.
    pub(super) fn keys(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let is_named = move |key: &str| self.text.split([' ', '`', ':']).any(|word| word == key);
        let keys = lines().filter_map(|line| line.split_once(" := "));
        keys.filter(move |(key, _)| is_named(key))
    }

    /// Returns the names of the measured commands, as COMMAND LIST would show them if they had
    /// subcommands and if not.
    pub(super) fn names(self) -> Vec<String> {
        let names = |request: &str| {
            let words: Vec<&str> = request.split([' ', '`']).take(2).collect();
            [words[0].to_lowercase(), words.join("|").to_lowercase()]
        };
        self.requests.split(" ; ").flat_map(names).collect()
    }

    /// Whether a server with these commands has all modules that the row needs.
    pub(super) fn runs_with(self, commands: &BTreeSet<String>) -> bool {
        if self.text.contains("{wasm}") && !cfg!(feature = "wasm") {
            return false;
        }
        let makers = self.keys().map(|(_, requests)| requests);
        let mut requests = makers.chain([self.preparation, self.requests]);
        requests.all(|requests| {
            let first = requests.split([' ', '`']).next().unwrap().to_lowercase();
            first.is_empty() || commands.contains(&first)
        })
    }
}

fn lines() -> impl Iterator<Item = &'static str> {
    include_str!("rows.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Replaces the parts in backticks.
pub(super) fn expand(template: &str) -> String {
    let mut text = String::new();
    for (index, part) in template.split('`').enumerate() {
        match part.split_once(':') {
            _ if index % 2 == 0 => text += part,
            None => text += &count_of(part).to_string(),
            Some((count, item)) if !item.contains(['#', '%']) => {
                text += &item.repeat(count_of(count));
            }
            Some((count, item)) => text.extend((1..=count_of(count)).map(|it| numbered(item, it))),
        }
    }
    text
}

fn numbered(item: &str, number: usize) -> String {
    let item = item.replace('#', &number.to_string());
    if item.contains('%') {
        item.replace('%', &(number * 7919 % 999_983).to_string())
    } else {
        item
    }
}

fn count_of(name: &str) -> usize {
    let scale = effort(1, 4);
    match name {
        "few" => 200 * scale,
        "some" => 2000 * scale,
        "many" => 40_000 * scale,
        "long" => (2 << 20) * scale,
        number => number.parse().unwrap(),
    }
}
