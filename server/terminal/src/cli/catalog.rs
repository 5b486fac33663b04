//! [`Catalog`]: the commands of a server, for hints, completion and help.

use std::collections::BTreeMap;

use super::syntax::{self, Argument};
use crate::client::Value;
use crate::escape;

/// By name in upper case, such as `GET` and `CLIENT LIST`. All texts are escaped.
#[derive(Default)]
pub(super) struct Catalog(BTreeMap<String, Entry>);

struct Entry {
    summary: String,
    group: String,
    complexity: String,
    arguments: Vec<Argument>,
}

impl Catalog {
    /// Reads the reply of `COMMAND DOCS`. An error gives an empty catalog.
    pub(super) fn new(docs: &Value) -> Self {
        let subcommands = docs.pairs().flat_map(|(_, docs)| docs.field("subcommands").pairs());
        let entries = docs.pairs().chain(subcommands).map(|(name, docs)| {
            let text = |field| escape::text(docs.field(field).bytes());
            let entry = Entry {
                summary: text("summary"),
                group: text("group"),
                complexity: text("complexity"),
                arguments: Argument::list(docs),
            };
            (name_of(&[name.bytes()]).replace('|', " "), entry)
        });
        Self(entries.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The syntax of what may follow the words.
    pub(super) fn hint(&self, words: &[Vec<u8>]) -> String {
        match self.subcommands(words).as_slice() {
            [] => syntax::join(&self.expected_after(words), " "),
            names => names.join("|"),
        }
    }

    /// The commands, subcommands or keywords that may follow the words.
    pub(super) fn next_words(&self, words: &[Vec<u8>]) -> Vec<String> {
        if words.is_empty() {
            return self.0.keys().filter(|name| !name.contains(' ')).cloned().collect();
        }
        let expected = self.expected_after(words);
        let names = self.subcommands(words).into_iter().chain(syntax::next_tokens(&expected));
        names.map(str::to_owned).collect()
    }

    /// Describes a command with its subcommands, or the commands of a group such as `@hash`.
    pub(super) fn help(&self, topic: &[Vec<u8>]) -> String {
        let topic = name_of(topic);
        let covers = |name: &str, entry: &Entry| match topic.strip_prefix('@') {
            Some(group) => entry.group.eq_ignore_ascii_case(group),
            None => name == topic || name.split(' ').next() == Some(&topic),
        };
        let mut text = String::new();
        for (name, entry) in self.0.iter().filter(|(name, entry)| covers(name, entry)) {
            let usage = format!("{name} {}", syntax::join(&entry.arguments, " "));
            text += &format!("{}\n    {}\n", usage.trim_end(), entry.summary);
            if *name == topic && !entry.complexity.is_empty() {
                text += &format!("    Complexity: {}\n", entry.complexity);
            }
        }
        text
    }

    /// Such as `@hash`.
    pub(super) fn groups(&self) -> Vec<String> {
        let mut groups: Vec<_> = self.0.values().map(|it| format!("@{}", it.group)).collect();
        groups.sort();
        groups.dedup();
        groups
    }

    fn subcommands(&self, words: &[Vec<u8>]) -> Vec<&str> {
        let [_] = words else { return Vec::new() };
        let prefix = name_of(words) + " ";
        self.0.range(prefix.clone()..).map_while(|(name, _)| name.strip_prefix(&prefix)).collect()
    }

    fn expected_after(&self, words: &[Vec<u8>]) -> Vec<Argument> {
        let found = [2, 1].into_iter().find_map(|len| {
            let (name, rest) = words.split_at_checked(len)?;
            Some((self.0.get(&name_of(name))?, rest))
        });
        let Some((entry, mut rest)) = found else { return Vec::new() };
        syntax::expected_after(&entry.arguments, &mut rest)
    }
}

fn name_of(words: &[impl AsRef<[u8]>]) -> String {
    let words = words.iter().map(|word| escape::text(&word.as_ref().to_ascii_uppercase()));
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::decoded;

    fn catalog() -> Catalog {
        Catalog::new(&decoded(
            "%3 +set %3 +summary +Stores\x1b. +group +string +arguments *4 \
               %1 +name +key \
               %1 +name +value \
               %3 +type +oneof +flags *1 +optional +arguments *2 \
                 %2 +type +pure-token +token +NX \
                 %2 +type +pure-token +token +XX \
               %4 +name +seconds +type +integer +token +EX +flags *1 +optional \
             +blpop %1 +arguments *2 \
               %2 +name +key +flags *1 +multiple \
               %2 +name +timeout +type +double \
             +config %1 +subcommands %2 \
               +config|help %0 \
               +config|set %1 +arguments *1 \
                 %3 +type +block +flags *1 +multiple +arguments *2 \
                   %1 +name +name \
                   %1 +name +value",
        ))
    }

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split_whitespace().map(Vec::from).collect()
    }

    #[test]
    fn a_hint_has_what_is_still_missing() {
        let catalog = catalog();
        for (line, hint) in [
            ("set", "key value [NX|XX] [EX seconds]"),
            ("SET nx", "value [NX|XX] [EX seconds]"),
            ("set k v ex", "seconds [NX|XX]"),
            ("set k v ex 1 xx", ""),
            ("set k v wrong", ""),
            ("blpop", "key [key ...] timeout"),
            ("blpop a b", "[key ...] timeout"),
            ("blpop a b 0", ""),
            ("config", "HELP|SET"),
            ("config set", "name value [...]"),
            ("config set a 1 b", "value [name value ...]"),
            ("unknown", ""),
        ] {
            assert_eq!(catalog.hint(&words(line)), hint, "{line}");
        }
    }

    #[test]
    fn completion_offers_only_what_fits_there() {
        let catalog = catalog();
        assert_eq!(catalog.next_words(&[]), ["BLPOP", "CONFIG", "SET"]);
        assert_eq!(catalog.next_words(&words("config")), ["HELP", "SET"]);
        assert_eq!(catalog.next_words(&words("set k v")), ["NX", "XX", "EX"]);
        assert!(catalog.next_words(&words("set k")).is_empty());
    }

    #[test]
    fn help_is_found_by_name_and_by_group() {
        for topic in ["Set", "@string"] {
            let help = catalog().help(&words(topic));
            assert_eq!(help, "SET key value [NX|XX] [EX seconds]\n    Stores\\x1b.\n");
        }
    }
}
