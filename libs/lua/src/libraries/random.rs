//! `math.random` by POSIX's `lrand48`, so that a seed gives the numbers that it gives in Redis.
//! Lua's own generator is shared by the whole process.

use super::Functions;
use crate::ffi::{Raise, Returned, Stack};

pub(super) const FUNCTIONS: Functions = &[("random", random), ("randomseed", seed)];

const MAX: u64 = i32::MAX as u64;

fn random(stack: &mut Stack<'_>) -> Returned {
    let state = stack.run().random.wrapping_mul(0x5_DEEC_E66D).wrapping_add(11);
    stack.run().random = state;
    let fraction = ((state >> 17 & MAX) % MAX) as f64 / MAX as f64;
    let bound = |index| stack.integer_argument(index).map(|bound| f64::from(bound as i32));
    let (low, high) = match stack.top() {
        0 => return stack.return_number(fraction),
        1 => (1.0, bound(1)?),
        2 => (bound(1)?, bound(2)?),
        _ => return Err("wrong number of arguments".into()),
    };
    if low > high {
        return Err(Raise::Argument(stack.top(), "interval is empty".into()));
    }
    stack.return_number(low + (fraction * (high - low + 1.0)).floor())
}

fn seed(stack: &mut Stack<'_>) -> Returned {
    stack.run().random = (stack.integer_argument(1)? as u64) << 16 | 0x330E;
    Ok(0)
}
