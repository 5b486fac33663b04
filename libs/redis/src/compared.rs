//! Writes that depend on the string in their key: SET with IFEQ, DELEX and their like.

use ferrokit_engine::{Entry, Update};

use crate::db::Db;
use crate::events::Event;
use crate::refusal::{Refusal, Result};
use crate::strings::{Expiry, SET, SetOptions, StringEntry};
use crate::value::StringWriter;

const DIGEST_DIGITS: usize = 16;

/// A condition on the string of a key. An absent key equals nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Comparison<'a> {
    /// IFEQ: the string is this one.
    Equal(&'a [u8]),
    /// IFNE: it is not.
    Different(&'a [u8]),
    /// IFDEQ: the string has this [`digest`], in any case.
    EqualDigest(&'a [u8]),
    /// IFDNE: it has not.
    DifferentDigest(&'a [u8]),
}

impl Comparison<'_> {
    fn holds(self, string: Option<&[u8]>) -> Result<bool> {
        let has_digest = |wanted: &[u8]| match string {
            None => Ok(false),
            Some(_) if wanted.len() != DIGEST_DIGITS => {
                Err(Refusal::text("ERR must be exactly 16 hexadecimal characters"))
            }
            Some(string) => Ok(wanted.eq_ignore_ascii_case(digest(string).as_bytes())),
        };
        match self {
            Self::Equal(other) => Ok(string == Some(other)),
            Self::Different(other) => Ok(string != Some(other)),
            Self::EqualDigest(wanted) => has_digest(wanted),
            Self::DifferentDigest(wanted) => has_digest(wanted).map(|is_equal| !is_equal),
        }
    }
}

/// What DIGEST answers: the XXH3 of a string, in 16 hexadecimal digits.
pub fn digest(string: &[u8]) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(string))
}

impl Db<'_> {
    /// Like [`set_with`](Self::set_with), but it writes only if a comparison holds too.
    ///
    /// # Errors
    /// `WRONG_TYPE`; a digest of another length; the engine's errors.
    pub async fn set_if(
        &mut self,
        key: &[u8],
        value: &[u8],
        comparison: Comparison<'_>,
        options: &SetOptions,
        mut visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        let mut outcome = Ok(false);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            outcome = string_of(current).and_then(|before| {
                if options.gets {
                    visit(before);
                }
                Ok(options.condition.holds(before.is_some()) && comparison.holds(before)?)
            });
            if !matches!(outcome, Ok(true)) {
                return Update::Keep;
            }
            let mut writer = StringWriter::new(out);
            writer.extend(value);
            writer.finish();
            let kept = current.and_then(|entry| entry.expire_at);
            Update::Put { expire_at: options.expiry.applied_to(kept) }
        };
        let decision = self.update_quietly(key, &mut change).await?;
        if options.gets {
            self.looked_up(key, decision.existed);
        }
        if decision.is_new() {
            self.notify(Event::NEW, key);
        }
        let is_set = outcome?;
        if is_set {
            self.happened(SET, key);
            if matches!(options.expiry, Expiry::At(_)) {
                self.notify(Event::generic("expire"), key);
            }
        }
        Ok(is_set)
    }

    /// DELEX and DELIFEQ: removes a string if a comparison holds, and returns whether it did.
    ///
    /// # Errors
    /// `WRONG_TYPE`; a digest of another length; the engine's errors.
    pub async fn delete_if(&mut self, key: &[u8], comparison: Comparison<'_>) -> Result<bool> {
        let mut outcome = Ok(false);
        let mut change = |current: Option<Entry<'_>>, _: &mut Vec<u8>| {
            outcome = string_of(current).and_then(|before| comparison.holds(before));
            if matches!(outcome, Ok(true)) { Update::Delete } else { Update::Keep }
        };
        let decision = self.update_quietly(key, &mut change).await?;
        self.looked_up(key, decision.existed);
        let is_removed = outcome? && decision.existed;
        if is_removed {
            self.happened(Event::generic("del"), key);
        }
        Ok(is_removed)
    }
}

fn string_of(entry: Option<Entry<'_>>) -> Result<Option<&[u8]>> {
    entry.map(|entry| StringEntry::of(entry).map(|string| string.bytes)).transpose()
}
