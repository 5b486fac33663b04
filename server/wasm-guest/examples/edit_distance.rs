//! `FCALL_RO edit_distance 0 first second`: the Levenshtein distance of two strings of bytes.

#![cfg_attr(target_arch = "wasm32", no_std)]

extern crate alloc;

use alloc::vec::Vec;

use ferrokit_guest::{Result, argument, export};

export!(edit_distance, flags = "no-writes,allow-stale");

fn edit_distance() -> Result<i64> {
    let first = argument(0)?;
    let second = argument(1)?;
    let mut row: Vec<usize> = (1..second.len() + 1).collect();
    let mut left = second.len();
    for (index, byte) in first.iter().enumerate() {
        let mut diagonal = index;
        left = index + 1;
        for (above, other) in row.iter_mut().zip(&second) {
            left = (left.min(*above) + 1).min(diagonal + usize::from(byte != other));
            diagonal = core::mem::replace(above, left);
        }
    }
    Ok(left as i64)
}
