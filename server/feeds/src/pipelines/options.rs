//! [`Words`]: the arguments that define or alter a pipeline.

use std::ops::RangeInclusive;

use ferrokit_protocol::{Keyword, parse_integer, shown};
use ferrokit_redis::streams::StreamId;
use ferrokit_redis::{Refusal, Result};

use super::definition::{Definition, Destination, Target};
use super::mistake;

const NAME_BYTES_MAX: usize = 64;
/// With these two limits, the most pipelines take half of the room of all records.
const KEY_BYTES_MAX: usize = 1 << 10;
const FUNCTION_BYTES_MAX: usize = 32 << 10;
const BATCH_ENTRIES: RangeInclusive<u64> = 1..=10_000;
const LINGER_MS: RangeInclusive<u64> = 0..=60_000;
const BACKOFF_MS: RangeInclusive<u64> = 1..=3_600_000;
const ATTEMPTS: RangeInclusive<u64> = 0..=1_000_000;
const REPLICAS: RangeInclusive<u64> = 0..=1000;
const LEN_MAX: RangeInclusive<u64> = 1..=i64::MAX as u64;

/// The name of a pipeline. It can stand in INFO and in a label of a metric.
pub(crate) fn name(word: &[u8]) -> Result<String> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    if !(1..=NAME_BYTES_MAX).contains(&word.len()) || !word.iter().all(is_allowed) {
        let allowed = "letters, digits, '-', '_' and '.'";
        return Err(mistake(format!("a name has 1 to {NAME_BYTES_MAX} of these: {allowed}")));
    }
    Ok(String::from_utf8_lossy(word).into_owned())
}

/// The arguments that are not read yet.
pub(crate) struct Words<'w>(pub(crate) &'w [&'w [u8]]);

impl<'w> Words<'w> {
    /// `name FROM key TO destination [option ...]`. Also returns the id after which it starts.
    pub(crate) fn new_definition(mut self) -> Result<(Definition, StreamId)> {
        let name = name(self.next()?)?;
        self.expect("from")?;
        let source = self.key()?;
        self.expect("to")?;
        let mut definition = Definition::new(name, source, self.destination()?);
        let mut start = StreamId::MIN;
        while !self.0.is_empty() {
            if self.take("start") {
                start = self.position()?;
            } else if self.take("paused") {
                definition.is_paused = true;
            } else {
                self.option(&mut definition)?;
            }
        }
        check_combination(&definition)?;
        Ok((definition, start))
    }

    /// The options of PIPELINE.ALTER.
    pub(crate) fn alter(mut self, definition: &mut Definition) -> Result<()> {
        while !self.0.is_empty() {
            if self.take("to") {
                definition.destination = self.destination()?;
            } else if self.take("nofunction") {
                definition.function = None;
            } else if self.take("nodeadletter") {
                definition.dead_letters = None;
            } else {
                self.option(definition)?;
            }
        }
        check_combination(definition)
    }

    /// An id, or `$` for the end of a stream.
    pub(crate) fn position(&mut self) -> Result<StreamId> {
        match self.next()? {
            b"$" => Ok(StreamId::MAX),
            id => StreamId::parse(id, 0).ok_or_else(|| mistake("a position is a stream ID or $")),
        }
    }

    fn option(&mut self, definition: &mut Definition) -> Result<()> {
        let option = self.next()?;
        match Keyword::of(option).as_slice() {
            b"function" => definition.function = Some(self.text("function", FUNCTION_BYTES_MAX)?),
            b"deadletter" => definition.dead_letters = Some(self.target()?),
            b"batch" => definition.batch_entries = self.number("BATCH", BATCH_ENTRIES)?,
            b"linger" => definition.linger_ms = self.number("LINGER", LINGER_MS)?,
            b"backoff" => definition.backoff_ms = self.number("BACKOFF", BACKOFF_MS)?,
            b"attempts" => definition.attempts = self.number("ATTEMPTS", ATTEMPTS)?,
            b"replicas" => definition.replicas = self.number("REPLICAS", REPLICAS)?,
            b"ongap" if self.take("stop") => definition.passes_gaps = false,
            b"ongap" if self.take("continue") => definition.passes_gaps = true,
            b"ongap" => return Err(mistake("ONGAP must be STOP or CONTINUE")),
            b"whole" if self.take("yes") => definition.sends_whole_values = true,
            b"whole" if self.take("no") => definition.sends_whole_values = false,
            b"whole" => return Err(mistake("WHOLE must be YES or NO")),
            _ => return Err(mistake(format!("this command has no option '{}'", shown(option)))),
        }
        Ok(())
    }

    fn destination(&mut self) -> Result<Destination> {
        if self.take("stream") {
            return Ok(Destination::Stream(self.target()?));
        }
        self.expect("sink")?;
        Ok(Destination::Sink(shown(self.next()?).into_owned()))
    }

    fn target(&mut self) -> Result<Target> {
        let key = self.key()?;
        let len_max = self.take("maxlen").then(|| self.number("MAXLEN", LEN_MAX)).transpose()?;
        Ok(Target { key, len_max })
    }

    fn key(&mut self) -> Result<Vec<u8>> {
        self.text("key", KEY_BYTES_MAX)
    }

    fn text(&mut self, what: &str, bytes_max: usize) -> Result<Vec<u8>> {
        let text = self.next()?;
        if text.len() > bytes_max {
            return Err(mistake(format!("a pipeline's {what} has at most {bytes_max} bytes")));
        }
        Ok(text.to_vec())
    }

    fn number(&mut self, option: &str, range: RangeInclusive<u64>) -> Result<u64> {
        let number = parse_integer(self.next()?).and_then(|it| u64::try_from(it).ok());
        number.filter(|number| range.contains(number)).ok_or_else(|| {
            mistake(format!("{option} must be from {} to {}", range.start(), range.end()))
        })
    }

    fn next(&mut self) -> Result<&'w [u8]> {
        self.0.split_off_first().copied().ok_or(Refusal::SYNTAX)
    }

    /// Takes the next word, if it is this one.
    fn take(&mut self, word: &str) -> bool {
        self.0.first().is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
            && self.next().is_ok()
    }

    fn expect(&mut self, word: &str) -> Result<()> {
        if self.take(word) { Ok(()) } else { Err(Refusal::SYNTAX) }
    }
}

fn check_combination(definition: &Definition) -> Result<()> {
    let dead_letters = definition.dead_letters.as_ref();
    if definition.attempts > 0 && (dead_letters.is_none() || definition.sink().is_none()) {
        return Err(mistake("ATTEMPTS needs a SINK and a DEADLETTER"));
    }
    if definition.stream().zip(dead_letters).is_some_and(|(one, other)| one.key == other.key) {
        return Err(mistake("the DEADLETTER must differ from the destination"));
    }
    Ok(())
}

impl Definition {
    /// Whether a command could have given its numbers. A file may bring any.
    pub(super) fn has_sound_limits(&self) -> bool {
        ferrokit_redis::keyspaces::is_database(self.database)
            && BATCH_ENTRIES.contains(&self.batch_entries)
            && LINGER_MS.contains(&self.linger_ms)
            && BACKOFF_MS.contains(&self.backoff_ms)
            && REPLICAS.contains(&self.replicas)
    }
}
