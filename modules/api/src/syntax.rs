//! A notation for the arguments of a command in one line. COMMAND DOCS, HELP and the reference of
//! commands are made from it.
//!
//! ```text
//! name:type         an argument: key, string, integer, double, pattern, unix-time
//! name=TOKEN        a word to be written as it is
//! name:type=TOKEN   an argument after such a word
//! name(a|b)         one of these, name{a b} all of these; also after =TOKEN
//! ```
//!
//! After it may follow, in this order:
//!
//! - `#n`: the index of the key specification it belongs to; for a key the default is 0
//! - `"text"`: the text that is shown instead of its name
//! - `...`: it can be repeated; `..+`: it can be repeated with its token
//! - `@version`: the version that added it; `!version`: the version that deprecated it
//!
//! An optional argument is in brackets: `[argument]`.

const KINDS: [&str; 6] = ["key", "string", "integer", "double", "pattern", "unix-time"];

/// One argument.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Argument<'d> {
    /// Its name.
    pub name: &'d str,
    /// Its type, as COMMAND DOCS names it.
    pub kind: &'d str,
    /// The word that comes before it, or is all of it.
    pub token: Option<&'d str>,
    /// The index of the group of keys that it belongs to.
    pub key_spec: Option<i64>,
    /// The text that is shown instead of its name.
    pub display: Option<&'d str>,
    /// The version that added it.
    pub since: Option<&'d str>,
    /// The version that deprecated it.
    pub deprecated_since: Option<&'d str>,
    /// It can be left out.
    pub is_optional: bool,
    /// It can be repeated.
    pub is_multiple: bool,
    /// Its token is repeated with it.
    pub repeats_token: bool,
    /// Its alternatives, or the arguments of its block.
    pub parts: Vec<Argument<'d>>,
}

/// The arguments of a line. `None` if the line is not in the notation.
pub fn parse(line: &str) -> Option<Vec<Argument<'_>>> {
    let mut reader = Reader { rest: line };
    reader.arguments(' ').filter(|_| reader.rest.is_empty())
}

/// The arguments of a line as a manual shows them, such as `key [NX | XX] member [member ...]`.
pub fn usage(line: &str) -> String {
    joined(&parse(line).unwrap_or_default(), " ")
}

fn joined(arguments: &[Argument<'_>], separator: &str) -> String {
    arguments.iter().map(Argument::usage).collect::<Vec<_>>().join(separator)
}

impl Argument<'_> {
    fn usage(&self) -> String {
        let is_bracketed = self.is_optional && self.token.is_none() && !self.is_multiple;
        let value = match self.kind {
            "pure-token" => String::new(),
            "oneof" if is_bracketed => joined(&self.parts, " | "),
            "oneof" => format!("<{}>", joined(&self.parts, " | ")),
            "block" => joined(&self.parts, " "),
            _ => self.display.unwrap_or(self.name).to_owned(),
        };
        let once = format!("{} {value}", self.token.unwrap_or_default()).trim().to_owned();
        let all = match (self.is_multiple, self.repeats_token) {
            (false, _) => once,
            (true, false) => format!("{once} [{value} ...]"),
            (true, true) => format!("{once} [{once} ...]"),
        };
        if self.is_optional { format!("[{all}]") } else { all }
    }
}

struct Reader<'d> {
    rest: &'d str,
}

impl<'d> Reader<'d> {
    /// Reads arguments that are separated by `separator`, up to a closing bracket or the end.
    fn arguments(&mut self, separator: char) -> Option<Vec<Argument<'d>>> {
        let mut arguments = Vec::new();
        if self.rest.is_empty() {
            return Some(arguments);
        }
        loop {
            arguments.push(self.argument()?);
            if !self.take(separator) {
                return Some(arguments);
            }
        }
    }

    fn argument(&mut self) -> Option<Argument<'d>> {
        if self.take('[') {
            let argument = self.argument()?;
            return self.take(']').then_some(Argument { is_optional: true, ..argument });
        }
        let mut argument = Argument { name: self.word()?, kind: "pure-token", ..<_>::default() };
        if self.take(':') {
            argument.kind = self.word().filter(|kind| KINDS.contains(kind))?;
        }
        if self.take('=') {
            argument.token = Some(self.token());
        }
        if self.take('(') {
            argument.kind = "oneof";
            argument.parts = self.arguments('|')?;
            self.take(')').then_some(())?;
        } else if self.take('{') {
            argument.kind = "block";
            argument.parts = self.arguments(' ')?;
            self.take('}').then_some(())?;
        }
        argument.key_spec = (argument.kind == "key").then_some(0);
        if self.take('#') {
            argument.key_spec = self.word()?.parse().ok();
        }
        if self.take('"') {
            let (display, rest) = self.rest.split_once('"')?;
            argument.display = Some(display);
            self.rest = rest;
        }
        if let Some(rest) = self.rest.strip_prefix("..") {
            argument.repeats_token = rest.starts_with('+');
            argument.is_multiple = true;
            self.rest = rest.get(1..)?;
        }
        if self.take('@') {
            argument.since = Some(self.version());
        }
        if self.take('!') {
            argument.deprecated_since = Some(self.version());
        }
        Some(argument)
    }

    fn take(&mut self, expected: char) -> bool {
        self.rest.strip_prefix(expected).map(|rest| self.rest = rest).is_some()
    }

    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'d str {
        let end = self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    fn word(&mut self) -> Option<&'d str> {
        let word = self.take_while(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        (!word.is_empty()).then_some(word)
    }

    fn token(&mut self) -> &'d str {
        self.take_while(|c| {
            c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '*' | '=' | '~' | '$')
        })
    }

    fn version(&mut self) -> &'d str {
        self.take_while(|c| c.is_ascii_digit() || c == '.')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_the_notation_is_read() {
        let line = "key:key to:key#1 [when(nx=NX|at:unix-time=AT\"time\"..+@6.2.0!7.0.0)] \
                    pair=P{a:string b:integer}...";
        let parsed = parse(line).unwrap();
        let argument = |name, kind| Argument { name, kind, ..<_>::default() };
        let nx = Argument { token: Some("NX"), ..argument("nx", "pure-token") };
        let at = Argument {
            token: Some("AT"),
            display: Some("time"),
            since: Some("6.2.0"),
            deprecated_since: Some("7.0.0"),
            is_multiple: true,
            repeats_token: true,
            ..argument("at", "unix-time")
        };
        let pair = Argument {
            token: Some("P"),
            is_multiple: true,
            parts: vec![argument("a", "string"), argument("b", "integer")],
            ..argument("pair", "block")
        };
        let expected = [
            Argument { key_spec: Some(0), ..argument("key", "key") },
            Argument { key_spec: Some(1), ..argument("to", "key") },
            Argument { is_optional: true, parts: vec![nx, at], ..argument("when", "oneof") },
            pair,
        ];
        assert_eq!(parsed, expected);
        for wrong in ["a:", "a:int", "[a", "a(b", "a b]", "a(b|)", "a{b c|d}", "a\"b", " a"] {
            assert!(parse(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn a_line_is_shown_as_in_a_manual() {
        let line = "key:key [condition(nx=NX|xx=XX)] end(l=LEFT|r=RIGHT) [get:pattern=GET..+] \
                    data{score:double member:string}...";
        let shown = "key [NX | XX] <LEFT | RIGHT> [GET get [GET get ...]] \
                     score member [score member ...]";
        assert_eq!(usage(line), shown);
    }
}
