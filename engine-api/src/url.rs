//! [`EngineUrl`]: the name of an engine, with its path and options, in one line.
//!
//! ```text
//! url      = [wrapper "+"] engine ":" path ["?" option *("&" option)]
//! option   = name "=" value
//! ```
//! Examples are `lsm:./data?memory=1GiB`, `mvcc+hybridlog:/var/lib/app` and `memory:`. `%XX`
//! escapes a byte in the path and in values. [`EngineUrl::with_path`] takes a path literally.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use ferrokit_primitives::units;

use crate::error::{Error, Result};

/// The longest URL accepted, in bytes.
const MAX_URL_BYTES: usize = 8192;

/// A parsed engine URL. An engine takes the options that it knows and then calls
/// [`finish`](Self::finish), which refuses the others. So no option is silently ignored.
#[derive(Debug, Clone)]
pub struct EngineUrl {
    wrapper: Option<String>,
    engine: String,
    path: String,
    options: RefCell<Vec<(String, String)>>,
    asked_for: RefCell<BTreeSet<String>>,
}

impl PartialEq for EngineUrl {
    fn eq(&self, other: &Self) -> bool {
        let Self { wrapper, engine, path, options, asked_for: _ } = other;
        self.wrapper == *wrapper
            && self.engine == *engine
            && self.path == *path
            && self.options == *options
    }
}

impl Eq for EngineUrl {}

/// Describes an option of a URL. The texts are Markdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UrlOption {
    /// The name in a URL.
    pub name: &'static str,
    /// The kind and the range of its values.
    pub values: &'static str,
    /// The default: a value in backticks, or a description.
    pub default: &'static str,
    /// What it does.
    pub meaning: &'static str,
}

impl EngineUrl {
    /// Parses a URL.
    ///
    /// # Errors
    /// `InvalidArgument`, saying what is wrong.
    pub fn parse(url: &str) -> Result<Self> {
        if url.len() > MAX_URL_BYTES {
            return Err(invalid(format!("longer than {MAX_URL_BYTES} bytes")));
        }
        let (scheme, rest) = url.split_once(':').ok_or_else(|| {
            invalid(format!("\"{}\" names no engine; try lsm:DIRECTORY or memory:", shown(url)))
        })?;
        let (wrapper, engine) = match scheme.split_once('+') {
            Some((wrapper, engine)) => (Some(name(wrapper)?), name(engine)?),
            None => (None, name(scheme)?),
        };
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut options: Vec<(String, String)> = Vec::new();
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').ok_or_else(|| {
                let option = shown(option);
                invalid(format!("option \"{option}\" has no value; in a path write %3F for ?"))
            })?;
            let key = name(key)?;
            if options.iter().any(|(known, _)| *known == key) {
                return Err(invalid(format!("option \"{key}\" is given twice")));
            }
            options.push((key, unescape(value)?));
        }
        Ok(Self {
            wrapper,
            engine,
            path: unescape(path)?,
            options: RefCell::new(options),
            asked_for: RefCell::default(),
        })
    }

    /// Returns this URL with another path, which is taken literally: `%` and `?` have no special
    /// meaning.
    ///
    /// # Errors
    /// `InvalidArgument` for a path that is not UTF-8.
    pub fn with_path(mut self, path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        let text = path.to_str().ok_or_else(|| {
            invalid(format!("the path \"{}\" is not UTF-8 text", shown(&path.to_string_lossy())))
        })?;
        if text.contains('\0') {
            return Err(invalid(format!("\"{}\" holds a zero byte", shown(text))));
        }
        text.clone_into(&mut self.path);
        Ok(self)
    }

    /// Returns this URL with an option, in place of any value that it has.
    #[must_use]
    pub fn with_option(mut self, option: &str, value: impl ToString) -> Self {
        let options = self.options.get_mut();
        options.retain(|(key, _)| key != option);
        options.push((option.to_owned(), value.to_string()));
        self
    }

    /// Returns this URL with an option, unless it has that already.
    #[must_use]
    pub fn with_default(self, option: &str, value: impl ToString) -> Self {
        if self.has(option) { self } else { self.with_option(option, value) }
    }

    /// Returns whether the URL has an option that is not taken yet.
    pub fn has(&self, option: &str) -> bool {
        self.options.borrow().iter().any(|(key, _)| key == option)
    }

    /// Returns the wrapper around the engine, such as `mvcc`, if any.
    pub fn wrapper(&self) -> Option<&str> {
        self.wrapper.as_deref()
    }

    /// Returns the engine's name.
    pub fn engine(&self) -> &str {
        &self.engine
    }

    /// Returns the path, possibly empty.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Takes an option as text.
    pub fn take(&self, option: &str) -> Option<String> {
        self.asked_for.borrow_mut().insert(option.to_owned());
        let mut options = self.options.borrow_mut();
        let index = options.iter().position(|(key, _)| key == option)?;
        Some(options.swap_remove(index).1)
    }

    /// Takes a number.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a number.
    pub fn take_number(&self, option: &str) -> Result<Option<u64>> {
        self.take_parsed(option, "a number", |text| text.parse().ok())
    }

    /// Takes a size: a number of bytes with an optional `KiB`, `MiB`, `GiB` or `TiB`.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a size.
    pub fn take_bytes(&self, option: &str) -> Result<Option<u64>> {
        self.take_parsed(option, "a size such as 64MiB", |text| units::BYTES.parse(text))
    }

    /// Takes a duration: a number with `ms` or `s`.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a duration.
    pub fn take_duration(&self, option: &str) -> Result<Option<Duration>> {
        self.take_parsed(option, "a duration such as 100ms or 5s", parse_duration)
    }

    /// Takes `true` or `false`.
    ///
    /// # Errors
    /// `InvalidArgument` if it is neither.
    pub fn take_bool(&self, option: &str) -> Result<Option<bool>> {
        self.take_parsed(option, "true or false", |text| text.parse().ok())
    }

    /// Takes an option that has one of a few values.
    ///
    /// # Errors
    /// `InvalidArgument`, which lists the allowed values.
    pub fn take_choice<T: Copy>(&self, option: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
        let find = |text: &str| choices.iter().find(|(word, _)| *word == text).map(|it| it.1);
        self.take_parsed(option, &format!("one of {}", words.join(", ")), find)
    }

    fn take_parsed<T>(
        &self,
        option: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let Some(text) = self.take(option) else { return Ok(None) };
        let why = || format!("option \"{option}\" is \"{}\", not {expected}", shown(&text));
        parse(&text).map(Some).ok_or_else(|| invalid(why()))
    }

    /// Returns the options that parsers have tried to take, whether or not the URL has them. A test
    /// compares them with the engine's table of [`UrlOption`]s.
    pub fn asked_for(&self) -> BTreeSet<String> {
        self.asked_for.borrow().clone()
    }

    /// Refuses options that were not taken.
    ///
    /// # Errors
    /// `InvalidArgument`, which names the first one.
    pub fn finish(&self) -> Result<()> {
        match self.options.borrow().first() {
            None => Ok(()),
            Some((key, _)) => {
                Err(invalid(format!("engine \"{}\" has no option \"{key}\"", self.engine)))
            }
        }
    }
}

fn invalid(message: String) -> Error {
    Error::invalid("engine url", message)
}

/// Returns text for an error message: limited in length, and printable.
fn shown(text: &str) -> String {
    text.chars().take(64).flat_map(char::escape_debug).collect()
}

fn name(text: &str) -> Result<String> {
    let is_name = !text.is_empty()
        && text.len() <= 64
        && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    if is_name {
        Ok(text.to_owned())
    } else {
        Err(invalid(format!("\"{}\" is no name", shown(text))))
    }
}

fn unescape(text: &str) -> Result<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let digits = (rest.next().and_then(hex_digit), rest.next().and_then(hex_digit));
        let (Some(high), Some(low)) = digits else {
            let text = shown(text);
            return Err(invalid(format!("\"{text}\" has an unfinished %XX; write %25 for %")));
        };
        bytes.push(high << 4 | low);
    }
    if bytes.contains(&0) {
        return Err(invalid(format!("\"{}\" holds a zero byte", shown(text))));
    }
    String::from_utf8(bytes)
        .map_err(|_| invalid(format!("\"{}\" is not UTF-8 text once unescaped", shown(text))))
}

fn hex_digit(byte: u8) -> Option<u8> {
    char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

fn parse_duration(text: &str) -> Option<Duration> {
    if let Some(number) = text.strip_suffix("ms") {
        return number.parse().ok().map(Duration::from_millis);
    }
    text.strip_suffix('s')?.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_wrapper_engine_path_and_options() {
        let url =
            EngineUrl::parse("mvcc+lsm:./my%20data?memtable=64MiB&cache=1GiB&sync=5s").unwrap();
        assert_eq!(url.wrapper(), Some("mvcc"));
        assert_eq!((url.engine(), url.path()), ("lsm", "./my data"));
        assert_eq!(url.take_bytes("memtable").unwrap(), Some(64 << 20));
        assert_eq!(url.take_duration("sync").unwrap(), Some(Duration::from_secs(5)));
        let error = url.finish().unwrap_err().to_string();
        assert!(error.contains("no option \"cache\""), "{error}");
    }

    #[test]
    fn a_program_replaces_options_or_adds_them() {
        let url = EngineUrl::parse("lsm:data?a=1&b=2").unwrap();
        let url = url.with_default("a", 7).with_option("b", 8).with_default("c", "x&y");
        assert_eq!(url, EngineUrl::parse("lsm:data?a=1&b=8&c=x%26y").unwrap());
    }

    #[test]
    fn a_separate_path_is_taken_literally() {
        let url = EngineUrl::parse("lsm:?cache=1GiB").unwrap();
        let url = url.with_path(Path::new("/tmp/100%/why?a=b&c")).unwrap();
        assert_eq!(url.path(), "/tmp/100%/why?a=b&c");
        assert_eq!(url.take("cache").as_deref(), Some("1GiB"));
        #[cfg(unix)]
        {
            use std::os::unix::ffi::OsStrExt;
            let path = std::ffi::OsStr::from_bytes(b"a\xff");
            let error = url.with_path(path).unwrap_err().to_string();
            assert!(error.contains("is not UTF-8"), "{error}");
        }
    }

    #[test]
    fn parse_errors_name_the_problem() {
        for (url, part) in [
            ("data", "names no engine"),
            (":x", "is no name"),
            ("lsm:x?a", "has no value"),
            ("lsm:x?a=1&a=2", "given twice"),
            ("lsm:%4", "unfinished"),
            ("lsm:%ff", "not UTF-8"),
            ("lsm:%00", "zero byte"),
            ("lsm:a\0b", "zero byte"),
            ("lsm:x?a=\0", "zero byte"),
            ("LSM:x", "is no name"),
        ] {
            let error = EngineUrl::parse(url).unwrap_err().to_string();
            assert!(error.contains(part), "{url}: {error}");
        }
        let url = EngineUrl::parse("lsm:x?size=99999999999TiB").unwrap();
        assert!(url.take_bytes("size").is_err());
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in ".{0,80}") {
            let _ = EngineUrl::parse(&text);
        }
    }
}
