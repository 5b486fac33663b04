//! `FCALL if_equal 1 key value command ...`: runs a command if a key, such as a lock, has a value.

#![cfg_attr(target_arch = "wasm32", no_std)]

extern crate alloc;

use alloc::vec::Vec;

use ferrokit_guest::{Result, Value, argument, arguments, call, call_slice, export, key};

export!(if_equal);

fn if_equal() -> Result<Value> {
    if call([b"GET", &key(0)?])? != Value::String(argument(0)?) {
        return Err("DIFFERENT the key does not have that value".into());
    }
    call_slice(&arguments().skip(1).collect::<Vec<_>>())
}
