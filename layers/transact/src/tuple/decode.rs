//! [`Unpack`]: from bytes to elements, and from elements to values.

use bytes::Bytes;
use ferrokit_engine::{Error, Result, Versionstamp};

use super::{DEPTH_MAX, Element, Integer, Stamp, Uuid, code};

/// The inverse of [`Pack`](super::Pack). Its methods fail on elements of another type.
pub trait Unpack: Sized {
    /// The value of one element.
    fn from_element(element: Element) -> Result<Self>;

    /// The value of a whole tuple.
    fn from_tuple(elements: Vec<Element>) -> Result<Self> {
        let [element] = exactly(elements)?;
        Self::from_element(element)
    }
}

pub(super) fn parse(bytes: &[u8]) -> Result<Vec<Element>> {
    let mut input = Input(bytes);
    let mut elements = Vec::new();
    while !input.0.is_empty() {
        elements.push(input.element(0)?);
    }
    Ok(elements)
}

struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn element(&mut self, depth: usize) -> Result<Element> {
        let first = self.byte()?;
        Ok(match first {
            code::NULL => Element::Null,
            code::BYTES => Element::Bytes(self.escaped()?),
            code::STRING => Element::String(
                String::from_utf8(self.escaped()?).map_err(|_| invalid("a string is not UTF-8"))?,
            ),
            code::NESTED if depth == DEPTH_MAX => return Err(invalid("tuples nest too deep")),
            code::NESTED => Element::Tuple(self.nested(depth + 1)?),
            code::LONG_NEGATIVE..=code::LONG_POSITIVE => Element::Integer(self.integer(first)?),
            code::FLOAT => Element::Float(f32::from_be_bytes(self.float()?)),
            code::DOUBLE => Element::Double(f64::from_be_bytes(self.float()?)),
            code::FALSE | code::TRUE => Element::Bool(first == code::TRUE),
            code::UUID => Element::Uuid(Uuid(self.array()?)),
            code::STAMP => Element::Stamp(Stamp {
                commit: Versionstamp(self.array()?),
                user_version: u16::from_be_bytes(self.array()?),
            }),
            _ => return Err(invalid(&format!("unknown type code {first:#04x}"))),
        })
    }

    fn nested(&mut self, depth: usize) -> Result<Vec<Element>> {
        let mut elements = Vec::new();
        loop {
            match self.element(depth)? {
                Element::Null if !self.skip_escape() => return Ok(elements),
                element => elements.push(element),
            }
        }
    }

    fn escaped(&mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            match self.byte()? {
                0 if !self.skip_escape() => return Ok(bytes),
                byte => bytes.push(byte),
            }
        }
    }

    /// Accepts overlong forms too: Python writes 2^64 - 1 as a long integer.
    fn integer(&mut self, first: u8) -> Result<Integer> {
        let negative = first < code::ZERO;
        let mask: u8 = if negative { 0xff } else { 0 };
        let len = match first {
            code::LONG_NEGATIVE | code::LONG_POSITIVE => self.byte()? ^ mask,
            _ => first.abs_diff(code::ZERO),
        };
        let magnitude: Result<Vec<u8>> = (0..len).map(|_| Ok(self.byte()? ^ mask)).collect();
        Integer::new(negative, &magnitude?)
    }

    fn float<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bits = self.array::<N>()?;
        match bits.first_mut() {
            Some(first) if *first >= 0x80 => *first ^= 0x80,
            _ => bits = bits.map(|byte| !byte),
        }
        Ok(bits)
    }

    fn skip_escape(&mut self) -> bool {
        let [code::ESCAPE, rest @ ..] = self.0 else { return false };
        self.0 = rest;
        true
    }

    fn byte(&mut self) -> Result<u8> {
        self.array().map(u8::from_be_bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) =
            self.0.split_first_chunk::<N>().ok_or_else(|| invalid("an element is truncated"))?;
        self.0 = rest;
        Ok(*array)
    }
}

fn invalid(message: &str) -> Error {
    Error::invalid("tuple.unpack", message.to_owned())
}

fn mismatch<T>() -> Error {
    invalid(&format!("an element does not fit the type {}", std::any::type_name::<T>()))
}

fn exactly<const N: usize>(elements: Vec<Element>) -> Result<[Element; N]> {
    let len = elements.len();
    elements.try_into().map_err(|_| invalid(&format!("expected {N} elements, found {len}")))
}

macro_rules! scalars {
    ($($type:ty),+ => $variant:ident($value:ident) => $body:expr) => {$(
        impl Unpack for $type {
            fn from_element(element: Element) -> Result<Self> {
                let value: Option<Self> = match element {
                    Element::$variant($value) => $body,
                    _ => None,
                };
                value.ok_or_else(mismatch::<Self>)
            }
        }
    )+};
}

scalars!(Vec<u8> => Bytes(it) => Some(it));
scalars!(Bytes => Bytes(it) => Some(it.into()));
scalars!(String => String(it) => Some(it));
scalars!(u8, u16, u32, u64, u128, usize => Integer(it) => it.to_primitive());
scalars!(i8, i16, i32, i64, i128, isize => Integer(it) => it.to_primitive());
scalars!(Integer => Integer(it) => Some(it));
scalars!(f32 => Float(it) => Some(it));
scalars!(f64 => Double(it) => Some(it));
scalars!(bool => Bool(it) => Some(it));
scalars!(Uuid => Uuid(it) => Some(it));
scalars!(Stamp => Stamp(it) => Some(it));

impl<const N: usize> Unpack for [u8; N] {
    fn from_element(element: Element) -> Result<Self> {
        Vec::<u8>::from_element(element)?.try_into().map_err(|_| mismatch::<Self>())
    }
}

impl<T: Unpack> Unpack for Option<T> {
    fn from_element(element: Element) -> Result<Self> {
        match element {
            Element::Null => Ok(None),
            element => T::from_element(element).map(Some),
        }
    }
}

impl Unpack for Element {
    fn from_element(element: Element) -> Result<Self> {
        Ok(element)
    }
}

impl Unpack for Vec<Element> {
    fn from_element(element: Element) -> Result<Self> {
        match element {
            Element::Tuple(elements) => Ok(elements),
            _ => Err(invalid("an element is not a nested tuple")),
        }
    }

    fn from_tuple(elements: Vec<Element>) -> Result<Self> {
        Ok(elements)
    }
}

macro_rules! tuples {
    ($(($($type:ident $name:ident),*))+) => {$(
        impl<$($type: Unpack),*> Unpack for ($($type,)*) {
            fn from_element(element: Element) -> Result<Self> {
                Self::from_tuple(Vec::<Element>::from_element(element)?)
            }

            fn from_tuple(elements: Vec<Element>) -> Result<Self> {
                let [$($name),*] = exactly(elements)?;
                Ok(($($type::from_element($name)?,)*))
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
