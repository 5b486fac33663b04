//! FoundationDB's tuple format: keys whose bytes sort like their elements.
//!
//! | element, in sort order | Rust types |
//! |---|---|
//! | null | `None` |
//! | bytes | `[u8]`, `[u8; N]`, `Vec<u8>`, `Bytes` |
//! | string | `str`, `String` |
//! | nested tuple | tuples of up to 8 elements, `Vec<Element>` |
//! | integer | the primitive integers, [`Integer`] |
//! | float, double | `f32`, `f64`, each in IEEE total order |
//! | boolean | `bool` |
//! | UUID | [`Uuid`] |
//! | versionstamp | [`Stamp`] |
//!
//! A single value stands for the tuple of that value: `7` packs like `(7,)`. Any tuple unpacks as a
//! vector of [`Element`].

mod decode;
mod element;
mod encode;
#[cfg(test)]
mod tests;

pub use decode::Unpack;
pub use element::{Element, Integer, Stamp, Uuid};
pub use encode::{Pack, Packer};
use ferrokit_engine::{Result, StampAt};

/// How deep tuples may nest. The limit protects the stack.
pub const DEPTH_MAX: usize = 64;

/// The first byte of each kind of element.
mod code {
    pub(super) const NULL: u8 = 0x00;
    pub(super) const BYTES: u8 = 0x01;
    pub(super) const STRING: u8 = 0x02;
    pub(super) const NESTED: u8 = 0x05;
    pub(super) const LONG_NEGATIVE: u8 = 0x0b;
    pub(super) const ZERO: u8 = 0x14;
    pub(super) const LONG_POSITIVE: u8 = 0x1d;
    pub(super) const FLOAT: u8 = 0x20;
    pub(super) const DOUBLE: u8 = 0x21;
    pub(super) const FALSE: u8 = 0x26;
    pub(super) const TRUE: u8 = 0x27;
    pub(super) const UUID: u8 = 0x30;
    pub(super) const STAMP: u8 = 0x33;
    /// Follows a zero byte that is not a terminator.
    pub(super) const ESCAPE: u8 = 0xff;
}

/// The bytes of a tuple.
///
/// # Errors
/// `InvalidArgument` if it has an incomplete [`Stamp`] or nests too deep.
pub fn pack(tuple: impl Pack) -> Result<Vec<u8>> {
    Packer::of(&[], &tuple)?.complete()
}

/// A key and its place for [`set_versionstamped`](crate::Txn::set_versionstamped).
///
/// # Errors
/// `InvalidArgument` unless it has exactly one incomplete [`Stamp`], or if it nests too deep.
pub fn pack_stamped_key(tuple: impl Pack) -> Result<(Vec<u8>, StampAt)> {
    Packer::of(&[], &tuple)?.stamped(StampAt::Key)
}

/// A value and its place for [`set_versionstamped`](crate::Txn::set_versionstamped).
///
/// # Errors
/// Those of [`pack_stamped_key`].
pub fn pack_stamped_value(tuple: impl Pack) -> Result<(Vec<u8>, StampAt)> {
    Packer::of(&[], &tuple)?.stamped(StampAt::Value)
}

/// The tuple that some bytes hold.
///
/// # Errors
/// `InvalidArgument` if they are not a tuple of type `T`.
pub fn unpack<T: Unpack>(bytes: &[u8]) -> Result<T> {
    decode::parse(bytes).and_then(T::from_tuple).map_err(|error| error.with_key(bytes))
}
