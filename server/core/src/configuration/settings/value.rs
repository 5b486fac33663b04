//! [`ParameterValue`]: the value of a parameter, how it is read from words and shown.
//!
//! A value is changed through a shared reference, under the lock of [`Settings`](super::Settings).
//! It is read without a lock: commands do a relaxed load.

use std::borrow::Cow;
use std::fmt::Display;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use ferrokit_protocol::Keyword;
use ferrokit_redis::integer::parse_integer;

use super::units::memory_bytes;

/// Why words are not a value of the parameter; Redis' text where Redis has one.
pub type Problem = Cow<'static, str>;

/// The form of a value, for help and completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hint {
    /// A placeholder in capitals.
    Name(&'static str),
    /// One of these words.
    OneOf(&'static [&'static str]),
}

/// The value of a parameter of any type.
pub trait ParameterValue: Send + Sync {
    /// Checks whether the words are a value, and changes nothing.
    fn check(&self, words: &[&[u8]]) -> Result<(), Problem>;
    /// Sets the value to the words, or changes nothing.
    fn set(&self, words: &[&[u8]]) -> Result<(), Problem>;
    /// The value as CONFIG GET shows it; [`set`](Self::set) takes it back.
    fn show(&self) -> Vec<u8>;
    /// Whether the value may be several words.
    fn is_list(&self) -> bool;
    fn hint(&self) -> Hint;
    /// Whether there is only one value.
    fn is_constant(&self) -> bool;
    /// The value, if its default is a share of `memory-budget`.
    fn as_share_of_budget(&self) -> Option<&Memory>;
}

/// Implemented by each type of value; [`ParameterValue`] follows from it.
pub trait TypedValue: Send + Sync {
    type Value;
    const IS_LIST: bool = false;
    const IS_CONSTANT: bool = false;
    fn parse(&self, words: &[&[u8]]) -> Result<Self::Value, Problem>;
    fn store(&self, value: Self::Value);
    fn text(&self) -> Vec<u8>;
    fn value_hint(&self) -> Hint;

    fn share_of_budget(&self) -> Option<&Memory> {
        None
    }
}

impl<T: TypedValue> ParameterValue for T {
    fn check(&self, words: &[&[u8]]) -> Result<(), Problem> {
        self.parse(words).map(drop)
    }

    fn set(&self, words: &[&[u8]]) -> Result<(), Problem> {
        self.parse(words).map(|value| self.store(value))
    }

    fn show(&self) -> Vec<u8> {
        self.text()
    }

    fn is_list(&self) -> bool {
        T::IS_LIST
    }

    fn hint(&self) -> Hint {
        self.value_hint()
    }

    fn is_constant(&self) -> bool {
        T::IS_CONSTANT
    }

    fn as_share_of_budget(&self) -> Option<&Memory> {
        self.share_of_budget()
    }
}

/// The single word of a value.
pub(super) fn only<'w>(words: &[&'w [u8]]) -> Result<&'w [u8], Problem> {
    match words {
        [word] => Ok(word),
        _ => Err("wrong number of arguments".into()),
    }
}

fn between<T: PartialOrd + Display>(value: T, min: T, max: T) -> Result<T, Problem> {
    if value < min || value > max {
        return Err(format!("argument must be between {min} and {max} inclusive").into());
    }
    Ok(value)
}

/// Yes or no.
pub struct Switch(AtomicBool);

impl Switch {
    pub const fn new(value: bool) -> Self {
        Self(AtomicBool::new(value))
    }

    #[inline]
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl TypedValue for Switch {
    type Value = bool;

    fn parse(&self, words: &[&[u8]]) -> Result<bool, Problem> {
        match Keyword::of(only(words)?).as_slice() {
            b"yes" => Ok(true),
            b"no" => Ok(false),
            _ => Err("argument must be 'yes' or 'no'".into()),
        }
    }

    fn store(&self, value: bool) {
        self.0.store(value, Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        if self.get() { b"yes".to_vec() } else { b"no".to_vec() }
    }

    fn value_hint(&self) -> Hint {
        Hint::OneOf(&["yes", "no"])
    }
}

/// A whole number.
pub struct Number {
    value: AtomicI64,
    min: i64,
    max: i64,
}

impl Number {
    pub const fn new(value: i64, min: i64, max: i64) -> Self {
        Self { value: AtomicI64::new(value), min, max }
    }

    #[inline]
    pub fn get(&self) -> i64 {
        self.value.load(Ordering::Relaxed)
    }

    /// The value of a parameter that is never negative.
    #[inline]
    pub fn get_unsigned(&self) -> u64 {
        u64::try_from(self.get()).unwrap_or(0)
    }
}

impl TypedValue for Number {
    type Value = i64;

    fn parse(&self, words: &[&[u8]]) -> Result<i64, Problem> {
        let value =
            parse_integer(only(words)?).ok_or("argument couldn't be parsed into an integer")?;
        between(value, self.min, self.max)
    }

    fn store(&self, value: i64) {
        self.value.store(value, Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        self.get().to_string().into_bytes()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name("N")
    }
}

/// The permissions of a file, in octal.
#[derive(Default)]
pub struct Mode(AtomicU32);

impl Mode {
    pub fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

impl TypedValue for Mode {
    type Value = u32;

    fn parse(&self, words: &[&[u8]]) -> Result<u32, Problem> {
        let digits = std::str::from_utf8(only(words)?).unwrap_or_default();
        let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o777);
        mode.ok_or_else(|| "argument must be an octal number up to 777".into())
    }

    fn store(&self, value: u32) {
        self.0.store(value, Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        format!("{:o}", self.get()).into_bytes()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name("OCTAL")
    }
}

/// A number of bytes, with units: `10mb`.
pub struct Memory {
    value: AtomicU64,
    min: u64,
    max: u64,
    is_given: AtomicBool,
    /// The default is one part in so many of `memory-budget`; 0 if it is fixed.
    budget_parts: u64,
}

impl Memory {
    pub const fn new(value: u64, min: u64, max: u64) -> Self {
        let is_given = AtomicBool::new(false);
        Self { value: AtomicU64::new(value), min, max, is_given, budget_parts: 0 }
    }

    /// In a server with a budget, the default is one part in so many of that.
    #[must_use]
    pub const fn or_part_of_budget(self, budget_parts: u64) -> Self {
        Self { budget_parts, ..self }
    }

    /// Whether a value was set, even if it equals the default.
    pub fn is_given(&self) -> bool {
        self.is_given.load(Ordering::Relaxed)
    }

    pub(super) fn share_of(&self, budget: u64) -> u64 {
        (budget / self.budget_parts).clamp(self.min, self.max)
    }

    #[inline]
    pub fn get(&self) -> u64 {
        self.value.load(Ordering::Relaxed)
    }
}

impl TypedValue for Memory {
    type Value = u64;

    fn parse(&self, words: &[&[u8]]) -> Result<u64, Problem> {
        let value = memory_bytes(only(words)?).ok_or("argument must be a memory value")?;
        between(value, self.min, self.max)
    }

    fn store(&self, value: u64) {
        self.value.store(value, Ordering::Relaxed);
        self.is_given.store(true, Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        self.get().to_string().into_bytes()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name("BYTES")
    }

    fn share_of_budget(&self) -> Option<&Memory> {
        (self.budget_parts != 0).then_some(self)
    }
}

/// A number of bytes with units, or a percentage of another value.
#[derive(Default)]
pub struct MemoryOrPercent(AtomicI64);

impl MemoryOrPercent {
    /// Whether the value is not 0.
    #[inline]
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed) != 0
    }

    /// The value in bytes, where a percentage refers to `whole`. `None` if it is 0.
    pub fn bytes_of(&self, whole: u64) -> Option<u64> {
        let value = self.0.load(Ordering::Relaxed);
        let bytes = match u64::try_from(value) {
            Ok(bytes) => bytes,
            Err(_) => u64::try_from(u128::from(whole) * u128::from(value.unsigned_abs()) / 100)
                .unwrap_or(u64::MAX),
        };
        Some(bytes).filter(|bytes| *bytes > 0)
    }
}

impl TypedValue for MemoryOrPercent {
    /// A percentage is negative.
    type Value = i64;

    fn parse(&self, words: &[&[u8]]) -> Result<i64, Problem> {
        let word = only(words)?;
        let percent = word.strip_suffix(b"%").and_then(parse_integer).filter(|it| *it >= 0);
        match percent {
            Some(101..) => Err("percentage argument must be less or equal to 100".into()),
            Some(percent) => Ok(-percent),
            None => memory_bytes(word)
                .and_then(|bytes| i64::try_from(bytes).ok())
                .ok_or_else(|| "argument must be a memory or percent value".into()),
        }
    }

    fn store(&self, value: i64) {
        self.0.store(value, Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        let value = self.0.load(Ordering::Relaxed);
        if value < 0 { format!("{}%", -value).into_bytes() } else { value.to_string().into_bytes() }
    }

    fn value_hint(&self) -> Hint {
        Hint::Name("BYTES|PERCENT%")
    }
}

/// The alternatives of a [`Choice`].
pub trait Alternatives: Copy + Send + Sync + 'static {
    /// All values, in the order of [`NAMES`](Self::NAMES).
    const ALL: &'static [Self];
    const NAMES: &'static [&'static str];
}

/// One of a few names.
pub struct Choice<T> {
    index: AtomicU8,
    kind: PhantomData<T>,
}

impl<T: Alternatives> Choice<T> {
    /// The alternative of that index.
    pub const fn new(index: u8) -> Self {
        Self { index: AtomicU8::new(index), kind: PhantomData }
    }

    #[inline]
    pub fn get(&self) -> T {
        let index = usize::from(self.index.load(Ordering::Relaxed));
        // Only indices of alternatives are stored.
        T::ALL.get(index).copied().unwrap_or(T::ALL[0])
    }

    pub fn name(&self) -> &'static str {
        let index = usize::from(self.index.load(Ordering::Relaxed));
        T::NAMES.get(index).copied().unwrap_or(T::NAMES[0])
    }
}

impl<T: Alternatives> TypedValue for Choice<T> {
    type Value = u8;

    fn parse(&self, words: &[&[u8]]) -> Result<u8, Problem> {
        let word = only(words)?;
        let found = T::NAMES.iter().position(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        found.and_then(|index| u8::try_from(index).ok()).ok_or_else(|| {
            let names = T::NAMES.join(", ");
            format!("argument(s) must be one of the following: {names}").into()
        })
    }

    fn store(&self, value: u8) {
        self.index.store(value, Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        self.name().as_bytes().to_vec()
    }

    fn value_hint(&self) -> Hint {
        Hint::OneOf(T::NAMES)
    }
}

/// Bytes that a check accepts.
pub struct Text {
    value: ArcSwap<Vec<u8>>,
    hint: &'static str,
    check: fn(&[u8]) -> Result<(), Problem>,
}

impl Text {
    pub fn new(value: &str, hint: &'static str) -> Self {
        Self::checked(value, hint, |_| Ok(()))
    }

    pub fn checked(
        value: &str,
        hint: &'static str,
        check: fn(&[u8]) -> Result<(), Problem>,
    ) -> Self {
        Self { value: ArcSwap::from_pointee(value.as_bytes().to_vec()), hint, check }
    }

    /// Text that must be UTF-8.
    pub fn utf8(value: &str, hint: &'static str) -> Self {
        Self::checked(value, hint, |bytes| match std::str::from_utf8(bytes) {
            Ok(_) => Ok(()),
            Err(_) => Err("argument must be UTF-8".into()),
        })
    }

    pub fn get(&self) -> Arc<Vec<u8>> {
        self.value.load_full()
    }

    /// Whether the value is empty, which usually means none.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.value.load().is_empty()
    }

    pub fn to_text(&self) -> String {
        String::from_utf8_lossy(&self.value.load()).into_owned()
    }
}

impl TypedValue for Text {
    type Value = Vec<u8>;

    fn parse(&self, words: &[&[u8]]) -> Result<Vec<u8>, Problem> {
        let word = only(words)?;
        (self.check)(word)?;
        Ok(word.to_vec())
    }

    fn store(&self, value: Vec<u8>) {
        self.value.store(Arc::new(value));
    }

    fn text(&self) -> Vec<u8> {
        self.get().as_ref().clone()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name(self.hint)
    }
}

/// The value of a parameter that can have only one value here.
pub struct Constant(pub &'static str);

impl TypedValue for Constant {
    type Value = ();
    const IS_LIST: bool = true;
    const IS_CONSTANT: bool = true;

    fn parse(&self, words: &[&[u8]]) -> Result<(), Problem> {
        let is_it = matches!(words, [word] if word.eq_ignore_ascii_case(self.0.as_bytes()));
        if is_it { Ok(()) } else { Err(format!("only '{}' is possible here", self.0).into()) }
    }

    fn store(&self, (): ()) {}

    fn text(&self) -> Vec<u8> {
        self.0.as_bytes().to_vec()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name("VALUE")
    }
}
