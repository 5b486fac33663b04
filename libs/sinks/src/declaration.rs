//! [`Declaration`]: a sink as an operator writes it, `NAME=KIND:PLACE?OPTION=VALUE&...`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use crate::webhook::{self, Webhook};
use crate::{Error, Sink};

const FORM: &str = "a sink is NAME=webhook:URL or NAME=kafka:HOST:PORT/TOPIC";
const TIMEOUT_MS: u64 = 30_000;
const TIMEOUT_MS_MAX: u64 = 3_600_000;

/// A checked declaration of a sink.
#[derive(Debug, Clone)]
pub struct Declaration {
    name: String,
    timeout: Duration,
    kind: Kind,
}

#[derive(Debug, Clone)]
enum Kind {
    Webhook(webhook::Settings),
    #[cfg(feature = "kafka")]
    Kafka(crate::kafka::Settings),
}

impl Declaration {
    /// The name by which pipelines know it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether it divides the messages by their keys, and orders them only within such a partition.
    pub fn is_partitioned(&self) -> bool {
        !matches!(self.kind, Kind::Webhook(_))
    }

    /// Checks the files that it names. It connects to nothing, and needs no runtime.
    ///
    /// # Errors
    /// If a file is missing or wrong.
    pub fn open(&self) -> Result<Box<dyn Sink>, Error> {
        Ok(match &self.kind {
            Kind::Webhook(settings) => Box::new(Webhook::open(settings, self.timeout)?),
            #[cfg(feature = "kafka")]
            Kind::Kafka(settings) => Box::new(crate::kafka::Kafka::open(settings, self.timeout)?),
        })
    }
}

impl FromStr for Declaration {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (name, rest) = text.split_once('=').ok_or_else(|| Error::unavailable(FORM))?;
        let (kind, rest) = rest.split_once(':').ok_or_else(|| Error::unavailable(FORM))?;
        if !is_name(name) {
            return Err(Error::unavailable(FORM));
        }
        let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
        let mut options = Options::parse(options)?;
        let kind = match kind {
            "webhook" => Kind::Webhook(webhook::Settings::parse(place, &mut options)?),
            #[cfg(feature = "kafka")]
            "kafka" => Kind::Kafka(crate::kafka::Settings::parse(place, &mut options)?),
            #[cfg(not(feature = "kafka"))]
            "kafka" => {
                let why = "this build has no Kafka client; build it with --features kafka";
                return Err(Error::unavailable(why));
            }
            _ => return Err(Error::unavailable(FORM)),
        };
        let timeout = options.timeout()?;
        match options.0.keys().next() {
            Some(unknown) => Err(Error::unavailable(format!("the option {unknown} is unknown"))),
            None => Ok(Self { name: name.to_owned(), timeout, kind }),
        }
    }
}

/// Kafka has the same rule for topics.
pub(crate) fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=249).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The options that have not been taken yet.
pub(crate) struct Options<'t>(BTreeMap<&'t str, &'t str>);

impl<'t> Options<'t> {
    fn parse(text: &'t str) -> Result<Self, Error> {
        let mut options = BTreeMap::new();
        for option in text.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            if value.is_empty() || options.insert(name, value).is_some() {
                let why = format!("the option {name} needs exactly one value");
                return Err(Error::unavailable(why));
            }
        }
        Ok(Self(options))
    }

    pub(crate) fn text(&mut self, name: &str) -> Option<&'t str> {
        self.0.remove(name)
    }

    /// It is made absolute, because the process may change its directory.
    pub(crate) fn path(&mut self, name: &str) -> Result<Option<PathBuf>, Error> {
        let path = self.text(name).map(|text| std::path::absolute(text.replace("%20", " ")));
        path.transpose().map_err(|error| Error::unavailable(format!("{name}: {error}")))
    }

    fn timeout(&mut self) -> Result<Duration, Error> {
        let millis = self.text("timeout_ms").map_or(Some(TIMEOUT_MS), |text| text.parse().ok());
        let millis = millis.filter(|millis| (1..=TIMEOUT_MS_MAX).contains(millis));
        millis.map(Duration::from_millis).ok_or_else(|| {
            Error::unavailable(format!("timeout_ms must be a number from 1 to {TIMEOUT_MS_MAX}"))
        })
    }
}
