//! What the methods of a table accept as keys, values, ranges and prefixes.

use std::cmp::Reverse;
use std::ops::{
    Bound, Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive,
};

use bytes::Bytes;

use super::Key;
use super::key::{encode_string, escape};
use crate::KeyRange;

/// An argument that stands for a key of type `K`: a `&K`, a provided key type by value, a `&str`
/// for a `String`, a `&[u8]` for bytes, or a tuple of such arguments.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot stand for a key of type `{K}`",
    note = "a reference to the key, `&{K}`, always can"
)]
pub trait AsKey<K> {
    /// Appends what [`Key::encode`] appends for the key.
    fn encode_key(&self, out: &mut Vec<u8>);
}

/// An argument that stands for a value of type `V`: a `V`, a `&V`, a `&str` for a `String`, or a
/// `&[u8]` for bytes.
#[diagnostic::on_unimplemented(message = "`{Self}` cannot stand for a value of type `{V}`")]
pub trait AsValue<V> {
    /// Calls a function with the value.
    fn with_value<T>(&self, function: impl FnOnce(&V) -> T) -> T;
}

/// The beginning of keys of type `K`: a `&str` for a `String`, a `&[u8]` for bytes, or a shorter
/// tuple for a tuple. The elements of such a tuple must match in full.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no prefix of keys of type `{K}`",
    note = "the prefix of a tuple is a shorter tuple, such as `(first,)`"
)]
pub trait Prefix<K> {
    /// Appends the bytes with which the encodings of these keys begin.
    fn encode_prefix(&self, out: &mut Vec<u8>);
}

/// A range of keys of type `K`: `a..b`, `a..=b`, `a..`, `..b`, `..=b`, `..` or two [`Bound`]s.
pub trait KeyBounds<K> {
    /// The range of the encoded keys.
    fn encode_bounds(&self) -> KeyRange;
}

pub(super) fn encoded<K>(key: &impl AsKey<K>) -> Vec<u8> {
    let mut out = Vec::new();
    key.encode_key(&mut out);
    out
}

/// One implementation for every `K` would overlap with those for tuples of arguments.
macro_rules! keys {
    ($([$($generics:tt)*] $argument:ty => $key:ty;)*) => {$(
        impl<$($generics)*> AsKey<$key> for $argument {
            fn encode_key(&self, out: &mut Vec<u8>) {
                <$key>::encode(self, out);
            }
        }
    )*};
    ($($key:ty),*) => {
        keys!($([] $key => $key;)*);
    };
}

keys!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64);
keys!((), bool, char, String, Vec<u8>, Bytes);
keys! {
    [K: Key] &K => K;
    [K: Key] Option<K> => Option<K>;
    [K: Key] Reverse<K> => Reverse<K>;
    [const N: usize] [u8; N] => [u8; N];
}

impl<V> AsValue<V> for V {
    fn with_value<T>(&self, function: impl FnOnce(&V) -> T) -> T {
        function(self)
    }
}

impl<V> AsValue<V> for &V {
    fn with_value<T>(&self, function: impl FnOnce(&V) -> T) -> T {
        function(self)
    }
}

macro_rules! borrowed_strings {
    ($([$($generics:tt)*] $argument:ty => $owned:ty, $to_owned:path;)*) => {$(
        impl<$($generics)*> AsKey<$owned> for $argument {
            fn encode_key(&self, out: &mut Vec<u8>) {
                encode_string(AsRef::as_ref(self), out);
            }
        }

        impl<$($generics)*> AsValue<$owned> for $argument {
            fn with_value<T>(&self, function: impl FnOnce(&$owned) -> T) -> T {
                function(&$to_owned(*self))
            }
        }
    )*};
}

borrowed_strings! {
    [] &str => String, String::from;
    [] &[u8] => Vec<u8>, Vec::from;
    [] &[u8] => Bytes, Bytes::copy_from_slice;
    [const N: usize] &[u8; N] => Vec<u8>, Vec::from;
    [const N: usize] &[u8; N] => Bytes, Bytes::copy_from_slice;
}

macro_rules! string_prefixes {
    ($($key:ty),*) => {$(
        impl<P: AsRef<[u8]>> Prefix<$key> for P {
            fn encode_prefix(&self, out: &mut Vec<u8>) {
                escape(self.as_ref(), out);
            }
        }
    )*};
}

string_prefixes!(String, Vec<u8>, Bytes);

/// A tuple of arguments stands for a key of its own length, and for a prefix of each longer one.
macro_rules! tuples {
    ($($elements:tt $([$($further:ident)+])*;)*) => {$(
        tuples!(@one AsKey encode_key $elements []);
        $(tuples!(@one Prefix encode_prefix $elements [$($further)+]);)*
    )*};
    (@one $trait:ident $method:ident ($($argument:ident $key:ident $index:tt),+) [$($further:ident)*]) => {
        impl<$($key, $argument: AsKey<$key>,)+ $($further),*> $trait<($($key,)+ $($further),*)>
            for ($($argument,)+)
        {
            fn $method(&self, out: &mut Vec<u8>) {
                $(self.$index.encode_key(out);)+
            }
        }
    };
}

tuples! {
    (P A 0) [B] [B C] [B C D] [B C D E] [B C D E F];
    (P A 0, Q B 1) [C] [C D] [C D E] [C D E F];
    (P A 0, Q B 1, R C 2) [D] [D E] [D E F];
    (P A 0, Q B 1, R C 2, S D 3) [E] [E F];
    (P A 0, Q B 1, R C 2, S D 3, T E 4) [F];
    (P A 0, Q B 1, R C 2, S D 3, T E 4, U F 5);
}

macro_rules! ranges {
    ($($range:ty),*) => {$(
        impl<K, Q: AsKey<K>> KeyBounds<K> for $range {
            fn encode_bounds(&self) -> KeyRange {
                KeyRange {
                    start: self.start_bound().map(encoded::<K>),
                    end: self.end_bound().map(encoded::<K>),
                }
            }
        }
    )*};
}

ranges!(Range<Q>, RangeInclusive<Q>, RangeFrom<Q>, RangeTo<Q>, RangeToInclusive<Q>);
ranges!((Bound<Q>, Bound<Q>));

impl<K> KeyBounds<K> for RangeFull {
    fn encode_bounds(&self) -> KeyRange {
        KeyRange::ALL
    }
}
