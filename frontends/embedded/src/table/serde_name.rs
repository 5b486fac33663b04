//! The name of a serde type, for the schema of a table.
//!
//! `std::any::type_name` changes when a type moves, and may change with the compiler. So the name
//! is what the type asks a deserializer for: `User`, `Option<u32>`, `[String]`. Stored tables
//! depend on these names.

use serde::de::value::Error;
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, SeqAccess, Visitor};

/// A recursive type without a name of its own would nest for ever.
const NESTED_BYTES_MAX: usize = 64;

pub(super) fn serde_name<V: DeserializeOwned>() -> String {
    let mut name = String::new();
    _ = V::deserialize(Probe(&mut name));
    name
}

/// A deserializer that writes down what it is asked for, and then fails.
struct Probe<'n>(&'n mut String);

impl Probe<'_> {
    fn end<T>(self, name: &str) -> Result<T, Error> {
        self.0.push_str(name);
        Err(Error::custom(""))
    }

    fn nest<T>(
        self,
        [open, close]: [&str; 2],
        inner: impl FnOnce(Probe<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.0.push_str(open);
        if self.0.len() <= NESTED_BYTES_MAX {
            _ = inner(Probe(self.0));
        }
        self.end(close)
    }
}

macro_rules! names {
    ($($method:ident($($argument:tt: $type:ty),*) => $name:expr;)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* _: V) -> Result<V::Value, Error> {
            self.end($name)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    names! {
        deserialize_any() => "any";
        deserialize_ignored_any() => "any";
        deserialize_bool() => "bool";
        deserialize_i8() => "i8";
        deserialize_i16() => "i16";
        deserialize_i32() => "i32";
        deserialize_i64() => "i64";
        deserialize_i128() => "i128";
        deserialize_u8() => "u8";
        deserialize_u16() => "u16";
        deserialize_u32() => "u32";
        deserialize_u64() => "u64";
        deserialize_u128() => "u128";
        deserialize_f32() => "f32";
        deserialize_f64() => "f64";
        deserialize_char() => "char";
        deserialize_str() => "String";
        deserialize_string() => "String";
        deserialize_identifier() => "String";
        deserialize_bytes() => "Bytes";
        deserialize_byte_buf() => "Bytes";
        deserialize_unit() => "()";
        deserialize_map() => "map";
        deserialize_tuple(len: usize) => &format!("tuple of {len}");
        deserialize_unit_struct(name: &'static str) => name;
        deserialize_newtype_struct(name: &'static str) => name;
        deserialize_tuple_struct(name: &'static str, _: usize) => name;
        deserialize_struct(name: &'static str, _: &'static [&'static str]) => name;
        deserialize_enum(name: &'static str, _: &'static [&'static str]) => name;
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.nest(["Option<", ">"], |probe| visitor.visit_some(probe))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.nest(["[", "]"], |probe| visitor.visit_seq(OneElement(Some(probe))))
    }
}

struct OneElement<'n>(Option<Probe<'n>>);

impl<'de> SeqAccess<'de> for OneElement<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.0.take().map(|probe| seed.deserialize(probe)).transpose()
    }
}
