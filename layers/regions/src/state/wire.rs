//! The encoding of the record and of the messages of links.
//!
//! A number is LEB128. Bytes, texts, lists and maps begin with their length, and an option with 0
//! or 1. A struct is its fields in order. Decoding allocates only for bytes that are there.

use std::collections::BTreeMap;

use ferrokit_primitives::leb128;

use crate::crdt::{Epoch, Time, Writer};

/// A value with an encoding of at least one byte.
pub(crate) trait Wire: Sized {
    /// Appends the value.
    fn put(&self, out: &mut Vec<u8>);

    /// Takes a value from the front. Returns `None` if it is cut off or invalid.
    fn take(rest: &mut &[u8]) -> Option<Self>;
}

/// Encodes a struct as the named fields, in this order.
macro_rules! wire_fields {
    ($name:ty: $($field:tt),+) => {
        impl $crate::state::wire::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::state::wire::Wire::put(&self.$field, out);)+
            }

            fn take(rest: &mut &[u8]) -> Option<Self> {
                Some(Self { $($field: $crate::state::wire::Wire::take(rest)?),+ })
            }
        }
    };
}
pub(crate) use wire_fields;

wire_fields!(Writer: 0);
wire_fields!(Time: 0);
wire_fields!(Epoch: 0);

impl Wire for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        leb128::push(out, *self);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        leb128::take(rest)
    }
}

impl Wire for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let byte = *rest.split_off_first()?;
        (byte < 2).then_some(byte == 1)
    }
}

impl Wire for Vec<u8> {
    fn put(&self, out: &mut Vec<u8>) {
        leb128::push_bytes(out, self);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        leb128::take_bytes(rest).map(<[u8]>::to_vec)
    }
}

impl Wire for String {
    fn put(&self, out: &mut Vec<u8>) {
        leb128::push_bytes(out, self.as_bytes());
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(Wire::take(rest)?).ok()
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        if bool::take(rest)? { T::take(rest).map(Some) } else { Some(None) }
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        leb128::push(out, self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        (0..u64::take(rest)?).map(|_| T::take(rest)).collect()
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        leb128::push(out, self.len() as u64);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let mut map = Self::new();
        for _ in 0..u64::take(rest)? {
            map.insert(K::take(rest)?, V::take(rest)?);
        }
        Some(map)
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        T::take(rest).map(Self::new)
    }
}
