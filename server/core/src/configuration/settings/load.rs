//! [`Loader`] reads parameters from the command line, the environment and files before the server
//! starts.
//!
//! Later sources take precedence, in this order: the configuration file, standard input, the
//! environment, the command line. Only `save` accumulates, as in Redis: its first line replaces the
//! default, further lines add to it, and an empty one clears it.

use ferrokit_engine::Result;
use ferrokit_service::{config_file, encoding, toml};

use super::unsupported::{self, Unsupported, Weight};
use super::words::split_line;
use super::{Row, Settings, includes, row, stand_ins, user_lines};

pub(crate) use ferrokit_service::config_file::{FILE_BYTES_MAX, refused};

/// How deep includes may be nested.
const INCLUDE_DEPTH_MAX: usize = 16;

/// The source of a line, for error messages.
#[derive(Debug, Clone)]
pub(crate) enum Origin {
    CommandLine,
    Environment,
    File { name: String, line: usize },
}

impl Origin {
    /// The beginning of an error message about a parameter.
    fn of(&self, name: &str) -> String {
        match self {
            Self::CommandLine => format!("--{name}"),
            Self::Environment => variable(name),
            Self::File { name: file, line } => format!("{file}, line {line}: {name}"),
        }
    }
}

/// The environment variable of a parameter.
pub(crate) fn variable(name: &str) -> String {
    config_file::variable(VARIABLE_PREFIX, name)
}

const VARIABLE_PREFIX: &str = "FERROKIT_";

/// Reads parameters into [`Settings`].
pub(crate) struct Loader<'s> {
    settings: &'s Settings,
    /// Ignored parameters of Redis, each with the reason.
    pub(crate) without_effect: Vec<String>,
    /// Parameters that were given.
    pub(crate) given: Vec<&'static str>,
    /// How the parameters begin that belong to the modules of `loadmodule`.
    module_prefixes: Vec<&'static str>,
    /// Whether `include` is allowed.
    may_include: bool,
    /// The file that CONFIG REWRITE writes.
    main_file: Option<String>,
}

impl<'s> Loader<'s> {
    pub(crate) fn new(settings: &'s Settings) -> Self {
        Self {
            settings,
            without_effect: Vec::new(),
            given: Vec::new(),
            module_prefixes: Vec::new(),
            may_include: true,
            main_file: None,
        }
    }

    /// A loader that refuses `include`.
    pub(crate) fn of_text(settings: &'s Settings) -> Self {
        Self { may_include: false, ..Self::new(settings) }
    }

    /// Reads a file: TOML if its name ends so, the syntax of redis.conf otherwise.
    pub(crate) fn file(&mut self, path: &str) -> Result<()> {
        self.main_file = Some(path.to_owned());
        self.file_at(path, 0)
    }

    fn file_at(&mut self, path: &str, depth: usize) -> Result<()> {
        if depth > INCLUDE_DEPTH_MAX {
            return Err(refused(format!("{path}: includes are nested too deep; is it a circle?")));
        }
        let text = config_file::read(path).map_err(|error| {
            refused(format!("{path}: the configuration file cannot be read: {error}"))
        })?;
        self.text_at(path, &text, depth)
    }

    /// Reads a text in the format that its name stands for.
    pub(crate) fn text(&mut self, name: &str, text: &[u8]) -> Result<()> {
        self.text_at(name, text, 0)
    }

    fn text_at(&mut self, name: &str, text: &[u8], depth: usize) -> Result<()> {
        let text = config_file::content(name, text)?;
        if is_toml(name) {
            return toml::lines(name, text)?.into_iter().try_for_each(|(line, words)| {
                let origin = Origin::File { name: name.to_owned(), line };
                match words.as_slice() {
                    // TOML has each key once, so the elements of a list are the lines.
                    [key, users @ ..] if user_lines::is_keyword(key) => users
                        .iter()
                        .try_for_each(|it| self.line(&[key.clone(), it.clone()], &origin)),
                    _ => self.line(&words, &origin),
                }
            });
        }
        for (index, line) in encoding::lines(text).enumerate() {
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with(b"#") {
                continue;
            }
            let words = split_line(line).ok_or_else(|| {
                let number = index + 1;
                refused(format!("{name}, line {number}: a quote is not closed, or not at the end"))
            })?;
            let origin = Origin::File { name: name.to_owned(), line: index + 1 };
            match words.as_slice() {
                [word, ..] if word.eq_ignore_ascii_case(b"include") && !self.may_include => {
                    return Err(refused(format!("{}: no file is read here", origin.of("include"))));
                }
                [word, path] if word.eq_ignore_ascii_case(b"include") => {
                    for file in includes::files(&String::from_utf8_lossy(path)) {
                        self.file_at(&file, depth + 1)?;
                    }
                }
                _ => self.line(&words, &origin)?,
            }
        }
        Ok(())
    }

    /// Reads the environment variables that are parameters.
    pub(crate) fn environment(
        &mut self,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<()> {
        for (variable, value) in variables {
            let Some(name) = variable.strip_prefix(VARIABLE_PREFIX) else { continue };
            let name = name.replace('_', "-");
            let Some(row) = row(name.as_bytes()) else {
                if unsupported::find_absent(name.as_bytes()).is_some() {
                    self.line(&[name.into(), value.into()], &Origin::Environment)?;
                }
                continue;
            };
            let words = super::words::of_value((row.value)(self.settings), value.as_bytes());
            self.assign(row, &words, &Origin::Environment)?;
        }
        Ok(())
    }

    /// Reads one parameter with its words.
    pub(crate) fn line(&mut self, line: &[Vec<u8>], origin: &Origin) -> Result<()> {
        let Some((name, words)) = line.split_first() else { return Ok(()) };
        let shown = String::from_utf8_lossy(name).to_ascii_lowercase();
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        if let Some(row) = row(name) {
            return self.assign(row, &words, origin);
        }
        if user_lines::is_keyword(name) {
            let is_in_main_file = matches!(origin, Origin::File { name, .. } if Some(name) == self.main_file.as_ref());
            self.settings.user_lines.add(origin.of(&shown), is_in_main_file, &words);
            return Ok(());
        }
        if let ("loadmodule", Some(path)) = (shown.as_str(), words.first())
            && let Some(prefixes) = stand_ins::module_prefixes(path)
        {
            self.module_prefixes.extend(prefixes);
            let path = path.escape_ascii();
            self.without_effect
                .push(format!("{shown} {path} (MODULE LIST shows what is built in)"));
            return Ok(());
        }
        match unsupported::find(name) {
            Some(Unsupported { weight: Weight::Tuning | Weight::Behaviour, why, .. }) => {
                self.without_effect.push(format!("{shown} ({why})"));
                Ok(())
            }
            Some(unsupported) if unsupported.admits(&words) => Ok(()),
            Some(Unsupported { why, .. }) => {
                Err(refused(format!("{}: {why}; leave it out", origin.of(&shown))))
            }
            None if self.module_prefixes.iter().any(|prefix| shown.starts_with(prefix)) => {
                self.without_effect.push(format!("{shown} (it belongs to a module of Redis)"));
                Ok(())
            }
            None => Err(refused(format!(
                "{}: unknown parameter; ferrokit-server --help lists them",
                origin.of(&shown)
            ))),
        }
    }

    /// The word, or the one that stands in for it.
    fn taken(&mut self, row: &Row, word: &[u8]) -> Vec<u8> {
        let taken = stand_ins::word(row.name, word);
        if taken != word {
            let given = word.escape_ascii();
            let ours = taken.escape_ascii();
            self.without_effect.push(format!("{} {given} ('{ours}' is used)", row.name));
        }
        taken
    }

    fn assign(&mut self, row: &'static Row, words: &[&[u8]], origin: &Origin) -> Result<()> {
        let parameter = (row.value)(self.settings);
        // A list may be given as one word with spaces.
        let all = match words {
            [word] => super::words::of_value(parameter, word),
            _ => words.to_vec(),
        };
        let taken: Vec<Vec<u8>> = all.iter().map(|word| self.taken(row, word)).collect();
        let mut all: Vec<&[u8]> = taken.iter().map(Vec::as_slice).collect();
        let before = parameter.show();
        let accumulates = row.name == "save" && self.given.contains(&row.name);
        if accumulates && !matches!(all.as_slice(), [] | [b""]) {
            let mut sum = super::words::of_value(parameter, &before);
            sum.retain(|word| !word.is_empty());
            sum.append(&mut all);
            all = sum;
        }
        self.given.push(row.name);
        parameter.set(&all).map_err(|problem| {
            let said: Vec<_> = words.iter().map(|word| String::from_utf8_lossy(word)).collect();
            let said = if row.audience == super::Audience::Secret {
                String::new()
            } else {
                said.join(" ")
            };
            refused(format!("{} '{said}': {problem}", origin.of(row.name)))
        })
    }
}

/// Whether a file of that name holds TOML.
pub(super) fn is_toml(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with(".toml")
}
