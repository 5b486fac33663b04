//! The function of a pipeline: it removes the field `card`, and drops an entry that has no other.

#![cfg_attr(target_arch = "wasm32", no_std)]

extern crate alloc;

use alloc::vec::Vec;

use ferrokit_guest::{arguments, export};

export!(redact, flags = "no-writes");

fn redact() -> Option<Vec<Vec<u8>>> {
    let mut words = arguments();
    let mut fields = Vec::new();
    while let Some((name, value)) = words.next().zip(words.next()) {
        if name != b"card" {
            fields.extend([name, value]);
        }
    }
    (!fields.is_empty()).then_some(fields)
}
