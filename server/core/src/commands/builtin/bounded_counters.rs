//! INCREX: a counter with bounds and an expiry.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::{Keyword, parse_integer};
use ferrokit_redis::decimal::Number;
use ferrokit_redis::strings::BoundedIncrement;
use ferrokit_redis::{Expiry, Refusal, Result};

use super::expire_time::{self, Unit};
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("string", Categories::STRING);
    group
        .command("increx", AtLeast(2), increment)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds to the number in a key within bounds, and can set its expiry.")
        .arguments(
            "key:key [increment(float:double=BYFLOAT|integer:integer=BYINT)] [saturate=SATURATE] \
             [lowerbound:string=LBOUND] [upperbound:string=UBOUND] [expiration(seconds:integer=EX|\
             milliseconds:integer=PX|unix-time-seconds:unix-time=EXAT|\
             unix-time-milliseconds:unix-time=PXAT|persist=PERSIST)] [enx=ENX]",
        )
        .complexity("O(1)")
        .since("8.8.0");
}

/// The options, whose numbers are not parsed yet. None may be given twice.
#[derive(Default)]
struct Options<'c> {
    delta: Option<&'c [u8]>,
    is_float: bool,
    lower: Option<&'c [u8]>,
    upper: Option<&'c [u8]>,
    time: Option<(Unit, &'c [u8])>,
    persists: bool,
    saturates: bool,
    keeps_expiry: bool,
}

impl<'c> Options<'c> {
    fn parse(cx: &Context<'c>) -> Result<Self> {
        let mut options = Self::default();
        let mut words = cx.args.from(2);
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or(Refusal::SYNTAX);
            let is_repeated = match Keyword::of(word).as_slice() {
                b"byint" | b"byfloat" if options.delta.is_some() => true,
                // As in Redis, a wrong increment goes before later mistakes.
                b"byint" => {
                    integer("Increment", options.delta.insert(value()?))?;
                    false
                }
                b"byfloat" => {
                    options.is_float = true;
                    float("Increment", options.delta.insert(value()?))?;
                    false
                }
                b"lbound" => options.lower.replace(value()?).is_some(),
                b"ubound" => options.upper.replace(value()?).is_some(),
                b"persist" => std::mem::replace(&mut options.persists, true),
                b"saturate" => std::mem::replace(&mut options.saturates, true),
                b"enx" => std::mem::replace(&mut options.keeps_expiry, true),
                _ => {
                    let unit = Unit::from_option(word).ok_or(Refusal::SYNTAX)?;
                    options.time.replace((unit, value()?)).is_some()
                }
            };
            if is_repeated || options.persists && (options.time.is_some() || options.keeps_expiry) {
                return Err(Refusal::SYNTAX);
            }
        }
        Ok(options)
    }

    /// `parse` gets the name and the text of each number.
    fn increment<T>(
        &self,
        cx: &Context<'_>,
        parse: impl Fn(&str, &[u8]) -> Result<T>,
    ) -> Result<BoundedIncrement<T>> {
        let delta = parse("Increment", self.delta.unwrap_or(b"1"))?;
        let lower = self.lower.map(|text| parse("LBOUND", text)).transpose()?;
        let upper = self.upper.map(|text| parse("UBOUND", text)).transpose()?;
        let expiry = match self.time {
            Some((unit, text)) => {
                Expiry::At(expire_time::positive(text, unit, cx.db.timestamp(), "increx")?)
            }
            None if self.keeps_expiry => {
                return Err(Refusal::text("ERR ENX flag requires an expiration"));
            }
            None if self.persists => Expiry::Remove,
            None => Expiry::Keep,
        };
        let Self { saturates, keeps_expiry, .. } = *self;
        Ok(BoundedIncrement { delta, lower, upper, saturates, expiry, keeps_expiry })
    }
}

async fn increment(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let options = Options::parse(cx)?;
    cx.reply.array(2);
    if options.is_float {
        let increment = options.increment(cx, float)?;
        if matches!(increment.delta, Number::Float(delta) if delta.is_infinite()) {
            return Err(Refusal::text("ERR BYFLOAT increment cannot be Infinity"));
        }
        let (sum, added) = cx.db.incr_by_float_within(key, increment).await?;
        cx.reply.printed_double(&sum);
        cx.reply.printed_double(&added);
    } else {
        let increment = options.increment(cx, integer)?;
        let (sum, added) = cx.db.incr_within(key, increment).await?;
        cx.reply.integer(sum);
        cx.reply.integer(added);
    }
    Ok(())
}

fn float(name: &str, text: &[u8]) -> Result<Number> {
    Number::parse(text)
        .ok_or_else(|| Refusal::Text(format!("ERR {name} is not a valid float").into()))
}

fn integer(name: &str, text: &[u8]) -> Result<i64> {
    let refusal = || Refusal::Text(format!("ERR {name} is not an integer or out of range").into());
    parse_integer(text).ok_or_else(refusal)
}
