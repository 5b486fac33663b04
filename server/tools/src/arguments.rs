//! [`Arguments`]: a tool takes its own, and the rest are the parameters of the server.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::rc::Rc;

use ferrokit_engine::{Error, Result};
use ferrokit_server_core::commands::seams::Program;
use ferrokit_server_core::configuration::cli::{self, Invocation};
use ferrokit_server_core::configuration::config::Config;
use ferrokit_server_core::server::program::{configure, parameters_on_input};

/// The arguments that a tool has not taken yet.
pub struct Arguments {
    /// The program that has got them.
    pub(crate) program: Rc<dyn Program>,
    tool: &'static str,
    words: Vec<Vec<u8>>,
    /// Whether the tool's file is `-`.
    uses_standard_stream: bool,
}

impl Arguments {
    pub fn new(program: Rc<dyn Program>, tool: &'static str, words: &[Vec<u8>]) -> Self {
        Self { program, tool, words: words.to_vec(), uses_standard_stream: false }
    }

    /// Takes an option without a value, and returns whether it was given.
    pub fn flag(&mut self, name: &str) -> bool {
        let count = self.words.len();
        self.words.retain(|word| word != name.as_bytes());
        self.words.len() < count
    }

    /// Takes `--name value` or `--name=value`.
    pub(crate) fn value(&mut self, name: &str) -> Result<Option<String>> {
        let joined = format!("{name}=");
        let is_it = |word: &Vec<u8>| word == name.as_bytes() || word.starts_with(joined.as_bytes());
        let Some(index) = self.words.iter().position(is_it) else { return Ok(None) };
        let value = match self.words.remove(index).strip_prefix(joined.as_bytes()) {
            Some(value) => value.to_vec(),
            None if index < self.words.len() => self.words.remove(index),
            None => return Err(self.refused(&format!("{name} needs a value"))),
        };
        Ok(Some(String::from_utf8_lossy(&value).into_owned()))
    }

    /// Takes an option whose value is a whole number.
    pub fn number(&mut self, name: &str) -> Result<Option<u32>> {
        let Some(value) = self.value(name)? else { return Ok(None) };
        let number = value.parse().map_err(|_| self.refused(&format!("{name} needs a number")))?;
        Ok(Some(number))
    }

    /// Takes the first argument, which must be no option. Take the tool's own options first.
    pub fn first(&mut self, what: &str) -> Result<Vec<u8>> {
        if self.words.first().is_none_or(|word| word.starts_with(b"--")) {
            return Err(self.refused(&format!("{what} is missing, and must come first")));
        }
        Ok(self.words.remove(0))
    }

    /// Takes the tool's file. `None` for `-`. The path is absolute, because `dir` is entered later.
    pub fn file(&mut self) -> Result<Option<PathBuf>> {
        let word = self.first("FILE")?;
        self.uses_standard_stream = word == b"-";
        if self.uses_standard_stream {
            return Ok(None);
        }
        let path = std::path::absolute(OsString::from_vec(word));
        path.map(Some).map_err(|error| Error::io(self.tool, error))
    }

    /// Reads the rest as the server does, and enters `dir`.
    pub(crate) fn configure(self) -> Result<Config> {
        let Invocation::Serve(line) = cli::parse(&self.words)? else {
            return Err(self.refused("that option belongs to the server"));
        };
        if line.reads_input && self.uses_standard_stream {
            return Err(self.refused("- can be given only once"));
        }
        configure(&line, &parameters_on_input(&line)?)
    }

    /// Fails if an argument is left. It is not shown, because it may hold a password.
    pub fn finish(self) -> Result<()> {
        if self.words.is_empty() { Ok(()) } else { Err(self.refused("an argument is unknown")) }
    }

    pub(crate) fn refused(&self, why: &str) -> Error {
        let tool = self.tool;
        Error::invalid(tool, format!("{why}; see ferrokit-server {tool} --help"))
    }
}
