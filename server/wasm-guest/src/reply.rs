//! [`Reply`]: what a function can return.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::{Error, Result, Value, ffi};

/// What a function can return. `()` and `None` are null, and a `bool` is 1 or 0.
pub trait Reply {
    /// Gives the server exactly one value, with all its elements.
    fn send(&self);
}

impl Reply for () {
    fn send(&self) {
        ffi::reply_null();
    }
}

impl Reply for bool {
    fn send(&self) {
        ffi::reply_integer((*self).into());
    }
}

impl Reply for i64 {
    fn send(&self) {
        ffi::reply_integer(*self);
    }
}

impl Reply for f64 {
    fn send(&self) {
        ffi::reply_double(*self);
    }
}

impl Reply for [u8] {
    fn send(&self) {
        ffi::reply_string(self.as_ptr(), self.len());
    }
}

impl Reply for Vec<u8> {
    fn send(&self) {
        self.as_slice().send();
    }
}

impl Reply for str {
    fn send(&self) {
        self.as_bytes().send();
    }
}

impl Reply for String {
    fn send(&self) {
        self.as_bytes().send();
    }
}

impl Reply for Error {
    fn send(&self) {
        ffi::reply_error(self.text().as_ptr(), self.text().len());
    }
}

impl<T: Reply + ?Sized> Reply for &T {
    fn send(&self) {
        T::send(self);
    }
}

impl<T: Reply> Reply for Option<T> {
    fn send(&self) {
        match self {
            Some(value) => value.send(),
            None => ffi::reply_null(),
        }
    }
}

impl<T: Reply> Reply for Result<T> {
    fn send(&self) {
        match self {
            Ok(value) => value.send(),
            Err(error) => error.send(),
        }
    }
}

impl<T: Reply> Reply for Vec<T> {
    fn send(&self) {
        ffi::reply_array(self.len());
        self.iter().for_each(T::send);
    }
}

impl<K: Reply, V: Reply> Reply for BTreeMap<K, V> {
    fn send(&self) {
        ffi::reply_map(self.len());
        for (key, value) in self {
            key.send();
            value.send();
        }
    }
}

impl Reply for Value {
    fn send(&self) {
        match self {
            Self::Null => ffi::reply_null(),
            Self::Integer(number) => number.send(),
            Self::String(bytes) => bytes.send(),
            Self::Status(text) => ffi::reply_status(text.as_ptr(), text.len()),
            Self::Error(error) => error.send(),
            Self::Array(values) => values.send(),
        }
    }
}
