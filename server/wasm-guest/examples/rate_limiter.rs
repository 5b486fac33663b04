//! `FCALL rate_limit 1 key limit window-ms`: a rate limiter with fixed windows.

#![cfg_attr(target_arch = "wasm32", no_std)]

use ferrokit_guest::{Result, argument, call, export, integer_argument, key};

export!(rate_limit, description = "Counts a request, and tells whether it is within the limit.");

fn rate_limit() -> Result<bool> {
    let key = key(0)?;
    let limit = integer_argument(0)?;
    let count = call([b"INCR", &key])?.integer()?;
    if count == 1 {
        call([b"PEXPIRE", &key, &argument(1)?])?;
    }
    Ok(count <= limit)
}
