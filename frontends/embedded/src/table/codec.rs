//! [`Codec`]: how the values of a table become bytes.

#[cfg(feature = "serde")]
use serde::{Serialize, de::DeserializeOwned};

#[cfg(feature = "serde")]
use super::serde_name::serde_name;
use super::{CodecError, Key};

/// A format for values of type `V`. It is a type of its own, so you can implement one for values
/// from any crate.
pub trait Codec<V> {
    /// The name that a table stores to recognize both the format and the type.
    fn type_name() -> String;

    /// The bytes of a value.
    fn encode(value: &V) -> Result<Vec<u8>, CodecError>;

    /// Reverses [`encode`](Self::encode).
    fn decode(bytes: &[u8]) -> Result<V, CodecError>;
}

/// The default codec, for every type that can be a [`Key`]. It stores strings and bytes as they are.
#[derive(Debug)]
pub enum Plain {}

impl<V: Key> Codec<V> for Plain {
    fn type_name() -> String {
        V::type_name()
    }

    fn encode(value: &V) -> Result<Vec<u8>, CodecError> {
        Ok(value.to_plain())
    }

    fn decode(bytes: &[u8]) -> Result<V, CodecError> {
        V::from_plain(bytes)
    }
}

/// Serde types as JSON. It needs the feature `serde`.
///
/// Old rows stay readable when a struct loses a field, or gains one with a default. A value that
/// could not be read back, such as an `f64` that is NaN, is refused.
#[cfg(feature = "serde")]
#[derive(Debug)]
pub enum Json {}

#[cfg(feature = "serde")]
impl<V: Serialize + DeserializeOwned> Codec<V> for Json {
    fn type_name() -> String {
        format!("Json<{}>", serde_name::<V>())
    }

    fn encode(value: &V) -> Result<Vec<u8>, CodecError> {
        readable::<V, Self>(serde_json::to_vec(value)?)
    }

    fn decode(bytes: &[u8]) -> Result<V, CodecError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

/// Serde types in the compact binary format of postcard. It needs the feature `postcard`.
///
/// The format has no names, so the fields of a struct must not change. A value that could not be
/// read back, such as an untagged enum, is refused.
#[cfg(feature = "postcard")]
#[derive(Debug)]
pub enum Postcard {}

#[cfg(feature = "postcard")]
impl<V: Serialize + DeserializeOwned> Codec<V> for Postcard {
    fn type_name() -> String {
        format!("Postcard<{}>", serde_name::<V>())
    }

    fn encode(value: &V) -> Result<Vec<u8>, CodecError> {
        readable::<V, Self>(postcard::to_vec(value)?)
    }

    fn decode(bytes: &[u8]) -> Result<V, CodecError> {
        match postcard::take_from_bytes(bytes)? {
            (value, []) => Ok(value),
            _ => Err("bytes are left over".into()),
        }
    }
}

/// Serde can write what it cannot read. The writer should learn that, and not a reader much later.
#[cfg(feature = "serde")]
fn readable<V, C: Codec<V>>(bytes: Vec<u8>) -> Result<Vec<u8>, CodecError> {
    C::decode(&bytes).map_err(|error| format!("it could not be read back: {error}"))?;
    Ok(bytes)
}
