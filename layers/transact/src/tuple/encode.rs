//! [`Pack`]: from values to bytes.

use bytes::Bytes;
use ferrokit_engine::{Error, Result, StampAt};

use super::element::significant;
use super::{DEPTH_MAX, Element, Integer, Stamp, Uuid, code};

/// A tuple or an element. Implement it by delegating to a type that has it.
pub trait Pack {
    /// Appends the value as one element. It fails if tuples nest too deep.
    fn pack_element(&self, out: &mut Packer) -> Result<()>;

    /// Appends the value as a whole tuple.
    fn pack_tuple(&self, out: &mut Packer) -> Result<()> {
        self.pack_element(out)
    }
}

/// The output of [`Pack`].
#[derive(Debug)]
pub struct Packer {
    bytes: Vec<u8>,
    depth: usize,
    stamp_offsets: Vec<usize>,
}

/// Zero is positive.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Positive,
    Negative,
}

impl Packer {
    pub(crate) fn of(prefix: &[u8], tuple: &dyn Pack) -> Result<Self> {
        let mut out = Self { bytes: prefix.to_vec(), depth: 0, stamp_offsets: Vec::new() };
        tuple.pack_tuple(&mut out)?;
        Ok(out)
    }

    pub(crate) fn complete(self) -> Result<Vec<u8>> {
        if !self.stamp_offsets.is_empty() {
            return Err(invalid(
                "an incomplete stamp needs pack_stamped_key or pack_stamped_value",
            ));
        }
        Ok(self.bytes)
    }

    pub(crate) fn stamped(self, place: fn(usize) -> StampAt) -> Result<(Vec<u8>, StampAt)> {
        match self.stamp_offsets[..] {
            [offset] => Ok((self.bytes, place(offset))),
            _ => Err(invalid("the tuple must have exactly one incomplete stamp")),
        }
    }

    fn fixed(&mut self, code: u8, body: &[u8]) {
        self.bytes.push(code);
        self.bytes.extend_from_slice(body);
    }

    fn escaped(&mut self, first: u8, body: &[u8]) {
        self.bytes.push(first);
        for &byte in body {
            self.bytes.push(byte);
            if byte == 0 {
                self.bytes.push(code::ESCAPE);
            }
        }
        self.bytes.push(0);
    }

    fn integer(&mut self, sign: Sign, magnitude: &[u8]) {
        let magnitude = significant(magnitude);
        // `Integer::new` has refused a longer one.
        let len = magnitude.len() as u8;
        match (sign, len) {
            (Sign::Negative, 0..=8) => self.bytes.push(code::ZERO - len),
            (Sign::Positive, 0..=8) => self.bytes.push(code::ZERO + len),
            (Sign::Negative, _) => self.fixed(code::LONG_NEGATIVE, &[!len]),
            (Sign::Positive, _) => self.fixed(code::LONG_POSITIVE, &[len]),
        }
        self.bytes.extend(
            magnitude.iter().map(|&byte| if sign == Sign::Negative { !byte } else { byte }),
        );
    }

    fn float<const N: usize>(&mut self, code: u8, mut bits: [u8; N]) {
        match bits.first_mut() {
            Some(first) if *first < 0x80 => *first ^= 0x80,
            _ => bits = bits.map(|byte| !byte),
        }
        self.fixed(code, &bits);
    }

    fn stamp(&mut self, stamp: &Stamp) {
        if !stamp.is_complete() {
            self.stamp_offsets.push(self.bytes.len() + 1);
        }
        self.fixed(code::STAMP, &stamp.commit.0);
        self.bytes.extend(stamp.user_version.to_be_bytes());
    }

    fn nested(&mut self, tuple: &dyn Pack) -> Result<()> {
        if self.depth == DEPTH_MAX {
            return Err(invalid("tuples nest too deep"));
        }
        self.bytes.push(code::NESTED);
        self.depth += 1;
        tuple.pack_tuple(self)?;
        self.depth -= 1;
        self.bytes.push(0);
        Ok(())
    }
}

fn invalid(message: &'static str) -> Error {
    Error::invalid("tuple.pack", message)
}

macro_rules! scalars {
    ($($type:ty),+ => |$value:ident, $out:ident| $body:expr) => {$(
        impl Pack for $type {
            fn pack_element(&self, $out: &mut Packer) -> Result<()> {
                let $value = self;
                $body;
                Ok(())
            }
        }
    )+};
}

scalars!([u8], Vec<u8>, Bytes => |it, out| out.escaped(code::BYTES, it));
scalars!(str, String => |it, out| out.escaped(code::STRING, it.as_bytes()));
scalars!(u8, u16, u32, u64, u128, usize => |it, out| out.integer(Sign::Positive, &it.to_be_bytes()));
scalars!(i8, i16, i32, i64, i128, isize =>
    |it, out| out.integer(if *it < 0 { Sign::Negative } else { Sign::Positive }, &it.unsigned_abs().to_be_bytes()));
scalars!(Integer => |it, out| {
    let sign = if it.is_negative() { Sign::Negative } else { Sign::Positive };
    out.integer(sign, it.magnitude());
});
scalars!(f32 => |it, out| out.float(code::FLOAT, it.to_be_bytes()));
scalars!(f64 => |it, out| out.float(code::DOUBLE, it.to_be_bytes()));
scalars!(bool => |it, out| out.bytes.push(if *it { code::TRUE } else { code::FALSE }));
scalars!(Uuid => |it, out| out.fixed(code::UUID, &it.0));
scalars!(Stamp => |it, out| out.stamp(it));

impl<const N: usize> Pack for [u8; N] {
    fn pack_element(&self, out: &mut Packer) -> Result<()> {
        self.as_slice().pack_element(out)
    }
}

impl<T: Pack + ?Sized> Pack for &T {
    fn pack_element(&self, out: &mut Packer) -> Result<()> {
        T::pack_element(self, out)
    }

    fn pack_tuple(&self, out: &mut Packer) -> Result<()> {
        T::pack_tuple(self, out)
    }
}

impl<T: Pack> Pack for Option<T> {
    fn pack_element(&self, out: &mut Packer) -> Result<()> {
        match self {
            Some(value) => value.pack_element(out)?,
            None if out.depth == 0 => out.bytes.push(code::NULL),
            None => out.fixed(code::NULL, &[code::ESCAPE]),
        }
        Ok(())
    }
}

impl Pack for Element {
    fn pack_element(&self, out: &mut Packer) -> Result<()> {
        let value: &dyn Pack = match self {
            Self::Null => &None::<bool>,
            Self::Bytes(it) => it,
            Self::String(it) => it,
            Self::Tuple(it) => it,
            Self::Integer(it) => it,
            Self::Float(it) => it,
            Self::Double(it) => it,
            Self::Bool(it) => it,
            Self::Uuid(it) => it,
            Self::Stamp(it) => it,
        };
        value.pack_element(out)
    }
}

impl Pack for Vec<Element> {
    fn pack_element(&self, out: &mut Packer) -> Result<()> {
        out.nested(self)
    }

    fn pack_tuple(&self, out: &mut Packer) -> Result<()> {
        self.iter().try_for_each(|element| element.pack_element(out))
    }
}

macro_rules! tuples {
    ($(($($type:ident $name:ident),*))+) => {$(
        impl<$($type: Pack),*> Pack for ($($type,)*) {
            fn pack_element(&self, out: &mut Packer) -> Result<()> {
                out.nested(self)
            }

            fn pack_tuple(&self, _out: &mut Packer) -> Result<()> {
                let ($($name,)*) = self;
                $($name.pack_element(_out)?;)*
                Ok(())
            }
        }
    )+};
}

tuples! {
    ()
    (A a)
    (A a, B b)
    (A a, B b, C c)
    (A a, B b, C c, D d)
    (A a, B b, C c, D d, E e)
    (A a, B b, C c, D d, E e, F f)
    (A a, B b, C c, D d, E e, F f, G g)
    (A a, B b, C c, D d, E e, F f, G g, H h)
}
