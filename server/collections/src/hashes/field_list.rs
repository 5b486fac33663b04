//! `FIELDS count field ...` and the options beside it. The errors are those of Redis.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::{Keyword, shown};
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::{Condition, Expiry, Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::{Pairs, Slices};
use ferrokit_server_core::commands::builtin::expire_time::{self, Unit};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::session::Modes;

/// The latest expiry of a field in Redis. A later one could not be exported.
const TIME_MAX: UnixMillis = UnixMillis((1 << 46) - 1);
const COUNT_MAX: usize = i32::MAX as usize;

const TOO_FEW: Refusal = Refusal::text("ERR wrong number of arguments");
const REPEATED_FIELDS: Refusal = Refusal::text("ERR FIELDS keyword specified multiple times");
const MISSING_FIELDS: Refusal = Refusal::text("ERR missing FIELDS argument");

/// The fields of a command that has no options.
pub(super) fn plain<'c>(cx: &Context<'c>) -> Result<Slices<'c>> {
    if !cx.args.is(2, "fields") {
        let text = "ERR Mandatory argument FIELDS is missing or not at the right position";
        return Err(Refusal::text(text));
    }
    let count = cx.args.at_least(3, 1, "ERR Number of fields must be a positive integer")?;
    if count != cx.args.len() - 4 {
        let text = "ERR The `numfields` parameter must match the number of arguments";
        return Err(Refusal::text(text));
    }
    Ok(cx.rest(4))
}

/// The arguments of HEXPIRE and its variants.
pub(super) struct Expiring<'c> {
    pub at: UnixMillis,
    pub(super) conditions: ExpireConditions,
    pub fields: Slices<'c>,
}

impl<'c> Expiring<'c> {
    pub(crate) fn parse(cx: &Context<'c>, unit: Unit) -> Result<Self> {
        let at = time(cx, 2, unit)?;
        let mut conditions = ExpireConditions::default();
        let mut fields = Slices::new();
        let mut index = 3;
        while let Some(word) = cx.args.get(index) {
            match Keyword::of(word).as_slice() {
                b"nx" => conditions.absent = true,
                b"xx" => conditions.present = true,
                b"gt" => conditions.later = true,
                b"lt" => conditions.earlier = true,
                b"fields" if !fields.is_empty() => return Err(REPEATED_FIELDS),
                b"fields" if index + 2 >= cx.args.len() => {
                    let text = "ERR FIELDS requires at least numfields and one field argument";
                    return Err(Refusal::text(text));
                }
                b"fields" => {
                    let invalid = "ERR Parameter `numFields` should be greater than 0";
                    fields = counted(cx, index + 1, 1, invalid)?;
                    index += 1 + fields.len();
                }
                _ => return Err(unknown(word)),
            }
            index += 1;
        }
        if fields.is_empty() {
            return Err(MISSING_FIELDS);
        }
        let ExpireConditions { absent, present, later, earlier } = conditions;
        if [absent, present, later, earlier].into_iter().filter(|is_set| *is_set).count() > 1 {
            return Err(Refusal::text("ERR Multiple condition flags specified"));
        }
        Ok(Self { at, conditions, fields })
    }
}

/// HGETEX or HSETEX.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    Set,
}

/// The arguments of HGETEX and HSETEX.
#[derive(Default)]
pub(super) struct Accessing<'c> {
    pub(super) expiry: Option<Expiry>,
    /// NX or XX, which only Valkey has.
    pub(super) key_condition: Condition,
    pub(super) field_condition: Condition,
    /// For HSETEX, each field is followed by its value.
    pub words: Slices<'c>,
}

impl<'c> Accessing<'c> {
    pub(crate) fn parse(cx: &Context<'c>, verb: Verb) -> Result<Self> {
        let sets = verb == Verb::Set;
        let mut parsed = Self::default();
        let mut index = 2;
        while let Some(word) = cx.args.get(index) {
            match Keyword::of(word).as_slice() {
                b"fields" if !parsed.words.is_empty() => return Err(REPEATED_FIELDS),
                b"fields" if index + 1 == cx.args.len() => {
                    return Err(Refusal::wrong_arity(cx.entry.name));
                }
                b"fields" => {
                    let width = if sets { 2 } else { 1 };
                    parsed.words = counted(cx, index + 1, width, "ERR invalid number of fields")?;
                    index += 1 + parsed.words.len();
                }
                b"keepttl" if sets => *parsed.unset_expiry(verb)? = Some(Expiry::Keep),
                b"persist" if !sets => *parsed.unset_expiry(verb)? = Some(Expiry::Remove),
                b"fnx" if sets => parsed.require_of_fields(Condition::IfAbsent)?,
                b"fxx" if sets => parsed.require_of_fields(Condition::IfPresent)?,
                b"nx" if sets => parsed.require_of_key(Condition::IfAbsent)?,
                b"xx" if sets => parsed.require_of_key(Condition::IfPresent)?,
                _ => {
                    let unit = Unit::from_option(word).ok_or_else(|| unknown(word))?;
                    let expiry = parsed.unset_expiry(verb)?;
                    index += 1;
                    cx.args.get(index).ok_or(Refusal::text("ERR missing expire time"))?;
                    *expiry = Some(Expiry::At(time(cx, index, unit)?));
                }
            }
            index += 1;
        }
        if parsed.words.is_empty() { Err(MISSING_FIELDS) } else { Ok(parsed) }
    }

    pub(super) fn pairs(&self) -> Pairs<'c> {
        self.words.as_chunks().0.iter().map(|[field, value]| (*field, *value)).collect()
    }

    fn unset_expiry(&mut self, verb: Verb) -> Result<&mut Option<Expiry>> {
        if self.expiry.is_none() {
            return Ok(&mut self.expiry);
        }
        let last = if verb == Verb::Set { "KEEPTTL" } else { "PERSIST" };
        let text =
            format!("ERR Only one of EX, PX, EXAT, PXAT or {last} arguments can be specified");
        Err(Refusal::Text(text.into()))
    }

    fn require_of_fields(&mut self, condition: Condition) -> Result<()> {
        match std::mem::replace(&mut self.field_condition, condition) {
            Condition::Always => Ok(()),
            _ => Err(Refusal::text("ERR Only one of FXX or FNX arguments can be specified")),
        }
    }

    fn require_of_key(&mut self, condition: Condition) -> Result<()> {
        match std::mem::replace(&mut self.key_condition, condition) {
            Condition::Always => Ok(()),
            _ => Err(Refusal::SYNTAX),
        }
    }
}

/// The words behind the count at `index`, of which each field has `width`.
fn counted<'c>(
    cx: &Context<'c>,
    index: usize,
    width: usize,
    invalid: &'static str,
) -> Result<Slices<'c>> {
    let count = cx.args.at_least(index, 1, invalid)?;
    if count > COUNT_MAX {
        return Err(Refusal::text(invalid));
    }
    let rest = cx.args.from(index + 1);
    if rest.len() < count * width { Err(TOO_FEW) } else { Ok(rest.take(count * width).collect()) }
}

fn time(cx: &Context<'_>, index: usize, unit: Unit) -> Result<UnixMillis> {
    let number = cx.args.integer(index)?;
    if number < 0 {
        return Err(Refusal::text("ERR invalid expire time, must be >= 0"));
    }
    let at = expire_time::any(number, unit, cx.db.timestamp(), cx.entry.name)?;
    // Valkey takes later times, and passes them on.
    if at > TIME_MAX && !cx.session.modes.contains(Modes::APPLIES) {
        return Err(expire_time::invalid(cx.entry.name));
    }
    Ok(at)
}

fn unknown(word: &[u8]) -> Refusal {
    Refusal::Text(format!("ERR unknown argument: {}", shown(word)).into())
}
