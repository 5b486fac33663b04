//! [`Declaration`]: an embedder as an operator writes it, `NAME=KIND:PLACE?OPTION=VALUE&...`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use crate::endpoint::{self, Endpoint};
use crate::{Error, Model};

const FORM: &str = "an embedder is NAME=openai:URL?model=MODEL or NAME=local:DIRECTORY";
/// OpenAI takes so many texts in a request, and so many tokens in a text and in a request. A token
/// has at least one byte.
const TEXTS_MAX: usize = 2048;
const TEXT_TOKENS_MAX: usize = 8191;
const REQUEST_TOKENS_MAX: usize = 300_000;

/// A checked declaration of an embedder.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Declaration {
    /// The name by which indexes know it.
    pub name: String,
    /// What its caller must keep to.
    pub limits: Limits,
    kind: Kind,
}

/// What the caller of a model must keep to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The texts of one call.
    pub batch_texts: usize,
    /// The bytes of one call. A single text may have more.
    pub batch_bytes: usize,
    /// A text is cut after so many bytes.
    pub text_bytes: usize,
    /// The calls for queries that run at a time.
    pub concurrency: usize,
    /// How long a call may take.
    pub timeout: Duration,
}

#[derive(Debug, Clone)]
enum Kind {
    Endpoint(endpoint::Settings),
    #[cfg(feature = "local")]
    Local(crate::local::Settings),
}

impl Declaration {
    /// Reads the files that it names, and prepares the model. It sends nothing.
    ///
    /// # Errors
    /// If a file is missing or wrong.
    pub fn open(&self) -> Result<Box<dyn Model>, Error> {
        Ok(match &self.kind {
            Kind::Endpoint(settings) => Box::new(Endpoint::open(settings, self.limits.timeout)?),
            #[cfg(feature = "local")]
            Kind::Local(settings) => Box::new(crate::local::Local::open(settings)?),
        })
    }
}

impl FromStr for Declaration {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (name, rest) = text.split_once('=').ok_or_else(|| Error::lasting(FORM))?;
        let (kind, rest) = rest.split_once(':').ok_or_else(|| Error::lasting(FORM))?;
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.is_empty() || !name.bytes().all(is_name) {
            return Err(Error::lasting(FORM));
        }
        let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
        let mut options = Options::parse(options)?;
        let (kind, batch_texts, concurrency) = match kind {
            "openai" => (Kind::Endpoint(endpoint::Settings::parse(place, &mut options)?), 128, 32),
            #[cfg(feature = "local")]
            "local" => (Kind::Local(crate::local::Settings::parse(place, &mut options)?), 64, 4),
            #[cfg(not(feature = "local"))]
            "local" => {
                let why = "this build runs no models; build it with --features local-embeddings";
                return Err(Error::lasting(why));
            }
            _ => return Err(Error::lasting(FORM)),
        };
        let timeout_ms = options.number("timeout_ms", 1..=3_600_000)?.unwrap_or(30_000);
        let limits = Limits {
            batch_texts: options.number("batch", 1..=TEXTS_MAX)?.unwrap_or(batch_texts),
            batch_bytes: REQUEST_TOKENS_MAX,
            text_bytes: options.number("text_bytes", 4..=1 << 20)?.unwrap_or(TEXT_TOKENS_MAX),
            concurrency: options.number("concurrency", 1..=256)?.unwrap_or(concurrency),
            timeout: Duration::from_millis(timeout_ms as u64),
        };
        match options.0.keys().next() {
            Some(unknown) => Err(Error::lasting(format!("the option {unknown} is unknown"))),
            None => Ok(Self { name: name.to_owned(), limits, kind }),
        }
    }
}

/// The options that nobody has taken yet.
pub(crate) struct Options<'t>(BTreeMap<&'t str, &'t str>);

impl<'t> Options<'t> {
    fn parse(text: &'t str) -> Result<Self, Error> {
        let mut options = BTreeMap::new();
        for option in text.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            if value.is_empty() || options.insert(name, value).is_some() {
                return Err(Error::lasting(format!("the option {name} needs exactly one value")));
            }
        }
        Ok(Self(options))
    }

    pub(crate) fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).map(str::to_owned)
    }

    pub(crate) fn path(&mut self, name: &str) -> Result<Option<PathBuf>, Error> {
        self.0.remove(name).map(path_of).transpose()
    }

    pub(crate) fn number(
        &mut self,
        name: &str,
        range: RangeInclusive<usize>,
    ) -> Result<Option<usize>, Error> {
        let Some(text) = self.0.remove(name) else { return Ok(None) };
        let least = range.start();
        let most = range.end();
        let wrong = || Error::lasting(format!("{name} must be a number from {least} to {most}"));
        text.parse().ok().filter(|it| range.contains(it)).map(Some).ok_or_else(wrong)
    }
}

/// It is made absolute, because the process may change its directory.
pub(crate) fn path_of(text: &str) -> Result<PathBuf, Error> {
    let path = std::path::absolute(text.replace("%20", " "));
    path.map_err(|error| Error::lasting(format!("the path '{text}': {error}")))
}
