//! SCAN, and the options and replies that HSCAN, SSCAN and ZSCAN share with it.

use std::ops::RangeInclusive;

use ferrokit_engine::Entry;
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Command, Protocol, Reply, Slot, slot_of};
use ferrokit_redis::paged_strings::StringHead;
use ferrokit_redis::refusal::unless_damaged;
use ferrokit_redis::types::KeyType;
use ferrokit_redis::{Refusal, Type, glob};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

/// The default COUNT.
const COUNT: usize = 10;
/// The largest COUNT. Higher values are lowered to it.
const COUNT_MAX: usize = 100_000;
const INVALID_CURSOR: Refusal = Refusal::text("ERR invalid cursor");

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("generic", Categories::KEYSPACE);
    group
        .command("scan", AtLeast(2), scan)
        .flags(Flags::READONLY)
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .summary("Lists keys in portions, from one call to the next.")
        .arguments(
            "cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT] \
                 [type:string=TYPE@6.0.0]",
        )
        .complexity("O(1) for every call. O(N) for a complete iteration.")
        .since("2.8.0")
        .changed("6.0.0", "`TYPE` filters by type of value.");
}

pub struct ScanOptions<'c> {
    pattern: Option<&'c [u8]>,
    budget: usize,
    /// The name of the type of values.
    kind: Option<&'c [u8]>,
    has_values: bool,
    slots: Option<RangeInclusive<Slot>>,
}

impl Default for ScanOptions<'_> {
    fn default() -> Self {
        Self { pattern: None, budget: COUNT, kind: None, has_values: true, slots: None }
    }
}

impl ScanOptions<'_> {
    /// These options, for the keys of some slots.
    pub fn within(self, slots: RangeInclusive<Slot>) -> Self {
        Self { slots: Some(slots), ..self }
    }

    fn wants_key(&self, key: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, key))
            && self.slots.as_ref().is_none_or(|slots| slots.contains(&slot_of(key)))
    }

    fn wants_type(&self, kind: KeyType) -> bool {
        self.kind.is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind.name().as_bytes()))
    }
}

/// What a scan lists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scanned {
    Keys,
    Elements(Type),
}

/// The options of SCAN, which follow the cursor.
pub fn parse_options(args: Command<'_>) -> Result<ScanOptions<'_>, Refusal> {
    parse(args, Scanned::Keys)
}

fn parse(args: Command<'_>, scanned: Scanned) -> Result<ScanOptions<'_>, Refusal> {
    let mut index = if scanned == Scanned::Keys { 2 } else { 3 };
    let mut options = ScanOptions::default();
    while let Some(option) = args.get(index) {
        let omits_values = args.is(index, "novalues");
        if omits_values && scanned != Scanned::Elements(Type::Hash) {
            return Err(Refusal::text("ERR NOVALUES option can only be used in HSCAN"));
        }
        let omits_scores =
            args.is(index, "noscores") && scanned == Scanned::Elements(Type::SortedSet);
        if omits_values || omits_scores {
            options.has_values = false;
            index += 1;
            continue;
        }
        let value = args.get(index + 1).ok_or(Refusal::SYNTAX)?;
        if option.eq_ignore_ascii_case(b"count") {
            let count = args.integer(index + 1)?;
            if count < 1 {
                return Err(Refusal::SYNTAX);
            }
            options.budget = usize::try_from(count).unwrap_or(COUNT_MAX).min(COUNT_MAX);
        } else if option.eq_ignore_ascii_case(b"match") {
            options.pattern = (value != b"*").then_some(value);
        } else if option.eq_ignore_ascii_case(b"type") && scanned == Scanned::Keys {
            options.kind = Some(value);
        } else {
            return Err(Refusal::SYNTAX);
        }
        index += 2;
    }
    Ok(options)
}

/// As in Redis, an empty cursor is 0, and a negative one wraps around.
fn cursor_number(text: &[u8]) -> Option<u64> {
    match std::str::from_utf8(text).ok()? {
        "" => Some(0),
        text => text.parse().ok().or_else(|| text.parse().ok().map(i64::cast_unsigned)),
    }
}

async fn scan(cx: &mut Context<'_>) -> Outcome {
    let from = cursor_number(cx.args.at(1)).ok_or(INVALID_CURSOR)?;
    let options = parse_options(cx.args)?;
    let step = list(cx, from, &options).await?;
    step.write(cx.reply, &step.next.to_string());
    Ok(())
}

/// The result of one step.
pub struct Step {
    /// The next cursor.
    pub next: u64,
    /// The encoded keys.
    keys: Reply,
    count: usize,
}

impl Step {
    pub fn empty() -> Self {
        Self { next: 0, keys: Reply::default(), count: 0 }
    }

    pub fn write(&self, reply: &mut Reply, cursor: &str) {
        if self.keys.has_overflowed() {
            reply.overflow();
        }
        reply.array(2);
        reply.bulk(cursor.as_bytes());
        reply.array(self.count);
        reply.raw(self.keys.unsent());
    }
}

/// Lists keys from a cursor on. It returns fewer than asked for if they are large.
///
/// A visitor cannot end a step early. So a step that finds too much is discarded and repeated with
/// the number of entries that fitted, which is at least one. Each try is at most half as long as
/// the one before.
pub async fn list(
    cx: &mut Context<'_>,
    from: u64,
    options: &ScanOptions<'_>,
) -> Result<Step, Refusal> {
    let limits = &cx.services.limits;
    let is_hidden = cx.session.routing.hidden_keys();
    let mut budget = options.budget;
    loop {
        let is_last_try = budget == 1;
        let limit_bytes = if is_last_try { limits.output_hard_bytes } else { limits.scan_bytes };
        let mut keys = Reply::new(Protocol::Resp2, limit_bytes);
        let mut count = 0;
        let mut fitting = 0;
        // A long value is lent as empty, so its type is looked up afterwards.
        let mut untyped = Vec::new();
        let mut untyped_bytes = 0;
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            let is_wanted =
                untyped_bytes <= limit_bytes && options.wants_key(key) && !is_hidden(key);
            if is_wanted && options.kind.is_some() && entry.value.is_empty() {
                untyped_bytes += key.len();
                untyped.push(key.to_vec());
            } else if is_wanted && options.wants_type(type_of(entry)) {
                keys.bulk(key);
                count += 1;
            }
            fitting += usize::from(!keys.has_overflowed() && untyped_bytes <= limit_bytes);
        };
        let next = cx.db.list_with(false, from, budget, &mut visit).await?;
        for key in untyped {
            cx.services.store().pause().await;
            let kind = unless_damaged(cx.db.type_of(&key).await)?.flatten();
            if kind.is_some_and(|kind| options.wants_type(kind)) {
                keys.bulk(&key);
                count += 1;
            }
        }
        if untyped_bytes > limit_bytes {
            keys.overflow();
        }
        if is_last_try || !keys.has_overflowed() {
            return Ok(Step { next, keys, count });
        }
        budget = fitting.min(budget / 2).max(1);
    }
}

/// One step of HSCAN, SSCAN or ZSCAN.
pub struct ElementScan<'c> {
    pub cursor: u64,
    pub count: usize,
    /// `false` with NOVALUES or NOSCORES.
    pub has_values: bool,
    pattern: Option<&'c [u8]>,
    /// Where the reply begins, and how many strings it has.
    mark: usize,
    written: usize,
}

impl<'c> ElementScan<'c> {
    pub async fn parse(cx: &mut Context<'c>, kind: Type) -> Result<Self, Refusal> {
        let cursor = cursor_number(cx.args.at(2)).ok_or(INVALID_CURSOR)?;
        let options = match parse(cx.args, Scanned::Elements(kind)) {
            Ok(options) => options,
            // As in Redis, an absent key and a wrong type go before wrong options.
            Err(refusal) => match cx.db.key_info(cx.args.at(1)).await? {
                Some(info) if info.kind == Some(kind) => return Err(refusal),
                _ => ScanOptions::default(),
            },
        };
        let ScanOptions { pattern, budget: count, has_values, .. } = options;
        Ok(Self { cursor, count, has_values, pattern, mark: cx.reply.mark(), written: 0 })
    }

    /// Returns a function that tells whether a name matches the pattern.
    pub fn matcher(&self) -> impl Fn(&[u8]) -> bool + use<'c> {
        let pattern = self.pattern;
        move |name| pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }

    /// Adds an element to the reply, if its name matches the pattern.
    pub fn write(&mut self, reply: &mut Reply, name: &[u8], value: Option<&[u8]>) {
        if self.matcher()(name) {
            for string in std::iter::once(name).chain(value) {
                reply.bulk(string);
                self.written += 1;
            }
        }
    }

    pub fn finish(self, reply: &mut Reply, next: u64) {
        reply.insert(self.mark, |reply| {
            reply.array(2);
            reply.bulk(next.to_string().as_bytes());
            reply.array(self.written);
        });
    }
}

fn type_of(entry: Entry<'_>) -> KeyType {
    match StringHead::of(entry) {
        Some(_) => KeyType::Builtin(Type::String),
        None => KeyType::of(entry.value),
    }
}
