//! [`Key`]: the types whose encoded bytes sort as their values do.

use std::cmp::Reverse;

use bytes::Bytes;

use super::CodecError;

/// A zero byte within a string is followed by this byte.
const ESCAPED: u8 = 0xFF;
/// The end of a string. It sorts before every continuation.
const TERMINATOR: [u8; 2] = [0, 0];
const TRUNCATED: &str = "the bytes end too early";

/// The type of a table's keys. A table sorts its rows by their encoded keys.
///
/// The provided types sort as their `Ord` does, and floats as their `total_cmp`. A type of your own
/// usually encodes its fields one after the other, and then sorts like a tuple of them:
///
/// ```
/// use ferrokit::table::{CodecError, Key};
///
/// struct Seat {
///     row: char,
///     number: u16,
/// }
///
/// impl Key for Seat {
///     fn type_name() -> String {
///         "Seat".to_owned()
///     }
///
///     fn encode(&self, out: &mut Vec<u8>) {
///         self.row.encode(out);
///         self.number.encode(out);
///     }
///
///     fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
///         Ok(Self { row: Key::decode(input)?, number: Key::decode(input)? })
///     }
/// }
/// ```
pub trait Key: Sized {
    /// The name that a table stores to recognize the type. Change it only with the encoding.
    fn type_name() -> String;

    /// Appends the encoding. No value's encoding may be the beginning of another's, or tuples with
    /// this type would be ambiguous.
    fn encode(&self, out: &mut Vec<u8>);

    /// Takes one value from the beginning of `input`.
    fn decode(input: &mut &[u8]) -> Result<Self, CodecError>;

    /// The encoding as a [`Plain`](super::Plain) value, which need neither sort nor mark its end.
    fn to_plain(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Reverses [`to_plain`](Self::to_plain).
    fn from_plain(bytes: &[u8]) -> Result<Self, CodecError> {
        decode_all(bytes)
    }
}

pub(super) fn decode_all<K: Key>(mut bytes: &[u8]) -> Result<K, CodecError> {
    let key = K::decode(&mut bytes)?;
    if bytes.is_empty() { Ok(key) } else { Err("bytes are left over".into()) }
}

/// Appends a string without its end. Every longer string's encoding begins with that.
pub(super) fn escape(string: &[u8], out: &mut Vec<u8>) {
    out.reserve(string.len() + TERMINATOR.len());
    for part in string.split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(part);
        if part.ends_with(&[0]) {
            out.push(ESCAPED);
        }
    }
}

pub(super) fn encode_string(string: &[u8], out: &mut Vec<u8>) {
    escape(string, out);
    out.extend(TERMINATOR);
}

fn decode_string(input: &mut &[u8]) -> Result<Vec<u8>, CodecError> {
    let mut string = Vec::new();
    loop {
        let len = input.iter().position(|byte| *byte == 0).ok_or(TRUNCATED)?;
        string.extend_from_slice(input.split_off(..len).ok_or(TRUNCATED)?);
        match <[u8; 2]>::decode(input)? {
            TERMINATOR => return Ok(string),
            [_, ESCAPED] => string.push(0),
            _ => return Err("a string has a zero byte that is not escaped".into()),
        }
    }
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

/// Implements [`Key`] for a type by converting it to and from another key.
macro_rules! converted {
    ($type:ty as $stored:ty: |$value:pat_param| $to:expr, |$decoded:ident| $from:expr) => {
        impl Key for $type {
            fn type_name() -> String {
                stringify!($type).to_owned()
            }

            fn encode(&self, out: &mut Vec<u8>) {
                let $value = *self;
                <$stored>::encode(&$to, out);
            }

            fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
                let $decoded = <$stored>::decode(input)?;
                Ok($from)
            }
        }
    };
}

/// Big-endian, counted from the least value, so that negative numbers come first.
macro_rules! integers {
    ($($type:ty),*) => {$(
        converted! { $type as [u8; size_of::<$type>()]:
            |number| number.wrapping_sub(Self::MIN).to_be_bytes(),
            |bytes| Self::from_be_bytes(bytes).wrapping_add(Self::MIN)
        }
    )*};
}

/// The bits as a signed integer. Those of a negative number rise as it falls, so they are inverted.
macro_rules! floats {
    ($($type:ty as $signed:ty),*) => {$(
        converted! { $type as $signed:
            |number| match number.to_bits().cast_signed() {
                bits @ ..0 => bits ^ <$signed>::MAX,
                bits => bits,
            },
            |bits| Self::from_bits(match bits {
                ..0 => (bits ^ <$signed>::MAX).cast_unsigned(),
                _ => bits.cast_unsigned(),
            })
        }
    )*};
}

integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);
floats!(f32 as i32, f64 as i64);
converted!(char as u32: |letter| letter.into(), |number| number.try_into()?);
converted!(() as [u8; 0]: |()| [], |_bytes| ());
converted! { bool as u8:
    |flag| flag.into(),
    |byte| (byte <= 1).then_some(byte == 1).ok_or("a flag is neither 0 nor 1")?
}

macro_rules! strings {
    ($($type:ty: $name:literal, |$bytes:ident| $from:expr;)*) => {$(
        impl Key for $type {
            fn type_name() -> String {
                $name.to_owned()
            }

            fn encode(&self, out: &mut Vec<u8>) {
                encode_string(self.as_ref(), out);
            }

            fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
                let $bytes = decode_string(input)?;
                Ok($from)
            }

            fn to_plain(&self) -> Vec<u8> {
                <[u8]>::to_vec(self.as_ref())
            }

            fn from_plain(bytes: &[u8]) -> Result<Self, CodecError> {
                let $bytes = bytes.to_vec();
                Ok($from)
            }
        }
    )*};
}

strings! {
    String: "String", |bytes| Self::from_utf8(bytes)?;
    Vec<u8>: "Bytes", |bytes| bytes;
    Bytes: "Bytes", |bytes| bytes.into();
}

impl<const N: usize> Key for [u8; N] {
    fn type_name() -> String {
        format!("[u8; {N}]")
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
        Ok(input.split_off(..N).ok_or(TRUNCATED)?.try_into()?)
    }
}

impl<K: Key> Key for Option<K> {
    fn type_name() -> String {
        format!("Option<{}>", K::type_name())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.is_some().encode(out);
        if let Some(key) = self {
            key.encode(out);
        }
    }

    fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
        bool::decode(input)?.then(|| K::decode(input)).transpose()
    }
}

impl<K: Key> Key for Reverse<K> {
    fn type_name() -> String {
        format!("Reverse<{}>", K::type_name())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.0.encode(out);
        invert(&mut out[start..]);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
        let mut inverted = input.to_vec();
        invert(&mut inverted);
        let mut rest = inverted.as_slice();
        let key = K::decode(&mut rest)?;
        *input = &input[input.len() - rest.len()..];
        Ok(Self(key))
    }
}

macro_rules! tuples {
    ($(($($element:ident $index:tt),+))*) => {$(
        impl<$($element: Key),+> Key for ($($element,)+) {
            fn type_name() -> String {
                format!("({})", [$($element::type_name()),+].join(", "))
            }

            fn encode(&self, out: &mut Vec<u8>) {
                $(self.$index.encode(out);)+
            }

            fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
                Ok(($($element::decode(input)?,)+))
            }
        }
    )*};
}

tuples! {
    (A 0)
    (A 0, B 1)
    (A 0, B 1, C 2)
    (A 0, B 1, C 2, D 3)
    (A 0, B 1, C 2, D 3, E 4)
    (A 0, B 1, C 2, D 3, E 4, F 5)
}
